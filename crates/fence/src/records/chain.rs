//! Describes the chains for which a vote account has a vote history. Each hard fork starts a new chain.

use {
    serde::{Deserialize, Serialize},
    std::ops::Not,
    tandem_types::Slot,
};

/// A chain, identified by its last hard fork, for which a vote account has a vote history.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct ChainRecord {
    /// The slot of the chain's last hard fork.
    pub fork: Option<Slot>,
    /// The shred version of this chain's votes. It is unknown once an older Tandem version has claimed the identity.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shred_version: Option<u16>,
    /// Whether the identity was last claimed on this chain, counting only claims that named their chain.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub is_current: bool,
    /// Whether no validator has claimed the identity on this chain, so that any votes for it were imported.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub is_import_only: bool,
    /// Whether this chain's vote history has imported votes that named no chain, and so may belong to another.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub is_unconfirmed: bool,
}

/// The part of the store's keys that tells chains apart. The default is the first chain, whose keys have no suffix.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ChainKey {
    pub fork: Option<Slot>,
    /// The shred version, which is in the key only for the second and later chains at one hard fork slot.
    pub shred_version: Option<u16>,
}

impl ChainKey {
    /// Returns the key of `chains[index]`. Entries are only ever appended, so a chain keeps its key.
    pub fn of(chains: &[ChainRecord], index: usize) -> Self {
        let Some(chain) = chains.get(index).filter(|_| index > 0) else { return Self::default() };
        let is_repeated = chains[..index].iter().any(|earlier| earlier.fork == chain.fork);
        Self { fork: chain.fork, shred_version: chain.shred_version.filter(|_| is_repeated) }
    }
}

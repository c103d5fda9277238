//! Describes the chains for which a vote account has a vote history. Each hard fork starts a new chain.

use {
    serde::{Deserialize, Serialize},
    std::ops::Not,
    tandem_types::Slot,
};

/// One entry of [`super::AccountRecord::chains`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct ChainRecord {
    /// The slot of the chain's last hard fork.
    pub fork: Option<Slot>,
    /// The shred version of its votes. It is unknown after a claim by a version that does not record it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shred_version: Option<u16>,
    /// The latest claim that knew its chain was made in this one.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub is_current: bool,
    /// No validator has claimed in this chain, so any votes in it were imported.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub is_import_only: bool,
    /// Whether the history has votes from an import that did not name its chain, which may belong to another one.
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

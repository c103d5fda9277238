//! Defines the newest state that this machine has seen in the vote store. It is saved beside the ledger, so that even a
//! new process detects a store that was restored or replaced (invariant I6).
//!
//! The numbers are lower bounds. Losing the newest ones only weakens the check, so they need not be durable with each
//! vote. A quarantine must be durable, because only an operator may end it, and not a restart.

use {
    serde::{Deserialize, Serialize},
    tandem_fence::{kv::Revision, records::ChainKey},
    tandem_types::{Slot, Term},
};

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct LastSeen {
    pub store_id: Option<u64>,
    pub revision: Revision,
    #[serde(default)]
    pub term: Term,
    pub newest_vote: Option<Slot>,
    pub highest_watermark: Option<Slot>,
    /// The reason why the vote store is not trusted, if it is quarantined.
    #[serde(default)]
    pub quarantine: Option<String>,
    /// The slot by which, according to an operator, the lockouts of all votes that the vote store lost have expired.
    /// The validator casts no vote up to this slot, and may start from the on-chain tower if none is stored.
    #[serde(default)]
    pub accepted: Option<Slot>,
    /// The slot of the hard fork that `newest_vote` and `highest_watermark` belong to, as each has its own records.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fork: Option<Slot>,
    /// The shred version that tells apart two cluster restarts at the hard fork slot `fork`. `None` for the first.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shred_version: Option<u16>,
}

impl LastSeen {
    pub(crate) fn chain(&self) -> ChainKey {
        ChainKey { fork: self.fork, shred_version: self.shred_version }
    }

    /// Keeps only the newest vote and leader slot, which a replacement vote store must contain as well.
    pub fn of_another_store(&self) -> Self {
        let Self { newest_vote, highest_watermark, fork, shred_version, .. } = *self;
        Self { newest_vote, highest_watermark, fork, shred_version, ..Self::default() }
    }

    /// Serializes the vote store's last-seen state as JSON.
    pub fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("invariant: numbers and a text always encode")
    }

    /// Parses the JSON that `encode` has written.
    pub fn decode(bytes: &[u8]) -> Result<Self, String> {
        serde_json::from_slice(bytes).map_err(|error| error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kept_and_found_again() {
        let known = LastSeen {
            store_id: Some(u64::MAX),
            revision: 7,
            term: Term(4),
            newest_vote: Some(3),
            highest_watermark: None,
            quarantine: Some("restored".into()),
            accepted: Some(9),
            fork: Some(2),
            shred_version: Some(5),
        };
        assert_eq!(LastSeen::decode(&known.encode()), Ok(known.clone()));
        let elsewhere = known.of_another_store();
        assert_eq!((elsewhere.newest_vote, elsewhere.store_id, elsewhere.term), (Some(3), None, Term(0)));
        assert!(LastSeen::decode(b"{").is_err() && LastSeen::decode(b"{}").is_err() && LastSeen::decode(b"").is_err());
    }
}

//! Alpenglow votes and certificates: their signed bytes, wire messages, BLS aggregation and verification, and agave's
//! vote history file. Validators are known here only by rank and key, never by stake.
//!
//! All formats must match agave 4.4.0 byte for byte: wire.rs of agave-votor-messages, cert_verify.rs of
//! agave-bls-cert-verify and vote_history.rs of agave-votor. Read this file first, then `aggregate.rs`.
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod aggregate;
mod batch;
mod history;
mod message;
mod secret;
mod sum;

pub use {
    aggregate::{Aggregate, AggregateError},
    batch::{verify_each, verify_sum},
    history::{HistoryError, VoteHistory, history_file_name},
    message::{Certificate, Message, MessageError},
    secret::{BlsSecretKey, HashedVote},
    solana_bls_signatures::signature::AsSignatureAffine,
    sum::{AggregateSignature, bitmap},
};

use {
    blst::min_pk::PublicKey,
    solana_bls_signatures::{
        PubkeyCompressed,
        pubkey::{PopVerified, PubkeyAffine},
    },
    tandem_types::{BlockId, Slot},
};

/// An Alpenglow vote for one slot. Tower BFT votes are in the crate `vote`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, serde::Serialize, serde::Deserialize)]
pub enum Vote {
    Notarize {
        slot: Slot,
        block: BlockId,
    },
    Finalize {
        slot: Slot,
    },
    Skip {
        slot: Slot,
    },
    /// A vote to let leaders build on this block, from a validator that first voted to skip or for another block.
    NotarizeFallback {
        slot: Slot,
        block: BlockId,
    },
    /// A vote to let leaders skip this slot, from a validator that first voted to notarize a block in it.
    SkipFallback {
        slot: Slot,
    },
}

/// The type of a certificate, with the slot or block that it certifies.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum CertificateType {
    Notarized {
        slot: Slot,
        block: BlockId,
    },
    /// Enough Notarize and NotarizeFallback votes together, so that leaders may build on the block.
    NotarizedFallback {
        slot: Slot,
        block: BlockId,
    },
    /// Enough Notarize votes to finalize the block in one round.
    FinalizedFast {
        slot: Slot,
        block: BlockId,
    },
    /// Enough Finalize votes to finalize the slot's notarized block.
    Finalized {
        slot: Slot,
    },
    Skipped {
        slot: Slot,
    },
}

impl CertificateType {
    /// Returns the certified slot.
    pub fn slot(self) -> Slot {
        match self {
            Self::Notarized { slot, .. }
            | Self::NotarizedFallback { slot, .. }
            | Self::FinalizedFast { slot, .. }
            | Self::Finalized { slot }
            | Self::Skipped { slot } => slot,
        }
    }

    /// Returns the vote that counts towards this certificate, and the fallback vote if one counts too.
    pub fn votes(self) -> (Vote, Option<Vote>) {
        match self {
            Self::Notarized { slot, block } | Self::FinalizedFast { slot, block } => {
                (Vote::Notarize { slot, block }, None)
            }
            Self::NotarizedFallback { slot, block } => {
                (Vote::Notarize { slot, block }, Some(Vote::NotarizeFallback { slot, block }))
            }
            Self::Finalized { slot } => (Vote::Finalize { slot }, None),
            Self::Skipped { slot } => (Vote::Skip { slot }, Some(Vote::SkipFallback { slot })),
        }
    }
}

impl Vote {
    /// Returns the slot that the vote is for.
    pub fn slot(self) -> Slot {
        match self {
            Self::Notarize { slot, .. }
            | Self::Finalize { slot }
            | Self::Skip { slot }
            | Self::NotarizeFallback { slot, .. }
            | Self::SkipFallback { slot } => slot,
        }
    }

    /// Returns the bytes to sign. The shred version makes the vote invalid in other clusters and after a hard fork.
    pub fn signed_bytes(self, shred_version: u16) -> Vec<u8> {
        let (tag, slot, block) = match self {
            Self::Notarize { slot, block } => (1, slot, Some(block)),
            Self::Finalize { slot } => (2, slot, None),
            Self::Skip { slot } => (3, slot, None),
            Self::NotarizeFallback { slot, block } => (4, slot, Some(block)),
            Self::SkipFallback { slot } => (5, slot, None),
        };
        let mut bytes = vec![tag];
        bytes.extend_from_slice(&slot.to_le_bytes());
        bytes.extend(block.iter().flat_map(|id| id.0.to_bytes()));
        bytes.extend_from_slice(&shred_version.to_le_bytes());
        bytes
    }
}

/// The decompressed BLS public key of a vote account.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct BlsPublicKey {
    key: PopVerified<PubkeyAffine>,
    /// The public key as a blst point, which batch verification needs for its weighted sums.
    point: PublicKey,
}

impl BlsPublicKey {
    /// Decompresses the key of a vote account. Returns `None` if it is not in the G1 subgroup.
    pub fn read(compressed: [u8; 48]) -> Option<Self> {
        let key = PubkeyAffine::try_from(PubkeyCompressed(compressed)).ok()?;
        let point = PublicKey::uncompress(&compressed).ok()?;
        // SAFETY: the vote program accepts a key only with a proof of possession (SIMD-0387).
        Some(Self { key: unsafe { PopVerified::new_unchecked(key) }, point })
    }
}

#[cfg(test)]
mod tests {
    use {super::*, tandem_types::Hash};

    const BLOCK: BlockId = BlockId(Hash::new_from_array([7; 32]));

    #[test]
    fn a_vote_is_signed_with_its_kind_slot_block_and_cluster() {
        let mut notarize = vec![1, 5, 0, 0, 0, 0, 0, 0, 0];
        notarize.extend([7; 32]);
        notarize.extend([0x34, 0x12]);
        assert_eq!(Vote::Notarize { slot: 5, block: BLOCK }.signed_bytes(0x1234), notarize);
        assert_eq!(Vote::Finalize { slot: 5 }.signed_bytes(1), [2, 5, 0, 0, 0, 0, 0, 0, 0, 1, 0]);
        assert_eq!(Vote::Skip { slot: 5 }.signed_bytes(1), [3, 5, 0, 0, 0, 0, 0, 0, 0, 1, 0]);
    }
}

//! Votes of Alpenglow, of one and of many with one BLS signature: what is signed, who signed, whether it is true, how voters send it, and how agave keeps it in a file.
//! Owns: the signed bytes, the bitmaps of signers, the check of an aggregate, the messages.   Never knows: stakes, thresholds, sockets.
//! In: bytes of a message, keys by rank.  Out: the ranks that signed, or why not.
//! Read first: this file, then `aggregate.rs`, `message.rs` and `history.rs`.
//! Must match: agave-votor-messages-4.4.0 wire.rs, agave-bls-cert-verify-4.4.0 cert_verify.rs, agave-votor-4.4.0 vote_history.rs.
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

/// What a validator says of a slot. (`vote` is Tower BFT's.)
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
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
    /// After another first vote in this slot: this block may be built upon too.
    NotarizeFallback {
        slot: Slot,
        block: BlockId,
    },
    /// After a Notarize: this slot may be skipped too.
    SkipFallback {
        slot: Slot,
    },
}

/// What a certificate proves: that enough of the stake cast the votes it takes.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Certified {
    Notarized {
        slot: Slot,
        block: BlockId,
    },
    /// Notarize and NotarizeFallback together: it may be built upon.
    NotarizedFallback {
        slot: Slot,
        block: BlockId,
    },
    /// In one round.
    FinalizedFast {
        slot: Slot,
        block: BlockId,
    },
    /// The one block that is notarized in this slot.
    Finalized {
        slot: Slot,
    },
    Skipped {
        slot: Slot,
    },
}

impl Certified {
    /// Of which slot it says something.
    pub fn slot(self) -> Slot {
        match self {
            Self::Notarized { slot, .. }
            | Self::NotarizedFallback { slot, .. }
            | Self::FinalizedFast { slot, .. }
            | Self::Finalized { slot }
            | Self::Skipped { slot } => slot,
        }
    }

    /// The votes that count for it: a first one, and for some a fallback one.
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
    /// Of which slot it says something.
    pub fn slot(self) -> Slot {
        match self {
            Self::Notarize { slot, .. }
            | Self::Finalize { slot }
            | Self::Skip { slot }
            | Self::NotarizeFallback { slot, .. }
            | Self::SkipFallback { slot } => slot,
        }
    }

    /// The bytes that are signed. With the shred version in them they say nothing to another cluster, nor after a hard fork.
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

/// The key that a vote account's votes are signed with, ready for use.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct BlsPublicKey {
    key: PopVerified<PubkeyAffine>,
    /// The same for the library below, which sums by short weights.
    point: PublicKey,
}

impl BlsPublicKey {
    /// From a vote account. `None`: no point of the curve's group, so nobody can sign for it.
    pub fn read(compressed: [u8; 48]) -> Option<Self> {
        let key = PubkeyAffine::try_from(PubkeyCompressed(compressed)).ok()?;
        let point = PublicKey::uncompress(&compressed).ok()?;
        // SAFETY: the vote program takes a key into an account only with a proof that its owner has the secret (SIMD-0387).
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

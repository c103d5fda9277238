//! The banks of each commitment level, and the chain events that subscribers receive.

use {
    solana_commitment_config::{CommitmentConfig, CommitmentLevel},
    std::sync::Arc,
    tandem_bank::Bank,
    tandem_types::{Hash, Pubkey, Signature, Slot, UnixTimestamp},
};

/// The newest bank of each commitment level. The finalized, confirmed and processed banks are all on one fork.
#[derive(Clone)]
#[doc(alias("BlockCommitmentCache", "OptimisticallyConfirmedBank"))]
pub struct ChainView {
    /// The tip of the heaviest fork.
    pub processed: Arc<Bank>,
    /// The newest bank that a supermajority of the stake has voted for.
    pub confirmed: Arc<Bank>,
    /// The newest bank that the cluster has finalized.
    pub finalized: Arc<Bank>,
}

impl ChainView {
    /// Returns the bank of a commitment level, which defaults to finalized.
    pub fn at(&self, commitment: Option<CommitmentConfig>) -> &Arc<Bank> {
        match commitment.unwrap_or_default().commitment {
            CommitmentLevel::Processed => &self.processed,
            CommitmentLevel::Confirmed => &self.confirmed,
            CommitmentLevel::Finalized => &self.finalized,
        }
    }
}

/// An event for RPC subscriptions. Update `History` and `ChainView` before sending it, because its receivers read them.
#[derive(Clone, Debug)]
pub enum ChainEvent {
    /// The first shred of a slot came from the cluster.
    FirstShred(Slot),
    /// All shreds of a slot have arrived.
    Complete(Slot),
    /// A bank was created for a slot, to replay a block or to produce one.
    Created {
        slot: Slot,
        parent: Slot,
        root: Slot,
    },
    Frozen(Arc<Bank>),
    /// The bank has become the tip of the heaviest fork.
    Processed(Arc<Bank>),
    Confirmed(Arc<Bank>),
    Rooted(Slot),
    Dead {
        slot: Slot,
        reason: String,
    },
}

/// The signatures of transactions that have arrived in a block's shreds, and are not executed yet.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ReceivedSignatures {
    pub slot: Slot,
    pub signatures: Vec<Signature>,
}

/// A validator's vote that this node has observed, for `voteSubscribe`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ObservedVote {
    pub vote_account: Pubkey,
    /// The voted slots, in ascending order.
    pub slots: Vec<Slot>,
    pub hash: Hash,
    pub timestamp: Option<UnixTimestamp>,
    pub signature: Signature,
}

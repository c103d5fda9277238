//! Defines the proofs that allow a vote or a block to be signed. No other crate can create one: their fields are
//! private to the kernel, and they are neither `Clone` nor `Default`. `cargo xtask tidy` checks that each is built in
//! exactly one place, which follows the fenced write.

use {
    crate::{kv::Revision, tower::decision::TowerVoteDecision},
    tandem_bls::Vote,
    tandem_types::{Pubkey, Slot, Term},
};

/// The ownership term and revision at which the vote store recorded a vote or leader slot. It sorts by term first.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct RecordPosition {
    pub store_id: u64,
    pub term: Term,
    pub revision: Revision,
}

/// Proof that votes contradict no earlier vote, and were recorded durably while this process owned the identity.
#[derive(PartialEq, Eq, Debug)]
#[must_use = "a recorded vote that is not sent is a vote lost"]
pub struct RecordedVotes {
    pub(crate) identity: Pubkey,
    pub(crate) votes: Vec<Vote>,
    pub(crate) at: RecordPosition,
}

impl RecordedVotes {
    /// Returns the identity that sends the votes.
    pub fn identity(&self) -> &Pubkey {
        &self.identity
    }

    /// Returns the votes in the order in which the voter decided them.
    pub fn votes(&self) -> &[Vote] {
        &self.votes
    }

    /// Returns the term of identity ownership in which the votes were recorded.
    pub fn term(&self) -> Term {
        self.at.term
    }

    /// Returns the position of the votes' record in the vote store.
    pub fn at(&self) -> RecordPosition {
        self.at
    }
}

/// Proof that a Tower vote is legal, and was recorded durably while this process owned the identity.
#[derive(PartialEq, Eq, Debug)]
#[must_use = "a recorded vote that is not sent is a vote lost"]
pub struct RecordedTowerVote {
    pub(crate) decision: TowerVoteDecision,
    pub(crate) at: RecordPosition,
}

impl RecordedTowerVote {
    /// Returns the vote that was recorded.
    pub fn decision(&self) -> &TowerVoteDecision {
        &self.decision
    }

    /// Returns the term of identity ownership in which the vote was recorded.
    pub fn term(&self) -> Term {
        self.at.term
    }

    /// Returns the position of the vote's record in the vote store.
    pub fn at(&self) -> RecordPosition {
        self.at
    }
}

/// Proof that no other block for this slot was or will be signed for the identity.
#[derive(PartialEq, Eq, Debug)]
#[must_use = "a slot whose claim is dropped can never be claimed again"]
pub struct LeaderSlotClaim {
    pub(crate) identity: Pubkey,
    pub(crate) slot: Slot,
    pub(crate) at: RecordPosition,
}

impl LeaderSlotClaim {
    /// Returns the identity that leads the slot.
    pub fn identity(&self) -> &Pubkey {
        &self.identity
    }

    /// Returns the claimed leader slot.
    pub fn slot(&self) -> Slot {
        self.slot
    }

    /// Returns the term of identity ownership in which the leader slot was reserved.
    pub fn term(&self) -> Term {
        self.at.term
    }

    /// Returns the term and revision at which the vote store recorded this leader slot.
    pub fn at(&self) -> RecordPosition {
        self.at
    }
}

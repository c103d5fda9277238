//! Defines the proofs that allow a Tower vote or a block to be signed. Only this file can create a
//! [`RecordedTowerVote`] or a [`LeaderSlotClaim`]: their fields are private, they are neither `Clone` nor `Default`,
//! and each is built in exactly one place, after the vote store has confirmed the write under our term.

use {
    super::{OwnedTerm, VoteStore},
    crate::{
        check::check,
        decision::TowerVoteDecision,
        error::RecordError,
        tower::{StoredTower, TowerSigner},
    },
    tandem_fence::{kv::Revision, protocol::RecordTowerVote},
    tandem_types::{Pubkey, Slot, Term},
};

/// The ownership term and revision at which the vote store recorded a vote or leader slot. It sorts by term first.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct RecordPosition {
    pub store_id: u64,
    pub term: Term,
    pub revision: Revision,
}

/// Proof that a Tower vote is legal, and was recorded durably while this process owned the identity.
#[derive(PartialEq, Eq, Debug)]
#[must_use = "a recorded vote that is not sent is a vote lost"]
pub struct RecordedTowerVote {
    decision: TowerVoteDecision,
    at: RecordPosition,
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
    identity: Pubkey,
    slot: Slot,
    at: RecordPosition,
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

impl VoteStore {
    /// Checks a Tower vote independently, stores it if we still own the identity, and returns the proof for signing.
    pub fn record(
        &mut self,
        decision: TowerVoteDecision,
        signer: &dyn TowerSigner,
    ) -> Result<RecordedTowerVote, RecordError> {
        let (identity, vote_account) = (self.identity, self.vote_account);
        for found in [decision.identity, signer.identity()] {
            if found != identity {
                return Err(RecordError::WrongIdentity { expected: identity, found });
            }
        }
        if decision.vote_account != vote_account {
            return Err(RecordError::WrongVoteAccount { expected: vote_account, found: decision.vote_account });
        }
        let OwnedTerm { held, tower, base, .. } = self.owned_term()?;
        let recorded = tower.as_ref().map_or(base, StoredTower::tower);
        check(recorded, tower.as_ref().and_then(StoredTower::last_vote), &decision)?;
        let Some(next) = StoredTower::of_decision(&decision, tower.as_ref(), signer) else {
            return Err(RecordError::NoKey { identity });
        };
        let write = RecordTowerVote::new(&self.keys, held, next.bytes().to_vec());
        let term = held.fence.term;
        let revision = self.write(write)?;
        let owned_term = self.owned_term_mut()?;
        owned_term.held.tower_revision = revision;
        owned_term.tower = Some(next);
        self.newest_vote = self.newest_vote.max(Some(decision.slot));
        // The store has a tower again, so from now on a missing one is a new loss.
        self.accepted = None;
        Ok(RecordedTowerVote { decision, at: self.place(term, revision) })
    }

    /// Creates the permit to sign a block for `slot`. `at` is our vote store write that reserved the slot.
    pub(super) fn issue_claim(&mut self, slot: Slot, at: RecordPosition) -> Result<LeaderSlotClaim, RecordError> {
        let owned_term = self.owned_term_mut()?;
        assert!(owned_term.held.watermark >= Some(slot), "a leader slot is durably claimed before its block is signed");
        owned_term.leader_slots.issue(slot);
        Ok(LeaderSlotClaim { identity: self.identity, slot, at })
    }

    /// Gives up an unused leader slot, so that this process can reserve it again, or the identity's next owner after a
    /// release. Taking `claim` by value proves that no block was or will be signed with it.
    pub fn give_back(&mut self, claim: LeaderSlotClaim) {
        let is_of_store = claim.identity == self.identity && Some(claim.at.store_id) == self.seen_revision.store_id;
        if let Ok(owned_term) = &mut self.owned_term
            && is_of_store
            && claim.at.term == owned_term.held.fence.term
            && claim.at.revision > owned_term.held.fence.owner_revision
        {
            owned_term.leader_slots.give_back(claim.slot);
        }
    }

    /// Allows reserving the leader slots that the identity's previous owner gave back. A validator calls this after
    /// taking over. Tools do not, because other software whose votes they import may have led those slots.
    pub fn reopen_given_back_slots(&mut self) {
        if let Ok(owned_term) = &mut self.owned_term {
            owned_term.leader_slots.reopen_given_back();
        }
    }

    pub(super) fn place(&self, term: Term, revision: Revision) -> RecordPosition {
        RecordPosition { store_id: self.seen_revision.store_id.unwrap_or(0), term, revision }
    }
}

#[cfg(test)]
impl LeaderSlotClaim {
    /// Duplicates this `LeaderSlotClaim` for the model checker, which runs each step of a process from a copy.
    pub(super) fn copy(&self) -> Self {
        Self { ..*self }
    }
}

//! Defines the proofs that allow a Tower vote or a block to be signed. Only this file can create a
//! [`RecordedTowerVote`] or a [`LeaderSlotClaim`]: their fields are private, they are neither `Clone` nor `Default`,
//! and each is built in exactly one place, after the store has confirmed the write under our term.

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

/// The position of a recorded vote or leader slot claim in its store, ordered by term and then by revision.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct RecordPosition {
    pub store_id: u64,
    pub term: Term,
    pub revision: Revision,
}

/// Proof that a vote is legal, durable, and recorded while the term was ours.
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

    /// Returns the term in which the vote was recorded.
    pub fn term(&self) -> Term {
        self.at.term
    }

    /// Returns the position of the vote's record in the store.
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

    /// Returns the term in which the slot was claimed.
    pub fn term(&self) -> Term {
        self.at.term
    }

    /// Returns the position of the claim's record in the store.
    pub fn at(&self) -> RecordPosition {
        self.at
    }
}

impl VoteStore {
    /// Checks a Tower vote independently of the voter, writes it under our term, and returns the proof for signing.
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

    /// Creates the claim of a slot. `at` is the write that has moved the watermark over it under our term.
    pub(super) fn issue_claim(&mut self, slot: Slot, at: RecordPosition) -> Result<LeaderSlotClaim, RecordError> {
        let owned_term = self.owned_term_mut()?;
        assert!(owned_term.held.watermark >= Some(slot), "a leader slot is durably claimed before its block is signed");
        owned_term.leader_slots.issue(slot);
        Ok(LeaderSlotClaim { identity: self.identity, slot, at })
    }

    /// Destroys a claim that was not used, so that its slot can be claimed again: by this owner, or after a release by
    /// the next one. Taking the claim by value proves that no block was or will be signed with it.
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

    /// Makes the leader slots that the previous owner gave back claimable in this term. A validator calls this after
    /// its claim. Tools do not, because they may import blocks that other software has made for those slots.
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
    /// Duplicates the claim for the model checker, which runs each step of a process from a copy.
    pub(super) fn copy(&self) -> Self {
        Self { ..*self }
    }
}

//! What one look at the store has shown.

use {
    crate::tower::StoredTower,
    tandem_fence::{
        kv::Revision,
        records::{IntentRecord, OwnerRecord, WindowRecord},
        votes::HistoryHead,
    },
    tandem_role::{StoreFacts, event::FileFacts},
    tandem_types::{Pubkey, Slot},
};

/// What a vote account has promised. A cluster has one consensus after the other.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Record<'a> {
    /// Tower BFT: the last votes, each with its lockout.
    Tower(&'a StoredTower),
    /// Alpenglow: votes of slots that are still open.
    Votes(&'a HistoryHead),
}

/// Everything in the store, decoded and checked.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StoreSnapshot {
    /// Who has to let go before a claim: the identity's owner, or that of the identity that speaks for the vote account instead.
    pub owner: Option<OwnerRecord>,
    /// What a claim compares: the revision of the identity's own owner record.
    pub owner_revision: Revision,
    /// The vote account's last tower, under whatever identity.
    pub tower: Option<StoredTower>,
    /// Who signed it: another identity, where it was taken over and not voted on yet, or where the account is that one's now.
    pub signed_by: Option<Pubkey>,
    /// The other identity that speaks for the vote account.
    pub speaker: Option<Pubkey>,
    pub window: Option<WindowRecord>,
    /// Where the vote account's votes stand, if it ever voted under Alpenglow.
    pub votes: Option<HistoryHead>,
    /// As [`StoreFacts::has_earlier_chain`].
    pub has_earlier_chain: bool,
    pub intent: Option<IntentRecord>,
    /// When the owner last beat.
    pub beat: Revision,
    pub revision: Revision,
    pub store_id: u64,
    /// That there is no tower is known, and was said to be right.
    pub accepted: bool,
    /// The votes were exported with `--seal`, so every claim is refused.
    pub is_sealed: bool,
}

impl StoreSnapshot {
    /// What binds the vote account now. A tower that it voted by before Alpenglow stays in the store, and binds nobody any more.
    pub fn record(&self) -> Option<Record<'_>> {
        let votes = self.votes.as_ref().map(Record::Votes);
        votes.or_else(|| self.tower.as_ref().map(Record::Tower))
    }

    /// The newest slot that was ever voted in.
    pub fn last_vote(&self) -> Option<Slot> {
        last_vote(self.tower.as_ref(), self.votes.as_ref())
    }

    /// What the role machine wants to know of it.
    pub fn facts(&self) -> StoreFacts {
        StoreFacts {
            owner: self.owner.clone(),
            owner_revision: self.owner_revision,
            has_record: self.record().is_some(),
            has_earlier_chain: self.has_earlier_chain,
            last_vote: self.last_vote(),
            builds_on: self.tower.as_ref().and_then(StoredTower::last_slot).filter(|_| self.votes.is_none()),
            watermark: self.window.as_ref().map(|window| window.watermark),
            intent: self.intent.clone(),
            beat: self.beat,
            accepted: self.accepted,
            is_sealed: self.is_sealed,
            file: FileFacts::Nothing,
        }
    }
}

/// The highest slot that was ever voted in, by either consensus: a cluster has one after the other.
pub(super) fn last_vote(tower: Option<&StoredTower>, votes: Option<&HistoryHead>) -> Option<Slot> {
    tower.and_then(StoredTower::last_slot).max(votes.and_then(|votes| votes.newest))
}

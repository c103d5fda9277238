//! Reads the Alpenglow vote history after a takeover, and checks and records new votes before they may be signed.

use {
    super::{OwnedTerm, RecordPosition, VoteStore, hints::IdleOwner},
    crate::{
        error::{RecordError, StoreError},
        tower::StoredTower,
        votes::{HistoryWindows, VoteDecision},
    },
    std::collections::BTreeSet,
    tandem_bls::Vote,
    tandem_fence::{
        keys::Keys,
        kv::{Revision, Versioned},
        protocol::{
            ClaimLeaderSlot, CloseSlots, HistoryView, InspectHistory, Ownership, ReadHistory, ReadHistoryHead,
            RecordVotes, WINDOWS_MAX,
        },
        votes::{HistoryHead, VOTES_SHAPE, window_of},
    },
    tandem_types::{NUM_CONSECUTIVE_LEADER_SLOTS, Pubkey, Slot, Term},
};

/// Proof that votes contradict no earlier vote, and were recorded durably while this process owned the identity.
#[derive(PartialEq, Eq, Debug)]
#[must_use = "a recorded vote that is not sent is a vote lost"]
pub struct RecordedVotes {
    identity: Pubkey,
    votes: Vec<Vote>,
    at: RecordPosition,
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

/// The part of the stored vote history that restricts the votes of the identity's next owner.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct StoredHistory {
    /// No vote may be cast up to this slot.
    pub closed: Slot,
    /// The highest slot that was ever voted in.
    pub newest: Option<Slot>,
    /// The votes from slot `closed` on. They may be resent, as the machine that recorded them may not have sent them.
    pub votes: Vec<Vote>,
}

/// The in-memory copy of the vote history, kept while this process owns the identity.
#[derive(Clone, Debug)]
pub(super) struct Votes {
    history: HistoryWindows,
    /// The revision of the vote history's head record, which must be unchanged for the next write to succeed.
    revision: Revision,
}

/// The votes of one decision that passed the safety check, or the reason why it was refused.
pub(super) type CheckedVotes = Result<Vec<Vote>, RecordError>;

/// A change of the vote history that is not written yet.
#[derive(Clone)]
pub(super) struct HistoryUpdate {
    /// The revision that the vote history's head record must still have for this update to be applied.
    before: Revision,
    /// The vote history with this update applied.
    history: HistoryWindows,
    /// The indexes of the leader windows whose votes this update writes, and of those that it deletes.
    changed: BTreeSet<u64>,
    deleted: Vec<u64>,
}

impl HistoryUpdate {
    fn new(before: Revision, history: HistoryWindows) -> Self {
        Self { before, history, changed: BTreeSet::new(), deleted: Vec::new() }
    }
}

impl OwnedTerm {
    /// Returns the highest slot voted in, under Tower BFT or Alpenglow.
    pub(super) fn last_vote(&self) -> Option<Slot> {
        let tower = self.tower.as_ref().and_then(StoredTower::last_slot);
        tower.max(self.votes.as_ref().and_then(|votes| votes.history.newest))
    }
}

impl VoteStore {
    /// Returns the vote account whose votes are recorded, if it is known.
    pub fn vote_account(&self) -> Option<&Pubkey> {
        self.keys.account().map(|(account, _)| account)
    }

    /// Loads the vote history after claiming the identity. If there is none, earlier votes are unknown, so it starts
    /// one that forbids all votes up to `floor`.
    pub fn open_history(&mut self, floor: Slot) -> Result<StoredHistory, RecordError> {
        let held = self.owned_term()?.held;
        let votes = match self.read_history(&held)? {
            Some(votes) => votes,
            None => {
                let closed = floor.max(self.accepted.unwrap_or(0));
                self.write_history(
                    &held,
                    HistoryUpdate::new(0, HistoryWindows { closed, ..HistoryWindows::default() }),
                    None,
                )?
            }
        };
        let HistoryWindows { closed, newest, .. } = votes.history;
        // Those slots get no block either, because the watermark is lost together with a history.
        self.owned_term_mut()?.leader_slots.close_through(Some(closed).filter(|closed| *closed > 0).max(newest));
        let recorded = StoredHistory { closed, newest, votes: votes.history.open().collect() };
        self.owned_term_mut()?.votes = Some(votes);
        Ok(recorded)
    }

    fn read_history(&mut self, held: &Ownership) -> Result<Option<Votes>, RecordError> {
        // Only the first read may use what the claim has read: this owner may have written since.
        let view = match self.owned_term_mut()?.history_at_claim.take() {
            Some(view) => view,
            None => self.write(ReadHistory::new(&self.keys, &held.fence))?,
        };
        let HistoryView { head, windows } = view;
        // A recovery beside an active owner closed slots on this machine only. The first write stores them.
        Ok(head.map(|Versioned { value: HistoryHead { closed, newest, .. }, mod_revision }| {
            let (closed, newest) = (closed.max(self.accepted.unwrap_or(0)), newest.max(self.accepted));
            Votes { history: HistoryWindows { closed, newest, windows }, revision: mod_revision }
        }))
    }

    /// Checks Alpenglow vote decisions against the vote history and each other, independently of the voter's code.
    /// Returns the update to write, unless all were refused, and the votes or the error of each decision.
    ///
    /// A recorded vote passes again, so that after a takeover we can send votes that the other machine only recorded.
    pub(super) fn check_decisions(&self, decisions: Vec<VoteDecision>) -> (Option<HistoryUpdate>, Vec<CheckedVotes>) {
        let mut update: Option<HistoryUpdate> = None;
        let mut root = 0;
        let mut checked = Vec::new();
        for decision in decisions {
            checked.push(self.check_decision(update.as_ref(), &decision).map(|next| {
                (update, root) = (Some(next), root.max(decision.root));
                decision.votes.iter().map(|cast| cast.vote).collect()
            }));
        }
        if let Some(update) = &mut update {
            // A later decision's root may pass the votes of an earlier one. Those are written all the same.
            update.deleted = update.history.close(root, &update.changed);
        }
        (update, checked)
    }

    fn check_decision(
        &self,
        before: Option<&HistoryUpdate>,
        decision: &VoteDecision,
    ) -> Result<HistoryUpdate, RecordError> {
        if decision.identity != self.identity {
            return Err(RecordError::WrongIdentity { expected: self.identity, found: decision.identity });
        }
        if decision.vote_account != self.vote_account {
            return Err(RecordError::WrongVoteAccount { expected: self.vote_account, found: decision.vote_account });
        }
        let Some(Votes { history, revision }) = &self.owned_term()?.votes else {
            return Err(RecordError::HistoryNotOpen);
        };
        let mut update = before.cloned().unwrap_or_else(|| HistoryUpdate::new(*revision, history.clone()));
        update.changed.extend(update.history.cast(&decision.votes)?);
        // The write deletes a window that the root has passed, which makes room for one more.
        let is_freeing =
            history.windows.range(..window_of(decision.root)).any(|(old, _)| !update.changed.contains(old));
        if update.history.windows.len() > WINDOWS_MAX + usize::from(is_freeing) {
            return Err(RecordError::TooManyOpenSlots { closed: history.closed });
        }
        Ok(update)
    }

    /// Writes checked votes, together with a leader slot claim if one is given. Returns the revision of the write.
    pub(super) fn write_votes(
        &mut self,
        held: &Ownership,
        update: HistoryUpdate,
        claim: Option<&ClaimLeaderSlot>,
    ) -> Result<Revision, RecordError> {
        let votes = self.write_history(held, update, claim)?;
        let revision = votes.revision;
        self.owned_term_mut()?.votes = Some(votes);
        self.accepted = None;
        Ok(revision)
    }

    /// Creates the proof for votes that the write at `at` has made durable.
    pub(super) fn issue_recorded_votes(
        &self,
        votes: Vec<Vote>,
        at: RecordPosition,
    ) -> Result<RecordedVotes, RecordError> {
        self.owned_term().map(|_| RecordedVotes { identity: self.identity, votes, at })
    }

    /// Reads the stored votes that still restrict voting, without owning the identity. `None` means no vote history.
    pub fn inspect_history(&mut self) -> Result<Option<StoredHistory>, StoreError> {
        self.inspect_history_at(&self.keys.clone())
    }

    pub(super) fn inspect_history_at(&mut self, keys: &Keys) -> Result<Option<StoredHistory>, StoreError> {
        let HistoryView { head, windows } = self.answered(InspectHistory::new(keys))?;
        Ok(head.map(|Versioned { value: HistoryHead { closed, newest, .. }, .. }| {
            let history = HistoryWindows { closed, newest, windows };
            StoredHistory { closed, newest, votes: history.open().collect() }
        }))
    }

    /// Adds votes that other software has cast, and forbids new votes up to `root`. It uses a single write, because a
    /// history that lacked some of these votes would allow contradicting them.
    pub fn import_votes(&mut self, root: Slot, cast: &[Vote]) -> Result<(), RecordError> {
        let held = self.owned_term()?.held;
        let found = self.read_history(&held)?;
        let none = HistoryWindows { closed: self.accepted.unwrap_or(0), ..HistoryWindows::default() };
        let (mut history, revision) = found.map_or((none, 0), |votes| (votes.history, votes.revision));
        let changed = history.add_imported(root, cast)?;
        if changed.len() > IMPORTED_MAX || history.windows.len() > WINDOWS_MAX {
            return Err(RecordError::TooManyOpenSlots { closed: history.closed });
        }
        self.write_history(&held, HistoryUpdate { changed, ..HistoryUpdate::new(revision, history) }, None).map(drop)
    }

    /// Forbids every vote up to `slot`, and raises the last voted slot to it. This process must own the identity.
    pub(super) fn close_history(&mut self, slot: Slot) -> Result<(), RecordError> {
        let held = self.owned_term()?.held;
        let (mut history, revision) =
            self.read_history(&held)?.map(|votes| (votes.history, votes.revision)).unwrap_or_default();
        (history.closed, history.newest) = (history.closed.max(slot), history.newest.max(Some(slot)));
        self.write_history(&held, HistoryUpdate::new(revision, history), None).map(drop)
    }

    /// Forbids new votes up to `slot`, so that none contradicts a vote that the vote store has lost. It creates no vote
    /// history if there is none. Returns false if another process has written meanwhile.
    pub(super) fn close_votes(&mut self, owners: &[IdleOwner], slot: Slot) -> Result<bool, StoreError> {
        let Some(found) = self.answered(ReadHistoryHead::new(&self.keys))? else { return Ok(true) };
        self.close_from(owners, (slot, Some(slot)), found.value, found.mod_revision)
    }

    /// Forbids new votes up to `slot` like `close_votes`, but starts a history if there is none.
    pub(super) fn begin_votes(&mut self, owners: &[IdleOwner], slot: Slot) -> Result<bool, StoreError> {
        let none =
            HistoryHead { shape: VOTES_SHAPE, term: Term(0), nonce: self.retry_clock.nonce(), closed: 0, newest: None };
        let found = self.answered(ReadHistoryHead::new(&self.keys))?;
        let (before, revision) = found.map_or((none, 0), |found| (found.value, found.mod_revision));
        // The lost owner may have produced the blocks of its leader window before it voted for them.
        let led = (slot > 0).then_some((slot + 1) | (NUM_CONSECUTIVE_LEADER_SLOTS - 1));
        self.close_from(owners, (slot, led), before, revision)
    }

    fn close_from(
        &mut self,
        owners: &[IdleOwner],
        (slot, newest): (Slot, Option<Slot>),
        before: HistoryHead,
        revision: Revision,
    ) -> Result<bool, StoreError> {
        if revision > 0 && before.closed >= slot {
            return Ok(true);
        }
        let (closed, newest) = (before.closed.max(slot), before.newest.max(newest));
        let head = HistoryHead { closed, newest, nonce: self.retry_clock.nonce(), ..before };
        let owners = owners.iter().map(|owner| (owner.keys.owner(), owner.revision));
        self.answered(CloseSlots::new(&self.keys, owners, revision, head))
    }

    fn write_history(
        &mut self,
        held: &Ownership,
        update: HistoryUpdate,
        claim: Option<&ClaimLeaderSlot>,
    ) -> Result<Votes, RecordError> {
        let HistoryUpdate { before, history, changed, deleted } = update;
        let nonce = self.retry_clock.nonce();
        let (closed, newest) = (history.closed, history.newest);
        let head = HistoryHead { shape: VOTES_SHAPE, term: held.fence.term, nonce, closed, newest };
        let changed = changed.iter().map(|number| (*number, &history.windows[number]));
        let write = RecordVotes::new(&self.keys, held.fence, before, head, changed, deleted.into_iter());
        let revision = self.write(claim.into_iter().fold(write, RecordVotes::with_claim))?;
        self.newest_vote = self.newest_vote.max(newest);
        Ok(Votes { history, revision })
    }
}

/// The most leader windows of votes in one import. Each is a key, and etcd allows 128 operations per transaction.
const IMPORTED_MAX: usize = 100;

//! Records Alpenglow votes and reserves leader slots in one vote store transaction. All requests that arrive during a
//! write are batched into the next one, so a slow vote store does not build up a queue of writes.

use {
    super::{GuardedKey, GuardedValue},
    crate::{
        client::Client,
        error::RecordError,
        history::{HistoryWindows, VoteDecision, WINDOWS_MAX},
        kv::Op,
        owned_term::OwnedTerm,
        proofs::{LeaderSlotClaim, RecordPosition, RecordedVotes},
        records::{Record, WindowRecord},
        votes::{HistoryHead, VOTES_SHAPE, window_of},
    },
    std::collections::BTreeSet,
    tandem_bls::Vote,
    tandem_types::Slot,
};

/// The most vote decisions per etcd transaction. Most change one key, and etcd allows 128 operations by default.
pub const BATCH_DECISIONS_MAX: usize = 64;

/// The votes to record and the leader slots to reserve in one vote store transaction.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Batch {
    /// The leader slots to reserve for block production, in any order.
    pub leader_slots: Vec<Slot>,
    /// The vote decisions to record, in the order in which the voter made them.
    pub decisions: Vec<VoteDecision>,
}

/// The result of a batch of votes and leader slots, after it was written durably or needed no write.
#[derive(Debug)]
pub struct RecordedBatch {
    /// A permit to sign a block for each requested leader slot that was still unused, in ascending order.
    pub claims: Vec<LeaderSlotClaim>,
    /// The result of each vote decision. One that fails the safety check does not block the others.
    pub votes: Vec<Result<RecordedVotes, RecordError>>,
}

/// A change of the vote history that is not written yet.
#[derive(Clone, Default)]
struct HistoryUpdate {
    /// The vote history with this update applied.
    history: HistoryWindows,
    /// The indexes of the leader windows whose votes this update writes, and of those that it deletes.
    changed: BTreeSet<u64>,
    deleted: Vec<u64>,
}

impl OwnedTerm {
    /// Checks votes and leader slots, writes them if we still own the identity, and only then returns the proofs that
    /// allow signing. After an error nothing of the batch may be signed.
    pub fn record_batch(&mut self, client: &mut Client, batch: Batch) -> Result<RecordedBatch, RecordError> {
        let Batch { mut leader_slots, decisions } = batch;
        assert!(decisions.len() <= BATCH_DECISIONS_MAX, "a batch fits into one transaction");
        leader_slots.retain(|slot| Some(*slot) > self.leader_slots.highest());
        leader_slots.sort_unstable();
        leader_slots.dedup();
        // The watermark never goes down, not even for a slot that was given back.
        let watermark = leader_slots.last().map(|slot| self.stored.watermark.unwrap_or(0).max(*slot));
        let window = watermark.map(|watermark| {
            let (term, nonce) = (self.fence.term, client.retry_clock.nonce());
            (GuardedKey::Window, WindowRecord { term, watermark, nonce, given_back_above: None }.encode())
        });
        let (update, checked) = self.check_decisions(decisions);
        let at = match (update, window) {
            (Some(update), window) => self.write_history(client, update, window)?,
            (None, Some(window)) => self.write(client, &[window], Vec::new())?,
            (None, None) => {
                let refusals = checked.into_iter().filter_map(Result::err);
                return Ok(RecordedBatch { claims: Vec::new(), votes: refusals.map(Err).collect() });
            }
        };
        self.stored.watermark = watermark.or(self.stored.watermark);
        leader_slots.iter().for_each(|slot| self.leader_slots.issue(*slot));
        let identity = self.fence.keys.identity();
        let claims = leader_slots.into_iter().map(|slot| LeaderSlotClaim { identity, slot, at }).collect();
        let votes = checked.into_iter().map(|votes| Ok(RecordedVotes { identity, votes: votes?, at })).collect();
        Ok(RecordedBatch { claims, votes })
    }

    /// Returns the vote history, and allows votes. If there is none, earlier votes are unknown, so it starts one that
    /// forbids all votes up to `floor`.
    pub fn open_history(&mut self, client: &mut Client, floor: Slot) -> Result<HistoryWindows, RecordError> {
        let found = self.history(client)?;
        let history = found.clone().unwrap_or(HistoryWindows { closed: floor, ..HistoryWindows::default() });
        if found.is_none() {
            self.write_history(client, HistoryUpdate { history: history.clone(), ..Default::default() }, None)?;
        }
        // Those slots get no block either, because the watermark is lost together with a history.
        self.leader_slots.close_through(Some(history.closed).filter(|closed| *closed > 0).max(history.newest));
        self.is_history_open = true;
        Ok(history)
    }

    /// Adds votes that other software has cast, and forbids new votes up to `root`. It uses a single write, because a
    /// history that lacked some of these votes would allow contradicting them.
    pub fn import_votes(&mut self, client: &mut Client, root: Slot, cast: &[Vote]) -> Result<(), RecordError> {
        let mut history = self.history(client)?.unwrap_or_default();
        let changed = history.add_imported(root, cast)?;
        if changed.len() > IMPORTED_MAX || history.windows.len() > WINDOWS_MAX {
            return Err(RecordError::TooManyOpenSlots { closed: history.closed });
        }
        self.write_history(client, HistoryUpdate { history, changed, deleted: Vec::new() }, None).map(drop)
    }

    /// Stores that every slot up to `slot` may have unknown votes.
    pub fn close_history(&mut self, client: &mut Client, slot: Slot) -> Result<(), RecordError> {
        let mut history = self.history(client)?.unwrap_or_default();
        history.assume_voted(slot);
        self.write_history(client, HistoryUpdate { history, ..Default::default() }, None).map(drop)
    }

    /// Notes in an existing history that every slot up to `slot` may have unknown votes. The next write stores that.
    pub fn assume_voted(&mut self, slot: Slot) {
        self.history.iter_mut().flatten().for_each(|history| history.assume_voted(slot));
    }

    /// Returns the vote history that the next vote is checked against, once `open_history` has allowed votes.
    pub fn opened_history(&self) -> Option<&HistoryWindows> {
        self.history.as_ref().ok()?.as_ref().filter(|_| self.is_history_open)
    }

    fn history(&mut self, client: &Client) -> Result<Option<HistoryWindows>, RecordError> {
        self.history.clone().map_err(|damage| self.end(client, damage.into()))
    }

    /// Checks Alpenglow vote decisions against the vote history and each other, independently of the voter's code.
    /// Returns the update to write, unless all were refused, and the votes or the error of each decision.
    ///
    /// A recorded vote passes again, so that after a takeover we can send votes that the other machine only recorded.
    fn check_decisions(&self, decisions: Vec<VoteDecision>) -> (Option<HistoryUpdate>, Vec<CheckedVotes>) {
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
        self.check_voter(decision.identity, decision.vote_account)?;
        let (Ok(Some(history)), true) = (&self.history, self.is_history_open) else {
            return Err(RecordError::HistoryNotOpen);
        };
        let unchanged = || HistoryUpdate { history: history.clone(), ..Default::default() };
        let mut update = before.cloned().unwrap_or_else(unchanged);
        update.changed.extend(update.history.cast(&decision.votes)?);
        // The write deletes a window that the root has passed, which makes room for one more.
        let is_freeing =
            history.windows.range(..window_of(decision.root)).any(|(old, _)| !update.changed.contains(old));
        if update.history.windows.len() > WINDOWS_MAX + usize::from(is_freeing) {
            return Err(RecordError::TooManyOpenSlots { closed: history.closed });
        }
        Ok(update)
    }

    fn write_history(
        &mut self,
        client: &mut Client,
        update: HistoryUpdate,
        window: Option<GuardedValue>,
    ) -> Result<RecordPosition, RecordError> {
        let (HistoryUpdate { history, changed, deleted }, keys) = (update, &self.fence.keys);
        let (closed, newest, nonce) = (history.closed, history.newest, client.retry_clock.nonce());
        let head = HistoryHead { shape: VOTES_SHAPE, term: self.fence.term, nonce, closed, newest };
        let puts = changed.iter().map(|number| history.windows[number].put(keys.vote_window(*number)));
        let more = puts.chain(deleted.iter().map(|number| Op::Delete { key: keys.vote_window(*number) })).collect();
        let values: Vec<_> = [(GuardedKey::Votes, head.encode())].into_iter().chain(window).collect();
        let at = self.write(client, &values, more)?;
        (self.history, self.stored.last_vote) = (Ok(Some(history)), self.stored.last_vote.max(newest));
        Ok(at)
    }
}

/// The votes of one decision that passed the safety check, or the reason why it was refused.
type CheckedVotes = Result<Vec<Vote>, RecordError>;

/// The most leader windows of votes in one import. Each is a key, and etcd allows 128 operations per transaction.
const IMPORTED_MAX: usize = 100;

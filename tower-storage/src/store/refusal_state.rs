//! Remembers the newest vote in the reply to a refused vote store write, to detect a later rollback (invariant I6).

use {
    super::{VoteStore, retry_budget::RetryBudget},
    crate::tower::StoredTower,
    tandem_fence::{
        kv::{KvError, Op, Txn, TxnReply},
        protocol::Fault,
        records::{OwnerRecord, Record, WindowRecord},
        votes::HistoryHead,
    },
    tandem_types::{Slot, Term},
};

#[derive(Default)]
pub(super) struct RefusalState {
    last_vote: Option<Slot>,
    watermark: Option<Slot>,
    term: Term,
}

impl VoteStore {
    pub(super) fn ask(
        &mut self,
        txn: &Txn,
        retry_budget: &mut RetryBudget,
    ) -> (Result<TxnReply, KvError>, RefusalState) {
        let answer = self.call(txn, retry_budget).and_then(|reply| self.confirm_rollback(txn, reply, retry_budget));
        let shown = self.state_in_refusal(&answer);
        (answer, shown)
    }

    /// Repeats a read that suggests a rollback of the vote store, because some etcd releases serve stale reads. The
    /// repeat deletes a nonexistent key, which makes it a write and so forces it through etcd's Raft log.
    fn confirm_rollback(
        &mut self,
        txn: &Txn,
        reply: TxnReply,
        retry_budget: &mut RetryBudget,
    ) -> Result<TxnReply, KvError> {
        let is_read = txn.then.iter().all(|op| matches!(op, Op::Get { .. } | Op::GetPrefix { .. }));
        if !is_read
            || Some(reply.store_id) != self.seen_revision.store_id
            || reply.revision >= self.seen_revision.revision
        {
            return Ok(reply);
        }
        let mut logged = txn.clone();
        logged.then.push(Op::Delete { key: format!("{}never-written", self.keys.prefix()) });
        let mut confirmed = self.call(&logged, retry_budget)?;
        if confirmed.succeeded {
            confirmed.reads.pop();
        }
        Ok(if confirmed.revision >= self.seen_revision.revision { confirmed } else { reply })
    }

    fn call(&mut self, txn: &Txn, retry_budget: &mut RetryBudget) -> Result<TxnReply, KvError> {
        let asked_at = self.retry_clock.now();
        let deadline = retry_budget.deadline(asked_at);
        let answer = match self.seen_revision.store_id {
            Some(known) => self.kv.txn_in(known, txn, deadline),
            None => self.kv.txn(txn, deadline),
        };
        retry_budget.extend_if_paused(asked_at, deadline, self.retry_clock.now());
        answer
    }

    /// Extracts the last vote, leader slot and term from the reply to a refused write, ignoring undecodable values.
    fn state_in_refusal(&self, answer: &Result<TxnReply, KvError>) -> RefusalState {
        let Some(refusal) = answer.as_ref().ok().filter(|reply| !reply.succeeded) else {
            return RefusalState::default();
        };
        let value = |key: String| Some(&refusal.reads.iter().flatten().find(|entry| entry.key == key)?.value);
        let inherited = self.seen.as_ref().and_then(|seen| seen.signed_by);
        let signers = [Some(self.identity), inherited].into_iter().flatten();
        let tower = value(self.keys.tower());
        let window = value(self.keys.window()).and_then(|bytes| WindowRecord::decode(bytes).ok());
        let votes = value(self.keys.votes()).and_then(|bytes| HistoryHead::decode(bytes).ok());
        let owner = value(self.keys.owner()).and_then(|bytes| OwnerRecord::decode(bytes).ok());
        RefusalState {
            last_vote: tower
                .and_then(|bytes| {
                    signers.filter_map(|signer| StoredTower::decode(bytes.clone(), &signer).ok()?.last_slot()).next()
                })
                .max(votes.and_then(|votes| votes.newest)),
            watermark: window.map(|window| window.watermark),
            term: owner.map_or(Term(0), |owner| owner.term),
        }
    }

    /// Remembers the last vote, leader slot and term in a refused write's reply, if another process has taken over.
    pub(super) fn refused(&mut self, fault: Fault, shown: RefusalState) -> Fault {
        if let Fault::Fenced { .. } = &fault {
            self.newest_vote = self.newest_vote.max(shown.last_vote);
            self.highest_watermark = self.highest_watermark.max(shown.watermark);
            self.newest_term = self.newest_term.max(shown.term);
        }
        fault
    }
}

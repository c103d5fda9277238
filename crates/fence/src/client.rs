//! Sends a transaction again, unchanged, until its outcome is known or the write timeout has passed.
//!
//! Each write that permits signing changes a revision that it compares, so at most one copy can succeed, however late.
//! A later copy is refused, and reads in its `otherwise` branch who has written. Calls block on purpose, so that
//! nothing else is recorded while a write's outcome is unknown.

mod retry_budget;

use {
    crate::{
        error::{Fault, Quarantine},
        keys::Keys,
        kv::{Kv, KvError, Op, Revision, Txn, TxnReply},
        records::Nonce,
    },
    retry_budget::RetryBudget,
    std::time::Duration,
};

/// The source of time for retries, and of the nonces of writes. The simulator replaces both.
pub trait RetryClock: Send {
    /// Returns the monotonic time since an arbitrary start.
    fn now(&mut self) -> Duration;

    fn pause(&mut self, span: Duration);

    /// Returns a random number that no other process draws, not even a clone of this one.
    fn nonce(&mut self) -> Nonce;
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Limits {
    /// The time limit for one transaction of the key-value store.
    pub call_deadline: Duration,
    /// The time limit for an operation with all its retries (`--etcd-write-timeout`).
    pub write_timeout: Duration,
}

/// A connection to the vote store that resolves unknown outcomes.
pub struct Client {
    pub kv: Box<dyn Kv>,
    pub retry_clock: Box<dyn RetryClock>,
    pub limits: Limits,
    pub seen_revision: SeenRevision,
    /// The reply to the last transaction, if the store refused it. It shows what other processes have written.
    pub last_refusal: Option<TxnReply>,
    /// The time at which the last transaction timed out. Clearing it gives the next one a whole write timeout.
    pub gave_up_at: Option<Duration>,
    absent_key: String,
}

impl Client {
    /// Creates a client that has not seen the store yet.
    pub fn new(kv: Box<dyn Kv>, retry_clock: Box<dyn RetryClock>, limits: Limits, keys: &Keys) -> Self {
        let (seen_revision, absent_key) = (SeenRevision::default(), format!("{}never-written", keys.prefix()));
        Self { kv, retry_clock, limits, seen_revision, last_refusal: None, gave_up_at: None, absent_key }
    }

    /// Returns the store's reply. After a refusal, the reads show whether an earlier copy of `txn` has succeeded.
    pub fn send(&mut self, txn: &Txn) -> Result<TxnReply, Fault> {
        let mut budget = RetryBudget::from(self.retry_clock.now(), self.limits, self.gave_up_at.take());
        let (mut pause, mut unresolved) = (RETRY_PAUSE_MIN, false);
        loop {
            let source = match self.ask(txn, &mut budget) {
                Ok(reply) => return self.accept(txn, reply),
                Err(source) => source,
            };
            unresolved |= txn.writes() && matches!(source, KvError::Unknown { .. });
            if unresolved {
                // Even a full etcd answers a read. While the compares hold, a delayed copy could still succeed.
                let read_back = Txn { then: Vec::new(), ..txn.clone() };
                match self.ask(&read_back, &mut budget) {
                    Ok(reply) if reply.succeeded => self.seen_revision.observe(&reply)?,
                    Ok(refusal) => return self.accept(txn, refusal),
                    Err(_) => {}
                }
            }
            let paused_at = self.retry_clock.now();
            if !budget.allows_retry(pause, paused_at) {
                self.gave_up_at = Some(paused_at);
                return Err(Fault::TimedOut { unresolved, source });
            }
            if pause == RETRY_PAUSE_MIN {
                tracing::warn!(store = self.kv.describe(), error = %source, "the vote store did not answer, asking again");
            }
            self.retry_clock.pause(pause);
            budget.extend_if_paused(paused_at, pause, self.retry_clock.now());
            pause = (pause * 2).min(RETRY_PAUSE_MAX);
        }
    }

    fn accept(&mut self, txn: &Txn, reply: TxnReply) -> Result<TxnReply, Fault> {
        self.seen_revision.observe(&reply)?;
        if !reply.answers(txn) {
            return Err(Quarantine::MalformedReply("it does not have one result for each operation").into());
        }
        self.last_refusal = (!reply.succeeded).then(|| reply.clone());
        Ok(reply)
    }

    /// Makes one attempt. It repeats a read that suggests a rollback, because some etcd releases serve stale reads. The
    /// repeat deletes a nonexistent key, which makes it a write and so forces it through etcd's Raft log.
    fn ask(&mut self, txn: &Txn, budget: &mut RetryBudget) -> Result<TxnReply, KvError> {
        let (reply, seen) = (self.call(txn, budget)?, self.seen_revision);
        if txn.writes() || Some(reply.store_id) != seen.store_id || reply.revision >= seen.revision {
            return Ok(reply);
        }
        let mut logged = txn.clone();
        logged.then.push(Op::Delete { key: self.absent_key.clone() });
        let mut confirmed = self.call(&logged, budget)?;
        if confirmed.succeeded {
            confirmed.reads.pop();
        }
        Ok(if confirmed.revision >= seen.revision { confirmed } else { reply })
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
}

/// The highest vote store revision that this process has seen. A later reply below it shows that the store lost data.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct SeenRevision {
    pub store_id: Option<u64>,
    pub revision: Revision,
}

impl SeenRevision {
    /// Notes a reply's revision. Fails if the vote store's id has changed or its revision has gone back.
    pub fn observe(&mut self, reply: &TxnReply) -> Result<(), Quarantine> {
        match self.store_id {
            Some(known) if known != reply.store_id => {
                return Err(Quarantine::OtherStore { known, found: reply.store_id });
            }
            Some(_) | None => {}
        }
        if reply.revision < self.revision {
            return Err(Quarantine::WentBack { known: self.revision, found: reply.revision });
        }
        *self = SeenRevision { store_id: Some(reply.store_id), revision: reply.revision };
        Ok(())
    }
}

const RETRY_PAUSE_MIN: Duration = Duration::from_millis(5);
const RETRY_PAUSE_MAX: Duration = Duration::from_millis(200);

#[cfg(test)]
mod tests {
    use super::*;

    fn reply(store_id: u64, revision: Revision) -> TxnReply {
        TxnReply { succeeded: true, revision, store_id, reads: vec![] }
    }

    #[test]
    fn the_seen_revision_only_grows() {
        let mut seen_revision = SeenRevision::default();
        assert_eq!(seen_revision.observe(&reply(1, 10)), Ok(()));
        assert_eq!(seen_revision.observe(&reply(1, 10)), Ok(()), "reading twice is no regression");
        assert_eq!(seen_revision.observe(&reply(1, 9)), Err(Quarantine::WentBack { known: 10, found: 9 }));
        assert_eq!(seen_revision.observe(&reply(2, 99)), Err(Quarantine::OtherStore { known: 1, found: 2 }));
        assert_eq!(seen_revision, SeenRevision { store_id: Some(1), revision: 10 }, "a bad reply teaches nothing");
    }
}

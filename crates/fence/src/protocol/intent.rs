//! Defines the reads of an identity's vote store keys, and the write that asks the voting machine to hand it over.

use {
    super::{Fault, Operation, Quarantine, ReadLayout, StoreView, get_all, unchanged, view_of},
    crate::{
        keys::Keys,
        kv::{Compare, Op, Revision, Txn, TxnReply},
        records::{IntentRecord, LogRecord, Record},
    },
};

/// The transaction that reads an identity's owner, tower, highest leader slot and related keys from the vote store.
#[derive(Clone, Debug)]
pub struct ReadAll {
    txn: Txn,
    shape: ReadLayout,
}

impl ReadAll {
    /// Builds the read of the owner, tower and other vote store entries of the identity that `keys` belongs to.
    pub fn new(keys: &Keys) -> Self {
        Self { txn: Txn { compares: vec![], then: get_all(keys), otherwise: vec![] }, shape: ReadLayout::of(keys) }
    }
}

impl Operation for ReadAll {
    type Output = StoreView;

    fn txn(&self) -> &Txn {
        &self.txn
    }

    fn writes(&self) -> bool {
        false
    }

    fn interpret(&self, reply: &TxnReply) -> Result<StoreView, Fault> {
        view_of(self.shape, reply)
    }
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum IntentOutcome {
    Written,
    /// The request to release the identity was not written, because its owner has changed since it was read.
    OwnerChanged(Box<StoreView>),
}

/// The transaction that asks the current owner to release the identity.
#[derive(Clone, Debug)]
pub struct WriteIntent {
    txn: Txn,
    shape: ReadLayout,
}

impl WriteIntent {
    /// Builds the request to release the identity. It fails unless the owner record is still at `owner_revision`.
    pub fn new(keys: &Keys, owner_revision: Revision, intent: IntentRecord) -> Self {
        Self::to(keys, keys, vec![unchanged(keys.owner(), owner_revision)], intent)
    }

    /// Builds a handover request to the machine that still votes under the vote account's previous validator identity.
    pub fn to_predecessor(keys: &Keys, owner_revision: Revision, predecessor: Revision, intent: IntentRecord) -> Self {
        let Some((_, before)) = keys.before() else { return Self::new(keys, owner_revision, intent) };
        let compares = vec![unchanged(keys.owner(), owner_revision), unchanged(before.owner(), predecessor)];
        Self::to(keys, before, compares, intent)
    }

    fn to(keys: &Keys, target: &Keys, compares: Vec<Compare>, intent: IntentRecord) -> Self {
        let then = vec![Op::Put { key: target.intent(), value: intent.encode() }];
        Self { txn: Txn { compares, then, otherwise: get_all(keys) }, shape: ReadLayout::of(keys) }
    }
}

impl Operation for WriteIntent {
    type Output = IntentOutcome;

    fn txn(&self) -> &Txn {
        &self.txn
    }

    fn writes(&self) -> bool {
        true
    }

    fn interpret(&self, reply: &TxnReply) -> Result<IntentOutcome, Fault> {
        if reply.succeeded {
            return Ok(IntentOutcome::Written);
        }
        let view = view_of(self.shape, reply)?;
        // The owner may have released in answer to an earlier copy of this very intent: that is a change too.
        Ok(IntentOutcome::OwnerChanged(Box::new(view)))
    }
}

/// The read of the audit entry of each term of ownership of the identity, oldest first.
#[derive(Clone, Debug)]
pub struct ReadLogs {
    txn: Txn,
}

impl ReadLogs {
    /// Builds the read of the identity's audit entries.
    pub fn new(keys: &Keys) -> Self {
        let then = vec![Op::GetPrefix { prefix: keys.logs(), limit: LOG_ENTRIES_MAX }];
        Self { txn: Txn { compares: vec![], then, otherwise: vec![] } }
    }
}

impl Operation for ReadLogs {
    type Output = Vec<LogRecord>;

    fn txn(&self) -> &Txn {
        &self.txn
    }

    fn writes(&self) -> bool {
        false
    }

    fn interpret(&self, reply: &TxnReply) -> Result<Vec<LogRecord>, Fault> {
        let entries = reply.reads.first().ok_or(Quarantine::MalformedReply("the log was asked for"))?;
        entries.iter().map(|entry| LogRecord::decode(&entry.value).map_err(Fault::from)).collect()
    }
}

/// The most audit entries to read, which is more than the vote store ever keeps.
const LOG_ENTRIES_MAX: u32 = 128;

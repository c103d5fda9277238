//! Defines the vote store transactions that grant no right to sign: machine status, `failover hold`, notes and cleanup.

use {
    super::{Fault, Operation, Quarantine, get, raw, record, unchanged},
    crate::{
        hints::{HeartbeatRecord, HoldRecord, NoteRecord, PresenceRecord, ReleaseCause},
        keys::Keys,
        kv::{KeyValue, Op, Revision, Txn, TxnReply, Versioned},
        records::{ChainKey, LogRecord, OwnerRecord, Record},
    },
    tandem_types::{InstanceId, Term},
};

/// The owner, heartbeat and machine status that a standby reads from the vote store to see if the voting node is alive.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct PairActivity {
    pub owner: Option<Versioned<OwnerRecord>>,
    pub beat: Option<Versioned<HeartbeatRecord>>,
    pub hold: Option<Versioned<HoldRecord>>,
    pub machines: Vec<PresenceRecord>,
    /// The status that the identity's owner has published. It is found by instance id, because host names may repeat.
    pub owner_presence: Option<PresenceRecord>,
    pub tower_revision: Revision,
    /// The revision of the last heartbeat of the identity's owner, even if its value cannot be decoded.
    pub heartbeat_revision: Revision,
    /// The revision of the newest write that only an identity's owner can have made.
    pub newest_owner_write: Revision,
    pub revision: Revision,
    /// Why the owner released the identity. Only [`ReadActivity::probe`] reads it.
    pub release_cause: Option<ReleaseCause>,
    /// The revision of the newest recorded Alpenglow vote. Only [`ReadActivity::probe`] reads it.
    pub vote_revision: Revision,
}

#[derive(Clone, Debug)]
pub struct ReadActivity {
    txn: Txn,
    /// The term of ownership whose audit entry [`ReadActivity::probe`] reads.
    probed_term: Option<Term>,
}

impl ReadActivity {
    /// Builds the read of the identity's owner, its latest writes, `failover hold` and all presence records.
    pub fn new(keys: &Keys) -> Self {
        let machines = Op::GetPrefix { prefix: keys.machines(), limit: MACHINES_MAX };
        let mut then = [keys.owner(), keys.tower(), keys.window(), keys.alive(), keys.hold()].map(get).to_vec();
        then.push(machines);
        Self { txn: Txn { compares: vec![], then, otherwise: vec![] }, probed_term: None }
    }

    /// Builds a standby's check on the voting machine: the reads of [`Self::new`], the audit entry of `term` and the
    /// vote history's summary. It also writes `presence`, so that a reply proves that the vote store accepts writes.
    pub fn probe(keys: &Keys, instance: InstanceId, presence: &PresenceRecord, term: Term) -> Self {
        // The account's first chain has no suffix, and only a repeated restart has the shred version in it. The standby
        // does not know which of the three applies, so it reads all of them.
        let unforked = keys.clone().of_chain(ChainKey::default());
        let unversioned = keys.clone().of_chain(ChainKey { shred_version: None, ..keys.chain() });
        let mut txn = Self::new(&unforked).txn;
        txn.then.extend([keys.log(term), unforked.votes(), unversioned.votes(), keys.votes()].map(get));
        txn.then.push(Op::PutLeased { key: keys.machine(instance), value: presence.encode() });
        Self { txn, probed_term: Some(term) }
    }
}

impl Operation for ReadActivity {
    type Output = PairActivity;

    fn txn(&self) -> &Txn {
        &self.txn
    }

    fn writes(&self) -> bool {
        self.probed_term.is_some()
    }

    fn interpret(&self, reply: &TxnReply) -> Result<PairActivity, Fault> {
        let [owner, tower, window, alive, hold, machines, rest @ ..] = reply.reads.as_slice() else {
            return Err(Quarantine::MalformedReply("a poll of the owner has six reads").into());
        };
        let revision_of = |read: &[KeyValue]| read.first().map_or(0, |entry| entry.mod_revision);
        let beat: Option<Versioned<HeartbeatRecord>> = record(alive).ok().flatten();
        let is_mute = beat.as_ref().is_some_and(|beat| !beat.value.may_vote);
        let heartbeat_revision = revision_of(alive);
        let alive = if is_mute { 0 } else { heartbeat_revision };
        let newest_owner_write = [owner, tower, window].map(|read| revision_of(read)).into_iter().fold(alive, u64::max);
        let hold = raw(hold)?.map(|found| Versioned {
            value: HoldRecord::decode(&found.value).unwrap_or_else(|_| HoldRecord::unreadable()),
            mod_revision: found.mod_revision,
        });
        let owner: Option<Versioned<OwnerRecord>> = record(owner)?;
        let is_released = |owner: &OwnerRecord| owner.released && Some(owner.term) == self.probed_term;
        let release_cause = owner.as_ref().filter(|owner| is_released(&owner.value)).map(|_| {
            let log = rest.first().and_then(|log| record::<LogRecord>(log).ok().flatten());
            log.and_then(|log| ReleaseCause::of(&log.value)).unwrap_or(ReleaseCause::Operator)
        });
        let instance = owner.as_ref().map(|owner| owner.value.instance.to_string());
        let of_owner = instance.and_then(|instance| machines.iter().find(|entry| entry.key.ends_with(&instance)));
        Ok(PairActivity {
            owner_presence: of_owner.and_then(|entry| PresenceRecord::decode(&entry.value).ok()),
            owner,
            release_cause,
            vote_revision: rest.iter().skip(1).take(3).map(|head| revision_of(head)).max().unwrap_or(0),
            // A later version's heartbeat may be unreadable, but its revision still counts.
            beat,
            hold,
            machines: machines.iter().filter_map(|entry| PresenceRecord::decode(&entry.value).ok()).collect(),
            tower_revision: revision_of(tower),
            heartbeat_revision,
            newest_owner_write,
            revision: reply.revision,
        })
    }
}

/// The transaction that changes `failover hold` and adds an audit entry, unless the hold has changed meanwhile.
#[derive(Clone, Debug)]
pub struct SetHold {
    txn: Txn,
    hold: HoldRecord,
}

impl SetHold {
    /// Builds the write of the `failover hold` record. It fails unless that record is still at revision `before`.
    pub fn new(keys: &Keys, before: Revision, hold: &HoldRecord) -> Self {
        let what = match (hold.on, hold.until) {
            (true, Some(until)) => format!("hold on until {} ms: {}", until.0, hold.reason),
            (true, None) => format!("hold on: {}", hold.reason),
            (false, _) => format!("hold off: {}", hold.reason),
        };
        let note = NoteRecord { at: hold.at, by: hold.by.clone(), what };
        let mut then = vec![
            Op::Put { key: keys.hold(), value: hold.encode() },
            Op::Put { key: keys.note(hold.count), value: note.encode() },
        ];
        if let Some(old) = hold.count.checked_sub(NOTES_KEPT) {
            then.push(Op::Delete { key: keys.note(old) });
        }
        let txn = Txn { compares: vec![unchanged(keys.hold(), before)], then, otherwise: vec![get(keys.hold())] };
        Self { txn, hold: hold.clone() }
    }
}

impl Operation for SetHold {
    /// Whether the `failover hold` record was written. It is false if another process changed it first.
    type Output = bool;

    fn txn(&self) -> &Txn {
        &self.txn
    }

    fn writes(&self) -> bool {
        true
    }

    fn interpret(&self, reply: &TxnReply) -> Result<bool, Fault> {
        if reply.succeeded {
            return Ok(true);
        }
        let found = reply.reads.first().ok_or(Quarantine::MalformedReply("the hold was asked for"))?;
        // An earlier attempt of this transaction may have succeeded.
        Ok(record::<HoldRecord>(found).ok().flatten().is_some_and(|found| found.value == self.hold))
    }
}

/// The write of a machine's status to the vote store. It is unconditional, because no other process writes that key.
#[derive(Clone, Debug)]
pub struct WritePresence {
    txn: Txn,
}

impl WritePresence {
    /// Builds the write that publishes the status of process `instance`, under an etcd lease so that it expires.
    pub fn new(keys: &Keys, instance: InstanceId, presence: &PresenceRecord) -> Self {
        let put = Op::PutLeased { key: keys.machine(instance), value: presence.encode() };
        Self { txn: Txn { compares: vec![], then: vec![put], otherwise: vec![] } }
    }
}

impl Operation for WritePresence {
    type Output = ();

    fn txn(&self) -> &Txn {
        &self.txn
    }

    fn writes(&self) -> bool {
        true
    }

    fn interpret(&self, _reply: &TxnReply) -> Result<(), Fault> {
        Ok(())
    }
}

/// The read of the audit entries for anything but changes of the identity's owner, oldest first.
#[derive(Clone, Debug)]
pub struct ReadNotes {
    txn: Txn,
}

impl ReadNotes {
    /// Builds the read of the identity's `NoteRecord`s, which log operator actions such as `failover hold`.
    pub fn new(keys: &Keys) -> Self {
        let then = vec![Op::GetPrefix { prefix: keys.notes(), limit: 2 * NOTES_KEPT as u32 }];
        Self { txn: Txn { compares: vec![], then, otherwise: vec![] } }
    }
}

impl Operation for ReadNotes {
    type Output = Vec<NoteRecord>;

    fn txn(&self) -> &Txn {
        &self.txn
    }

    fn writes(&self) -> bool {
        false
    }

    fn interpret(&self, reply: &TxnReply) -> Result<Vec<NoteRecord>, Fault> {
        let entries = reply.reads.first().ok_or(Quarantine::MalformedReply("the notes were asked for"))?;
        Ok(entries.iter().filter_map(|entry| NoteRecord::decode(&entry.value).ok()).collect())
    }
}

/// The transaction that deletes the tower of a vote store that has lost votes, so that the next owner adopts the
/// on-chain tower. An identity's owner that is still running finds its tower gone at its next vote, and stops.
#[derive(Clone, Debug)]
pub struct DropTower {
    txn: Txn,
}

impl DropTower {
    /// Builds the deletion of the stored tower. It fails unless the owner record and tower are at these revisions.
    pub fn new(keys: &Keys, owner: Revision, tower: Revision, note: &NoteRecord) -> Self {
        let compares = vec![unchanged(keys.owner(), owner), unchanged(keys.tower(), tower)];
        let then = vec![
            Op::Delete { key: keys.tower() },
            // The revision makes the name unique, and sorts it after the holds' numbers.
            Op::Put { key: keys.note(tower.max(NOTES_KEPT)), value: note.encode() },
        ];
        Self { txn: Txn { compares, then, otherwise: vec![get(keys.tower())] } }
    }
}

impl Operation for DropTower {
    /// Whether the tower is gone. It is false if the identity's owner or the tower changed since they were read.
    type Output = bool;

    fn txn(&self) -> &Txn {
        &self.txn
    }

    fn writes(&self) -> bool {
        true
    }

    fn interpret(&self, reply: &TxnReply) -> Result<bool, Fault> {
        // Without a tower, an earlier copy of this transaction has succeeded, or there was none to begin with.
        Ok(reply.succeeded || reply.reads.first().is_some_and(Vec::is_empty))
    }
}

/// The transaction that deletes the records of `failover rehearse`.
#[derive(Clone, Debug)]
pub struct DeleteRehearsal {
    txn: Txn,
}

impl DeleteRehearsal {
    /// Builds the deletion of the keys that `failover rehearse` wrote. Panics unless `keys` are a rehearsal's keys.
    pub fn new(keys: &Keys, instance: InstanceId, last_term: Term) -> Self {
        assert!(keys.is_rehearsal(), "only a rehearsal may be forgotten");
        let mut names =
            vec![keys.owner(), keys.claim(instance), keys.tower(), keys.window(), keys.intent(), keys.alive()];
        names.extend((last_term.0.saturating_sub(TERMS_FORGOTTEN_MAX)..=last_term.0).map(|term| keys.log(Term(term))));
        let then = names.into_iter().map(|key| Op::Delete { key }).collect();
        Self { txn: Txn { compares: vec![], then, otherwise: vec![] } }
    }
}

impl Operation for DeleteRehearsal {
    type Output = ();

    fn txn(&self) -> &Txn {
        &self.txn
    }

    fn writes(&self) -> bool {
        true
    }

    fn interpret(&self, _reply: &TxnReply) -> Result<(), Fault> {
        Ok(())
    }
}

/// The most machine status entries to read. Two machines can have more, as each restart leaves one until it expires.
const MACHINES_MAX: u32 = 32;
const NOTES_KEPT: u64 = 64;
/// How many log entries, one for each term, `failover rehearse` deletes when it cleans up. The log keeps no more than
/// this, and they fit into etcd's limit of 128 operations per transaction.
const TERMS_FORGOTTEN_MAX: u64 = 64;

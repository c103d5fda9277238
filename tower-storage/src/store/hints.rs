//! Reads and writes the vote store records that do not decide who may sign: heartbeats, each machine's status and
//! notes. Also deletes the records that `failover rehearse` leaves behind.

use {
    crate::{error::StoreError, store::VoteStore},
    std::{iter, time::Duration},
    tandem_coordination::{
        activity::{PairActivity, ReadActivity},
        audit_log,
        hints::{HeartbeatRecord, NoteRecord, PresenceRecord},
    },
    tandem_fence::{
        error::Fault,
        fence::Fence,
        keys::Keys,
        kv::{Compare, Kv, Op, Revision, Txn},
        records::{OwnerRecord, Record, describe_owner},
    },
    tandem_types::{InstanceId, Pubkey, Slot, Term, UnixMillis},
};

/// How long `failover recover` waits for a heartbeat of the voting machine, which writes six a second while alive.
const HEARTBEAT_TIMEOUT: Duration = Duration::from_secs(1);

/// The writer of the voting machine's heartbeats. It is separate from `VoteStore`, so that they never delay a vote.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct HeartbeatWriter {
    pub(super) fence: Box<Fence>,
}

/// The status that the identity's owner reports in each heartbeat.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct HeartbeatStatus {
    /// The heartbeat's sequence number. It changes each time, so that an etcd watch sees every heartbeat.
    pub beat: u64,
    pub tip: Slot,
    pub may_vote: bool,
    /// Whether the identity's owner sees blocks being finalized.
    pub finalizes: bool,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum HeartbeatError {
    /// Another process owns the identity. `successor` is its owner record if it took over in a planned handover.
    Fenced { by: String, successor: Option<Box<OwnerRecord>> },
    /// The vote store gave no usable answer. The caller may retry, or wait for the next heartbeat.
    NoAnswer { reason: String },
}

impl HeartbeatWriter {
    /// Returns the term of identity ownership that the heartbeats belong to.
    pub fn term(&self) -> Term {
        self.fence.term
    }

    /// Writes one heartbeat, without retries.
    pub fn beat(
        &self,
        kv: &mut dyn Kv,
        deadline: Duration,
        sign: HeartbeatStatus,
        at: UnixMillis,
    ) -> Result<(), HeartbeatError> {
        let HeartbeatStatus { beat, tip, may_vote, finalizes } = sign;
        let record = HeartbeatRecord { term: self.fence.term, beat, tip, may_vote, finalizes, at };
        // The write is fenced, so that the owner learns of a takeover early.
        let txn = self.fence.guard(vec![Op::PutLeased { key: self.fence.keys.alive(), value: record.encode() }]);
        let reply = kv.txn(&txn, deadline).map_err(|error| HeartbeatError::NoAnswer { reason: error.to_string() })?;
        if reply.succeeded {
            return Ok(());
        }
        Err(match self.fence.check_owner(&reply) {
            Err(Fault::Fenced { owner }) if reply.answers(&txn) => HeartbeatError::Fenced {
                by: describe_owner(owner.as_deref()),
                successor: owner.filter(|owner| owner.handover.is_some()),
            },
            Ok(()) | Err(_) => HeartbeatError::NoAnswer { reason: "the store was replaced or is damaged".to_owned() },
        })
    }
}

/// Publishes this machine's status in the vote store, without retries. Returns whether it succeeded.
pub fn announce(
    kv: &mut dyn Kv,
    keys: &Keys,
    instance: InstanceId,
    presence: &PresenceRecord,
    deadline: Duration,
) -> bool {
    kv.txn(&Txn::of(vec![Op::PutLeased { key: keys.machine(instance), value: presence.encode() }]), deadline).is_ok()
}

/// Reads the identity's owner and its heartbeat for a standby. It neither retries nor checks for a rollback.
pub fn read_activity(kv: &mut dyn Kv, keys: &Keys, deadline: Duration) -> Option<PairActivity> {
    let read = ReadActivity::new(keys);
    read.interpret(&kv.txn(read.txn(), deadline).ok()?).ok()
}

/// The revisions of an identity's owner record and tower, read while no other machine was voting with that identity.
pub(super) struct IdleOwner {
    pub keys: Keys,
    pub revision: Revision,
    pub tower_revision: Revision,
}

impl VoteStore {
    /// Switches to separate store keys and a throwaway identity for `failover rehearse`. Call it before any read.
    pub fn rehearsal(mut self, shadow: Pubkey) -> Self {
        self.keys = self.keys.rehearsal_of(&shadow);
        self
    }

    /// Deletes the records that `failover rehearse` has written.
    pub fn forget_rehearsal(&mut self, last_term: Term) -> Result<(), StoreError> {
        let keys = &self.keys;
        assert!(keys.is_rehearsal(), "only a rehearsal may be forgotten");
        let names = [keys.owner(), keys.claim(self.instance), keys.tower(), keys.window(), keys.intent(), keys.alive()];
        // The log keeps no more entries than these, and they fit into etcd's limit of 128 operations.
        let logs = (last_term.0.saturating_sub(audit_log::TERMS_KEPT)..=last_term.0).map(|term| keys.log(Term(term)));
        self.send(&Txn::of(names.into_iter().chain(logs).map(|key| Op::Delete { key }).collect())).map(drop)
    }

    /// Reads the identity's owner, its heartbeat, whether automatic failover is paused, and each machine's status.
    pub fn pulse(&mut self) -> Result<PairActivity, StoreError> {
        self.activity(&ReadActivity::new(&self.keys))
    }

    pub(super) fn activity(&mut self, read: &ReadActivity) -> Result<PairActivity, StoreError> {
        let reply = self.send(read.txn())?;
        self.checked(read.interpret(&reply))
    }

    /// Reads the audit log entries other than changes of the identity's owner, oldest first.
    pub fn notes(&mut self) -> Result<Vec<NoteRecord>, StoreError> {
        let entries = self.send(&audit_log::read(self.keys.notes()))?.reads.concat();
        Ok(entries.iter().filter_map(|entry| NoteRecord::decode(&entry.value).ok()).collect())
    }

    /// Deletes the stored tower with an audit entry, once the lockouts of all lost votes have expired. The identity's
    /// next owner adopts the on-chain tower and waits. Returns false if another process has written meanwhile.
    pub(super) fn drop_tower(&mut self, owners: &[IdleOwner], note: &NoteRecord) -> Result<bool, StoreError> {
        // The binding tower may be stored under the vote account's previous identity.
        let Some(IdleOwner { keys, revision, tower_revision }) = owners.last() else { return Ok(false) };
        let read = [(keys.owner(), *revision), (keys.tower(), *tower_revision)];
        let compares = read.map(|(key, mod_revision)| Compare { key, mod_revision }).to_vec();
        let then = vec![Op::Delete { key: keys.tower() }, audit_log::note_repair(keys, *tower_revision, note)];
        let reply = self.send(&Txn { compares, then, otherwise: vec![Op::get(keys.tower())] })?;
        // Without a tower, an earlier copy of this transaction has succeeded, or there was none to begin with.
        Ok(reply.succeeded || reply.get(&keys.tower()).is_none())
    }

    /// Checks that no other machine votes under the vote account's current or previous identity. Returns the revisions
    /// of their owner records, or `None` if one does. Only a heartbeat written during this call shows that a machine is
    /// alive, because a restored backup can contain an old heartbeat.
    pub(super) fn idle_owners(&mut self) -> Result<Option<Vec<IdleOwner>>, StoreError> {
        let before = self.keys.before().cloned();
        let mut found = vec![];
        for keys in iter::once(self.keys.clone()).chain(before) {
            let mut last_read = None;
            let (owner, tower_revision) = loop {
                let PairActivity { owner, beat, tower_revision, directives, .. } =
                    self.activity(&ReadActivity::new(&keys))?;
                let is_anothers = |owner: &OwnerRecord| {
                    !owner.released && owner.moved_to.is_none() && owner.instance != self.instance
                };
                let Some(other) = owner.as_ref().filter(|owner| is_anothers(&owner.value)) else {
                    break (owner, tower_revision);
                };
                let beat = beat.filter(|beat| beat.value.term == other.value.term).map(|beat| beat.mod_revision);
                match last_read.replace((other.mod_revision, beat)) {
                    // The fallback's agave votes without a heartbeat.
                    _ if directives.as_ref().is_ok_and(|directives| directives.fallback.seal.is_some()) => {
                        return Ok(None);
                    }
                    Some((_, last_heartbeat)) if beat > last_heartbeat => return Ok(None),
                    Some((last_owner, _)) if last_owner == other.mod_revision => break (owner, tower_revision),
                    Some(_) | None => self.client.retry_clock.pause(HEARTBEAT_TIMEOUT),
                }
            };
            found.push(IdleOwner { keys, revision: owner.map_or(0, |owner| owner.mod_revision), tower_revision });
        }
        Ok(Some(found))
    }
}

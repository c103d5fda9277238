//! Reads and writes the vote store records that do not decide who may sign: heartbeats, each machine's status, and an
//! operator's pause of automatic failover. Also deletes the records that `failover rehearse` leaves behind.

use {
    super::{OperationError, OwnedTerm, VoteStore},
    crate::error::StoreError,
    std::{iter, time::Duration},
    tandem_fence::{
        hints::{HeartbeatRecord, HoldRecord, NoteRecord, PresenceRecord},
        keys::Keys,
        kv::{Kv, Revision},
        protocol::{
            DeleteRehearsal, DropTower, Fault, Fence, Operation, PairActivity, PendingOperation, ReadActivity,
            ReadNotes, SeenRevision, SetHold, Step, WriteHeartbeat, WritePresence, describe_owner,
        },
        records::OwnerRecord,
    },
    tandem_types::{InstanceId, Pubkey, Slot, Term, UnixMillis},
};

/// How long `failover recover` waits for a heartbeat of the voting machine, which writes six a second while alive.
const HEARTBEAT_TIMEOUT: Duration = Duration::from_secs(1);

/// The writer of the voting machine's heartbeats. It is separate from `VoteStore`, so that they never delay a vote.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct HeartbeatWriter {
    keys: Keys,
    fence: Fence,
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
    pub(super) fn of(keys: &Keys, owned_term: &OwnedTerm) -> Self {
        Self { keys: keys.clone(), fence: owned_term.held.fence }
    }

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
        once(kv, WriteHeartbeat::new(&self.keys, self.fence, &record), deadline).map_err(|skipped| match skipped {
            AttemptError::Fault(Fault::Fenced { owner }) => HeartbeatError::Fenced {
                by: describe_owner(owner.as_deref()),
                successor: owner.filter(|owner| owner.handover.is_some()),
            },
            AttemptError::Fault(fault @ Fault::Quarantined(_)) => {
                HeartbeatError::NoAnswer { reason: fault.to_string() }
            }
            AttemptError::NoAnswer(reason) => HeartbeatError::NoAnswer { reason },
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
    once(kv, WritePresence::new(keys, instance, presence), deadline).is_ok()
}

/// Reads the identity's owner and its heartbeat for a standby. It neither retries nor checks for a rollback.
pub fn read_activity(kv: &mut dyn Kv, keys: &Keys, deadline: Duration) -> Option<PairActivity> {
    once(kv, ReadActivity::new(keys), deadline).ok()
}

enum AttemptError {
    Fault(Fault),
    NoAnswer(String),
}

fn once<O: Operation>(kv: &mut dyn Kv, operation: O, deadline: Duration) -> Result<O::Output, AttemptError> {
    let mut flight = PendingOperation::new(operation);
    let answer = kv.txn(flight.txn(), deadline);
    match flight.handle(&mut SeenRevision::default(), answer) {
        Ok(Step::Done(output)) => Ok(output),
        Ok(Step::Again(source)) => Err(AttemptError::NoAnswer(source.to_string())),
        Err(fault) => Err(AttemptError::Fault(fault)),
    }
}

/// The revisions of an identity's owner record and tower, read while no other machine was voting with that identity.
pub(super) struct IdleOwner {
    pub keys: Keys,
    pub revision: Revision,
    tower_revision: Revision,
}

impl VoteStore {
    /// Switches to separate store keys and a throwaway identity for `failover rehearse`. Call it before any read.
    pub fn rehearsal(mut self, shadow: Pubkey) -> Self {
        self.keys = self.keys.rehearsal_of(&shadow);
        self.identity = shadow;
        self
    }

    /// Deletes the records that `failover rehearse` has written.
    pub fn forget_rehearsal(&mut self, last_term: Term) -> Result<(), StoreError> {
        let forget = DeleteRehearsal::new(&self.keys, self.instance, last_term);
        self.answered(forget)
    }

    /// Reads the identity's owner, its heartbeat, whether automatic failover is paused, and each machine's status.
    pub fn pulse(&mut self) -> Result<PairActivity, StoreError> {
        let read = ReadActivity::new(&self.keys);
        self.answered(read)
    }

    /// Reads the audit log entries other than changes of the identity's owner, oldest first.
    pub fn notes(&mut self) -> Result<Vec<NoteRecord>, StoreError> {
        let read = ReadNotes::new(&self.keys);
        self.answered(read)
    }

    /// Forbids automatic failover or allows it again, and returns the stored record.
    pub fn set_hold(&mut self, requested: HoldRecord) -> Result<HoldRecord, StoreError> {
        loop {
            let before = self.pulse()?.hold;
            let count = before.as_ref().map_or(0, |hold| hold.value.count) + 1;
            let hold = HoldRecord { count, ..requested.clone() };
            let set = SetHold::new(&self.keys, before.map_or(0, |hold| hold.mod_revision), &hold);
            if self.answered(set)? {
                return Ok(hold);
            }
        }
    }

    /// Deletes the stored tower with an audit entry, once the lockouts of all lost votes have expired. The identity's
    /// next owner adopts the on-chain tower and waits. Returns false if another process has written meanwhile.
    pub(super) fn drop_tower(&mut self, owners: &[IdleOwner], note: &NoteRecord) -> Result<bool, StoreError> {
        // The binding tower may be stored under the vote account's previous identity.
        let Some(IdleOwner { keys, revision, tower_revision }) = owners.last() else { return Ok(false) };
        self.answered(DropTower::new(keys, *revision, *tower_revision, note))
    }

    /// Checks that no other machine votes under the vote account's current or previous identity. Returns the revisions
    /// of their owner records, or `None` if one does. Only a heartbeat written during this call shows that a machine is
    /// alive, because a restored backup can contain an old heartbeat.
    pub(super) fn idle_owners(&mut self) -> Result<Option<Vec<IdleOwner>>, StoreError> {
        let before = self.keys.before().map(|(_, keys)| keys.clone());
        let mut found = vec![];
        for keys in iter::once(self.keys.clone()).chain(before) {
            let mut last_read = None;
            let (owner, tower_revision) = loop {
                let PairActivity { owner, beat, tower_revision, .. } = self.answered(ReadActivity::new(&keys))?;
                let is_anothers = |owner: &OwnerRecord| {
                    !owner.released && owner.moved_to.is_none() && owner.instance != self.instance
                };
                let Some(other) = owner.as_ref().filter(|owner| is_anothers(&owner.value)) else {
                    break (owner, tower_revision);
                };
                let beat = beat.filter(|beat| beat.value.term == other.value.term).map(|beat| beat.mod_revision);
                match last_read.replace((other.mod_revision, beat)) {
                    Some((_, last_heartbeat)) if beat > last_heartbeat => return Ok(None),
                    Some((last_owner, _)) if last_owner == other.mod_revision => break (owner, tower_revision),
                    Some(_) | None => self.retry_clock.pause(HEARTBEAT_TIMEOUT),
                }
            };
            found.push(IdleOwner { keys, revision: owner.map_or(0, |owner| owner.mod_revision), tower_revision });
        }
        Ok(Some(found))
    }

    pub(super) fn answered<O: Operation>(&mut self, operation: O) -> Result<O::Output, StoreError> {
        self.drive(operation).map_err(|ended: OperationError| self.store_error(ended))
    }
}

//! Defines each vote store operation's conditions (compares) and writes, and what its reply or the lack of one means.
//!
//! An operation is one transaction that is resent unchanged until its outcome is known. Each write that permits signing
//! changes a revision that it compares, so at most one copy can succeed, however late. A resent copy either succeeds,
//! or reads in its `otherwise` branch who wrote instead. A plain read would not do, as a stale member may answer it.
//!
//! ```text
//!   operation   compare                                   write
//!   claim       owner, account == what was read           owner(term+1), account, log;  read tower, window
//!   vote        owner, account == my claim, tower == mine tower
//!   slot        owner, account == my claim, window == mine window (the highest leader slot, which only rises)
//!   votes       owner, account == my claim, head == mine   head (history summary), Alpenglow votes (see `votes.rs`)
//!   release     owner == my claim                         owner(released), log
//!   intent      owner == what was read                    intent
//! ```
//!
//! "My claim" is one revision of two keys: `owner`, and `claim/<instance>`, which only this process writes. `account`
//! names the identity that last claimed the vote account (see `succession.rs`).
//!
//! If agave's keys are mirrored (see `agave_keys.rs`), a claim also writes agave's instance key, every write of the
//! owner compares it, and each tower goes to both places.

mod claim;
mod hints;
mod intent;
mod reads;
mod succession;
#[cfg(test)]
mod tests;
mod votes;
mod writes;

pub use {
    claim::{Claim, ClaimOptions, ClaimOutcome, ClaimRequest, ClaimedRecords, CompleteLog, GrantedClaim, Release},
    hints::{DeleteRehearsal, DropTower, PairActivity, ReadActivity, ReadNotes, SetHold, WritePresence},
    intent::{IntentOutcome, ReadAll, ReadLogs, WriteIntent},
    succession::{Predecessor, Succession},
    votes::{CloseSlots, HistoryView, InspectHistory, ReadHistory, ReadHistoryHead, RecordVotes, WINDOWS_MAX},
    writes::{ClaimLeaderSlot, RecordTowerVote, WriteHeartbeat},
};

use {
    crate::{
        agave_keys::{AgaveView, is_ours, true_owner},
        keys::Keys,
        kv::{Compare, KeyValue, KvError, Op, Revision, Txn, TxnReply, Versioned},
        records::{AccountRecord, BadRecord, IntentRecord, OwnerRecord, WindowRecord},
        votes::HistoryHead,
    },
    reads::{Reads, raw, record},
    tandem_types::{InstanceId, Pubkey, Slot, Term},
    thiserror::Error,
};

/// An identity's entries in the vote store, such as its owner, tower and highest leader slot, read in one transaction.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StoreView {
    pub owner: Option<Versioned<OwnerRecord>>,
    pub tower: Option<Versioned<Vec<u8>>>,
    pub window: Option<Versioned<WindowRecord>>,
    pub intent: Option<Versioned<IntentRecord>>,
    /// The summary record of the vote account's Alpenglow vote history.
    pub votes: Option<Versioned<HistoryHead>>,
    pub agave: Option<AgaveView>,
    /// The record of the identity that last claimed the vote account, if a vote account was given.
    pub account: Option<Versioned<AccountRecord>>,
    /// The owner and tower of the vote account's previous validator identity, if `Keys::after` has named one.
    pub before: Option<Predecessor>,
    /// The vote store revision of the last heartbeat under this or the vote account's previous identity, or 0.
    pub beat: Revision,
    pub revision: Revision,
    pub store_id: u64,
}

impl StoreView {
    /// Returns the revision of the `OwnerRecord`. A claim of the identity succeeds only while it is unchanged.
    pub fn owner_revision(&self) -> Revision {
        revision_of(self.owner.as_ref())
    }

    /// Returns the current term, a number that rises each time a process takes the identity, or 0 if none ever has.
    pub fn term(&self) -> Term {
        self.owner.as_ref().map_or(Term(0), |owner| owner.value.term)
    }

    #[cfg(test)]
    pub(crate) fn empty() -> Self {
        Self {
            owner: None,
            tower: None,
            window: None,
            intent: None,
            votes: None,
            agave: None,
            account: None,
            before: None,
            beat: 0,
            revision: 0,
            store_id: 1,
        }
    }
}

fn revision_of<T>(found: Option<&Versioned<T>>) -> Revision {
    found.map_or(0, |found| found.mod_revision)
}

/// The fencing token of the process that owns the identity. Vote store writes with it fail once another takes over.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Fence {
    pub term: Term,
    pub instance: InstanceId,
    pub owner_revision: Revision,
}

/// The fencing token of the identity's owner, with the vote store revisions of its tower and its highest leader slot.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Ownership {
    pub fence: Fence,
    pub tower_revision: Revision,
    pub window_revision: Revision,
    pub watermark: Option<Slot>,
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

/// A reason to distrust the vote store. Nothing is signed until an operator has recovered it.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum Quarantine {
    #[error("another store answers: its id was {known:016x} and is {found:016x} (a new or restored cluster)")]
    OtherStore { known: u64, found: u64 },
    #[error("the store went back in time: {} (restored from a backup)", went_back(*.known, *.found))]
    WentBack { known: Revision, found: Revision },
    #[error(transparent)]
    BadRecord(#[from] BadRecord),
    #[error("the {key} was changed at revision {revision} by someone who does not own the identity")]
    ForeignWrite { key: &'static str, revision: Revision },
    #[error("the watermark of leader slots went down from {known} to {found}")]
    WatermarkWentDown { known: Slot, found: Slot },
    #[error("the store's reply does not fit the transaction: {0}")]
    MalformedReply(&'static str),
}

fn went_back(known: Revision, found: Revision) -> String {
    match found {
        0 => format!("it was at revision {known}, and has been replaced since"),
        _ => format!("revision {known} was seen, now it is at {found}"),
    }
}

/// The reason why a vote store operation can never succeed.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum Fault {
    /// This process no longer owns the identity, and must stop signing at once.
    #[error("fenced: {}", describe_owner(.owner.as_deref()))]
    Fenced { owner: Option<Box<OwnerRecord>> },
    #[error(transparent)]
    Quarantined(#[from] Quarantine),
}

impl From<BadRecord> for Fault {
    fn from(bad: BadRecord) -> Self {
        Fault::Quarantined(bad.into())
    }
}

/// Describes the identity's current owner for an error message.
pub fn describe_owner(owner: Option<&OwnerRecord>) -> String {
    match owner {
        // No machine deletes the owner record. A claim rewrites it, and a release marks it.
        None => "the store names no owner any more: its data was lost or replaced; bring its own data back, or see `validator \
                 failover recover`"
            .into(),
        Some(OwnerRecord { moved_to: Some(identity), term, host, instance, .. }) => format!(
            "its vote account belongs to identity {identity} now, by a newer claim (term {term} of {host}, instance {instance})"
        ),
        Some(owner) if owner.released => {
            format!("released at term {} by {} ({})", owner.term, owner.host, owner.instance)
        }
        Some(owner) => format!("term {} belongs to {} (instance {})", owner.term, owner.host, owner.instance),
    }
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Step<T> {
    Done(T),
    /// The transaction must be sent again. It was not applied, or its outcome is unknown
    /// ([`PendingOperation::unresolved`]).
    Again(KvError),
}

/// One vote store transaction, with the code that interprets its reply.
pub trait Operation {
    type Output;

    fn txn(&self) -> &Txn;

    /// Interprets the vote store's reply, whose revision was already checked not to have gone back.
    fn interpret(&self, reply: &TxnReply) -> Result<Self::Output, Fault>;

    /// Returns whether the operation writes. Only then can an unanswered attempt have changed anything.
    fn writes(&self) -> bool;
}

/// An operation in progress, and whether an unanswered attempt may have been applied.
#[derive(Clone, Debug)]
pub struct PendingOperation<O> {
    operation: O,
    unresolved: bool,
}

impl<O: Operation> PendingOperation<O> {
    /// Wraps an operation that has not been sent yet.
    pub fn new(operation: O) -> Self {
        Self { operation, unresolved: false }
    }

    /// Returns the transaction to send, which is the same for every attempt.
    pub fn txn(&self) -> &Txn {
        self.operation.txn()
    }

    /// Handles the result of one attempt. Fails if another process now owns the identity or the store is untrusted.
    pub fn handle(
        &mut self,
        seen_revision: &mut SeenRevision,
        answer: Result<TxnReply, KvError>,
    ) -> Result<Step<O::Output>, Fault> {
        match answer {
            Ok(reply) => {
                seen_revision.observe(&reply)?;
                let output = self.operation.interpret(&reply)?;
                self.unresolved = false;
                Ok(Step::Done(output))
            }
            Err(error) => {
                self.unresolved |= self.operation.writes() && matches!(error, KvError::Unknown { .. });
                Ok(Step::Again(error))
            }
        }
    }

    /// Returns a read-only transaction, which even a full etcd answers, to see if an unanswered write was applied.
    pub fn read_back(&self) -> Txn {
        let Txn { compares, otherwise, .. } = self.operation.txn();
        Txn { compares: compares.clone(), then: Vec::new(), otherwise: otherwise.clone() }
    }

    /// Handles the reply to [`Self::read_back`]. Returns `Some` if the unanswered write was applied or never can be.
    /// Returns `None` while the write's conditions still hold, because a delayed copy of it could still succeed.
    pub fn handle_read_back(
        &mut self,
        seen_revision: &mut SeenRevision,
        answer: Result<TxnReply, KvError>,
    ) -> Result<Option<O::Output>, Fault> {
        let Ok(reply) = answer else { return Ok(None) };
        seen_revision.observe(&reply)?;
        if reply.succeeded {
            return Ok(None);
        }
        let output = self.operation.interpret(&reply)?;
        self.unresolved = false;
        Ok(Some(output))
    }

    /// Returns whether an unanswered attempt at this transaction may have been applied, or still may be.
    pub fn unresolved(&self) -> bool {
        self.unresolved
    }
}

fn get(key: String) -> Op {
    Op::Get { key }
}

fn unchanged(key: String, mod_revision: Revision) -> Compare {
    Compare { key, mod_revision }
}

/// Returns reads of all the identity's keys. A write runs them if its conditions fail, so that its reply shows why.
fn get_all(keys: &Keys) -> Vec<Op> {
    let keys_of_all = [keys.owner(), keys.tower(), keys.window(), keys.intent(), keys.votes(), keys.alive()];
    let mut reads: Vec<Op> = keys_of_all.into_iter().map(get).collect();
    if let Some(agave) = keys.agave() {
        reads.extend([get(agave.instance.clone()), get(agave.tower.clone())]);
    }
    if let Some((_, account)) = keys.account() {
        reads.push(get(account));
        reads.extend(keys.before().into_iter().flat_map(|(_, before)| succession::reads(before)));
    }
    reads
}

/// The optional reads that [`get_all`] includes, which determine the layout of its reply.
#[derive(Clone, Copy, Debug)]
struct ReadLayout {
    mirrored: bool,
    account: Option<Pubkey>,
    before: Option<Pubkey>,
}

impl ReadLayout {
    fn of(keys: &Keys) -> Self {
        let account = keys.account().map(|(account, _)| *account);
        let before = keys.before().filter(|_| account.is_some()).map(|(identity, _)| identity);
        Self { mirrored: keys.agave().is_some(), account, before }
    }
}

/// Returns the conditions that hold only while this process owns the identity. It checks a per-process key besides the
/// owner key, because a store restored from a backup may reuse our revision number for another machine's takeover.
fn claimed(keys: &Keys, fence: &Fence) -> [Compare; 2] {
    [keys.owner(), keys.claim(fence.instance)].map(|key| unchanged(key, fence.owner_revision))
}

/// Returns the conditions that make a vote store write fail once another Tandem or agave node has taken the identity.
fn owned(keys: &Keys, fence: &Fence) -> Vec<Compare> {
    let mut compares = claimed(keys, fence).to_vec();
    if let Some(agave) = keys.agave() {
        compares.push(unchanged(agave.instance.clone(), fence.owner_revision));
    }
    if let Some((_, account)) = keys.account() {
        compares.push(unchanged(account, fence.owner_revision));
    }
    compares
}

/// Decodes the reply to the reads of [`get_all`].
fn view_of(shape: ReadLayout, reply: &TxnReply) -> Result<StoreView, Fault> {
    let mut reads = Reads(reply.reads.iter());
    let [owner, tower, window] = [reads.next()?, reads.next()?, reads.next()?];
    let [intent, votes, alive] = [reads.next()?, reads.next()?, reads.next()?];
    let agave = if shape.mirrored { Some(reads.agave()?) } else { None };
    let account = if shape.account.is_some() { record(reads.next()?)? } else { None };
    let before = match (shape.account, shape.before) {
        (Some(account), Some(identity)) => Some(Predecessor::read(identity, account, shape.mirrored, &mut reads)?),
        (Some(_) | None, _) => None,
    };
    reads.end()?;
    let beat = revision_of(raw(alive)?.as_ref()).max(before.as_ref().map_or(0, |before| before.beat));
    Ok(StoreView {
        owner: true_owner(record(owner)?, agave.as_ref()),
        tower: raw(tower)?,
        window: record(window)?,
        // An intent is only a hint, so an unreadable one is ignored and causes no quarantine.
        intent: record(intent).ok().flatten(),
        votes: record(votes)?,
        agave,
        account,
        before,
        beat,
        revision: reply.revision,
        store_id: reply.store_id,
    })
}

/// Double-checks that the owner record which a successful write read back names this process as the identity's owner.
fn check_owner(fence: &Fence, read: &[KeyValue]) -> Result<(), Fault> {
    let owner = record::<OwnerRecord>(read)?;
    match &owner {
        Some(owner) if is_own(fence, owner) => Ok(()),
        Some(_) | None => Err(Fault::Fenced { owner: owner.map(|owner| Box::new(owner.value)) }),
    }
}

fn is_own(fence: &Fence, owner: &Versioned<OwnerRecord>) -> bool {
    owner.mod_revision == fence.owner_revision
        && owner.value.term == fence.term
        && owner.value.instance == fence.instance
        && !owner.value.released
}

/// Checks, after the vote store refused a write, that this process still owns the identity and the vote account.
fn still_own(fence: &Fence, view: &StoreView) -> Result<(), Fault> {
    match &view.owner {
        Some(owner) if is_own(fence, owner) => match &view.agave {
            Some(agave) if !is_ours(agave, fence.owner_revision) => {
                Err(Quarantine::ForeignWrite { key: "agave instance", revision: view.revision }.into())
            }
            Some(_) | None => account_still_own(fence, view),
        },
        Some(owner) => Err(Fault::Fenced { owner: Some(Box::new(owner.value.clone())) }),
        None => Err(Fault::Fenced { owner: None }),
    }
}

/// Fails if the `AccountRecord` changed while we still own the identity. No takeover does that, so it means tampering.
fn account_still_own(fence: &Fence, view: &StoreView) -> Result<(), Fault> {
    match &view.account {
        Some(account) if account.mod_revision != fence.owner_revision => {
            Err(Quarantine::ForeignWrite { key: "vote account", revision: account.mod_revision }.into())
        }
        Some(_) | None => Ok(()),
    }
}

//! The votes of Alpenglow: read once after a claim, then written by the owner alone.
//!
//! ```text
//!   read     owner, account == my claim                       read head, windows
//!   record   owner, account == my claim, head == mine         head, the windows it touches;  delete windows that are closed
//! ```
//!
//! After a claim no earlier owner can write any more, so one read under its compares is the whole truth.

use {
    super::{
        ClaimLeaderSlot, Fault, Fence, Operation, Quarantine, Shape, Versioned, get, get_all, insist_on_own, owned,
        record, still_own, unchanged, view_of,
    },
    crate::{
        keys::Keys,
        kv::{KeyValue, Op, Revision, Txn, TxnReply},
        records::Record,
        votes::{HistoryHead, WindowVotes},
    },
    std::collections::BTreeMap,
};

/// Everything that was said and is not closed.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct HistoryView {
    /// `None`: this vote account never cast a vote from this store.
    pub head: Option<Versioned<HistoryHead>>,
    pub windows: BTreeMap<u64, WindowVotes>,
}

#[derive(Clone, Debug)]
pub struct ReadHistory {
    txn: Txn,
    shape: Shape,
    prefix: String,
}

/// The same, whoever owns the identity: an owner at work has said more a moment later.
#[derive(Clone, Debug)]
pub struct InspectHistory {
    txn: Txn,
    prefix: String,
}

impl ReadHistory {
    /// Only the owner asks: of anybody else's answer it is not known what was written a moment later.
    pub fn new(keys: &Keys, fence: &Fence) -> Self {
        let txn = Txn {
            compares: owned(keys, fence),
            then: vec![get(keys.owner()), get(keys.votes()), all_windows(keys)],
            otherwise: get_all(keys),
        };
        Self { txn, shape: Shape::of(keys), prefix: keys.vote_windows() }
    }
}

impl InspectHistory {
    /// Of the vote account that the keys are for.
    pub fn new(keys: &Keys) -> Self {
        let then = vec![get(keys.votes()), all_windows(keys)];
        Self { txn: Txn { compares: vec![], then, otherwise: vec![] }, prefix: keys.vote_windows() }
    }
}

/// One more than there may be, so that one too many is seen.
pub(super) fn all_windows(keys: &Keys) -> Op {
    Op::GetPrefix { prefix: keys.vote_windows(), limit: WINDOWS_MAX as u32 + 1 }
}

pub(super) fn votes_of(prefix: &str, head: &[KeyValue], windows: &[KeyValue]) -> Result<HistoryView, Fault> {
    if windows.len() > WINDOWS_MAX {
        return Err(Quarantine::MalformedReply("there are more windows of votes than any owner writes").into());
    }
    let head = record(head)?;
    if head.is_none() && !windows.is_empty() {
        return Err(Quarantine::MalformedReply("there are votes without their head").into());
    }
    let window = |entry: &KeyValue| {
        let number = entry.key.strip_prefix(prefix).and_then(|number| number.parse().ok());
        let number = number.ok_or(Quarantine::MalformedReply("a window of votes has a name that is no number"))?;
        Ok::<_, Fault>((number, WindowVotes::decode(&entry.value)?))
    };
    Ok(HistoryView { head, windows: windows.iter().map(window).collect::<Result<_, _>>()? })
}

impl Operation for ReadHistory {
    type Output = HistoryView;

    fn txn(&self) -> &Txn {
        &self.txn
    }

    fn writes(&self) -> bool {
        false
    }

    fn interpret(&self, reply: &TxnReply) -> Result<HistoryView, Fault> {
        if !reply.succeeded {
            return Err(Fault::Fenced { owner: view_of(self.shape, reply)?.owner.map(|owner| Box::new(owner.value)) });
        }
        let [_, head, windows] = reply.reads.as_slice() else {
            return Err(Quarantine::MalformedReply("votes are a head and windows").into());
        };
        votes_of(&self.prefix, head, windows)
    }
}

impl Operation for InspectHistory {
    type Output = HistoryView;

    fn txn(&self) -> &Txn {
        &self.txn
    }

    fn writes(&self) -> bool {
        false
    }

    fn interpret(&self, reply: &TxnReply) -> Result<HistoryView, Fault> {
        let [head, windows] = reply.reads.as_slice() else {
            return Err(Quarantine::MalformedReply("votes are a head and windows").into());
        };
        votes_of(&self.prefix, head, windows)
    }
}

/// Writes votes. Its output is the revision the next write must compare.
#[derive(Clone, Debug)]
pub struct RecordVotes {
    txn: Txn,
    shape: Shape,
    fence: Fence,
    before: Revision,
    head: HistoryHead,
}

impl RecordVotes {
    /// `before`: the head's revision, 0 for the first. `changed`: whole windows, as they are from now on. `closed`: windows that are in the store
    /// and need not be.
    pub fn new<'a>(
        keys: &Keys,
        fence: Fence,
        before: Revision,
        head: HistoryHead,
        changed: impl Iterator<Item = (u64, &'a WindowVotes)>,
        closed: impl Iterator<Item = u64>,
    ) -> Self {
        let mut compares = owned(keys, &fence);
        compares.push(unchanged(keys.votes(), before));
        let mut then = vec![get(keys.owner()), Op::Put { key: keys.votes(), value: head.encode() }];
        then.extend(changed.map(|(number, window)| Op::Put { key: keys.vote_window(number), value: window.encode() }));
        then.extend(closed.map(|number| Op::Delete { key: keys.vote_window(number) }));
        Self { txn: Txn { compares, then, otherwise: get_all(keys) }, shape: Shape::of(keys), fence, before, head }
    }

    /// Adds a leader slot claim to this transaction. Both happen or neither does, so the head's nonce resolves an
    /// unknown outcome for both.
    pub fn with_claim(mut self, claim: &ClaimLeaderSlot) -> Self {
        let Txn { compares, then, .. } = claim.txn();
        let missing: Vec<_> = compares.iter().filter(|compare| !self.txn.compares.contains(compare)).cloned().collect();
        self.txn.compares.extend(missing);
        self.txn.then.extend(then.iter().filter(|op| matches!(op, Op::Put { .. })).cloned());
        self
    }
}

impl Operation for RecordVotes {
    type Output = Revision;

    fn txn(&self) -> &Txn {
        &self.txn
    }

    fn writes(&self) -> bool {
        true
    }

    fn interpret(&self, reply: &TxnReply) -> Result<Revision, Fault> {
        if reply.succeeded {
            let [owner, ..] = reply.reads.as_slice() else {
                return Err(Quarantine::MalformedReply("a write of votes reads the owner").into());
            };
            insist_on_own(&self.fence, owner)?;
            return Ok(reply.revision);
        }
        let view = view_of(self.shape, reply)?;
        still_own(&self.fence, &view)?;
        match view.votes {
            // The nonce is of this attempt, and of no clone of this process.
            Some(found) if found.mod_revision > self.before && found.value == self.head => Ok(found.mod_revision),
            found => {
                let revision = found.map_or(reply.revision, |found| found.mod_revision);
                Err(Quarantine::ForeignWrite { key: "ballots", revision }.into())
            }
        }
    }
}

/// Looks at the head of the votes, whoever owns the identity.
#[derive(Clone, Debug)]
pub struct ReadHistoryHead(Txn);

impl ReadHistoryHead {
    /// Of the vote account that the keys are for.
    pub fn new(keys: &Keys) -> Self {
        Self(Txn { compares: vec![], then: vec![get(keys.votes())], otherwise: vec![] })
    }
}

impl Operation for ReadHistoryHead {
    type Output = Option<Versioned<HistoryHead>>;

    fn txn(&self) -> &Txn {
        &self.0
    }

    fn writes(&self) -> bool {
        false
    }

    fn interpret(&self, reply: &TxnReply) -> Result<Self::Output, Fault> {
        record(reply.reads.first().map_or(&[], Vec::as_slice))
    }
}

/// A person gives up what this store may have lost: the head, put in the place of the one that was looked at, closes those slots.
#[derive(Clone, Debug)]
pub struct CloseSlots {
    txn: Txn,
    head: HistoryHead,
}

impl CloseSlots {
    /// `owners`: who owned the vote account's identities then, each by its key. `before`: the revision of the head that was looked at.
    pub fn new(
        keys: &Keys,
        owners: impl Iterator<Item = (String, Revision)>,
        before: Revision,
        head: HistoryHead,
    ) -> Self {
        let then = vec![Op::Put { key: keys.votes(), value: head.encode() }];
        let mut compares = vec![unchanged(keys.votes(), before)];
        compares.extend(owners.map(|(key, revision)| unchanged(key, revision)));
        Self { txn: Txn { compares, then, otherwise: vec![get(keys.votes())] }, head }
    }
}

impl Operation for CloseSlots {
    /// False: somebody wrote since it was looked at.
    type Output = bool;

    fn txn(&self) -> &Txn {
        &self.txn
    }

    fn writes(&self) -> bool {
        true
    }

    fn interpret(&self, reply: &TxnReply) -> Result<bool, Fault> {
        // An earlier copy of this transaction has succeeded: the nonce is of this attempt.
        let found = || record::<HistoryHead>(reply.reads.first().map_or(&[], Vec::as_slice));
        Ok(reply.succeeded || found()?.is_some_and(|found| found.value == self.head))
    }
}

/// Agave takes certificates of up to 30,000 slots past its root (agave-bls-sigverify 4.4.0: bls_sigverifier.rs): a cluster that stood still for
/// longer does not go on by itself. All of them fit one answer of etcd.
pub const WINDOWS_MAX: usize = 7_500;

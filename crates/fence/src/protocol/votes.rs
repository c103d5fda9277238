//! Defines the vote store transactions that read and write the Alpenglow vote history. It has a summary (`head`) and
//! one key per leader window. `== my claim` means that no other process has taken the identity since we did.
//!
//! ```text
//!   read     owner, account == my claim                       read head, windows
//!   record   owner, account == my claim, head == mine         head, changed windows;  delete closed windows
//! ```
//!
//! No earlier owner of the identity can write after our takeover, so reading the history once is enough.

use {
    super::{
        ClaimLeaderSlot, Fault, Fence, Operation, Quarantine, ReadLayout, check_owner, get, get_all, owned, record,
        still_own, unchanged, view_of,
    },
    crate::{
        keys::Keys,
        kv::{KeyValue, Op, Revision, Txn, TxnReply, Versioned},
        records::Record,
        votes::{HistoryHead, WindowVotes},
    },
    std::collections::BTreeMap,
};

/// The stored Alpenglow vote history: its summary record, and the votes of each leader window.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct HistoryView {
    /// The vote history's summary record, or `None` if the vote store has no history for the vote account.
    pub head: Option<Versioned<HistoryHead>>,
    pub windows: BTreeMap<u64, WindowVotes>,
}

#[derive(Clone, Debug)]
pub struct ReadHistory {
    txn: Txn,
    shape: ReadLayout,
    prefix: String,
}

/// A read of the vote history without owning the identity. The voting machine may add votes right after it.
#[derive(Clone, Debug)]
pub struct InspectHistory {
    txn: Txn,
    prefix: String,
}

impl ReadHistory {
    /// Builds a read of the vote history that fails unless we own the identity, so no other process can add votes.
    pub fn new(keys: &Keys, fence: &Fence) -> Self {
        let txn = Txn {
            compares: owned(keys, fence),
            then: vec![get(keys.owner()), get(keys.votes()), all_windows(keys)],
            otherwise: get_all(keys),
        };
        Self { txn, shape: ReadLayout::of(keys), prefix: keys.vote_windows() }
    }
}

impl InspectHistory {
    /// Builds the read of the vote history of the vote account in `keys`.
    pub fn new(keys: &Keys) -> Self {
        let then = vec![get(keys.votes()), all_windows(keys)];
        Self { txn: Txn { compares: vec![], then, otherwise: vec![] }, prefix: keys.vote_windows() }
    }
}

/// Returns the read of the vote history's keys, one per leader window. It asks for `WINDOWS_MAX + 1`, to see an excess.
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

/// The transaction that records Alpenglow votes. It returns the history's new revision, which the next write requires.
#[derive(Clone, Debug)]
pub struct RecordVotes {
    txn: Txn,
    shape: ReadLayout,
    fence: Fence,
    before: Revision,
    head: HistoryHead,
}

impl RecordVotes {
    /// Builds the write of Alpenglow votes. `before` is the stored `HistoryHead`'s revision, or 0 if there is none.
    /// `changed` has all votes of each leader window to write, and `closed` the leader windows to delete.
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
        Self { txn: Txn { compares, then, otherwise: get_all(keys) }, shape: ReadLayout::of(keys), fence, before, head }
    }

    /// Reserves a leader slot in the same transaction as the votes. The transaction is atomic, so if its reply is lost,
    /// finding our nonce in the stored `HistoryHead` proves that the slot was reserved too.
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
            check_owner(&self.fence, owner)?;
            return Ok(reply.revision);
        }
        let view = view_of(self.shape, reply)?;
        still_own(&self.fence, &view)?;
        match view.votes {
            // An earlier attempt succeeded. The nonce rules out a clone of this process.
            Some(found) if found.mod_revision > self.before && found.value == self.head => Ok(found.mod_revision),
            found => {
                let revision = found.map_or(reply.revision, |found| found.mod_revision);
                Err(Quarantine::ForeignWrite { key: "ballots", revision }.into())
            }
        }
    }
}

/// A read of the vote history's summary record, which does not require owning the identity.
#[derive(Clone, Debug)]
pub struct ReadHistoryHead(Txn);

impl ReadHistoryHead {
    /// Builds the read of the `HistoryHead` of the vote account in `keys`.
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

/// The recovery transaction that forbids new Alpenglow votes in slots whose earlier votes the store may have lost.
#[derive(Clone, Debug)]
pub struct CloseSlots {
    txn: Txn,
    head: HistoryHead,
}

impl CloseSlots {
    /// Builds the write of `head`. It fails unless the stored head and the keys in `owners` have the given revisions.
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
    /// Whether the new `HistoryHead` was written. False if the vote history or the identity's owner changed meanwhile.
    type Output = bool;

    fn txn(&self) -> &Txn {
        &self.txn
    }

    fn writes(&self) -> bool {
        true
    }

    fn interpret(&self, reply: &TxnReply) -> Result<bool, Fault> {
        // A head with our nonce shows that an earlier attempt succeeded.
        let found = || record::<HistoryHead>(reply.reads.first().map_or(&[], Vec::as_slice));
        Ok(reply.succeeded || found()?.is_some_and(|found| found.value == self.head))
    }
}

/// The most leader windows in a stored vote history (30,000 slots), which still fit into one etcd reply. More are not
/// needed, because agave rejects certificates further past its root (agave-bls-sigverify 4.4.0: bls_sigverifier.rs).
pub const WINDOWS_MAX: usize = 7_500;

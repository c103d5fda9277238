//! Keeps a vote account's Alpenglow votes for each slot in which it may still vote.

pub mod check;

use {
    crate::{
        error::Quarantine,
        history::check::VoteViolation,
        keys::Keys,
        kv::{Op, TxnReply},
        records::Record,
        votes::{HistoryHead, WindowVotes, window_of},
    },
    check::{admissible, check_conflicts},
    std::collections::{BTreeMap, BTreeSet},
    tandem_bls::Vote,
    tandem_types::{BlockId, Pubkey, Slot},
};

/// The votes that the Alpenglow voter casts in response to one event. They are recorded together or not at all.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct VoteDecision {
    pub identity: Pubkey,
    pub vote_account: Pubkey,
    pub votes: Vec<ProposedVote>,
    /// The voter's root, up to which no slot needs a vote any more. It never decreases.
    pub root: Slot,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ProposedVote {
    pub vote: Vote,
    /// The block's parent for a Notarize vote, and `None` for other votes.
    pub parent: Option<(Slot, BlockId)>,
}

/// The Alpenglow vote history by leader window, as it is stored or about to be written.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[doc(alias = "VoteHistory")]
pub struct HistoryWindows {
    pub closed: Slot,
    /// The highest slot that was ever voted in.
    pub newest: Option<Slot>,
    pub windows: BTreeMap<u64, WindowVotes>,
}

impl HistoryWindows {
    /// Returns the read of all leader windows. It asks for one more than the limit, to see an excess.
    pub fn read(keys: &Keys) -> Op {
        Op::GetPrefix { prefix: keys.vote_windows(), limit: WINDOWS_MAX as u32 + 1 }
    }

    /// Decodes a reply that has read the head and the windows. Returns `None` if the store has no vote history.
    pub fn decode(keys: &Keys, reply: &TxnReply) -> Result<Option<Self>, Quarantine> {
        let (prefix, mut windows, malformed) = (keys.vote_windows(), BTreeMap::new(), Quarantine::MalformedReply);
        for entry in reply.below(&prefix) {
            let number = entry.key[prefix.len()..].parse();
            let number = number.map_err(|_| malformed("a window of votes has a name that is no number"))?;
            windows.insert(number, WindowVotes::decode(&entry.value)?);
        }
        match reply.record(&keys.votes())? {
            _ if windows.len() > WINDOWS_MAX => Err(malformed("there are more windows of votes than any owner writes")),
            None if !windows.is_empty() => Err(malformed("there are votes without their head")),
            head => Ok(head.map(|HistoryHead { closed, newest, .. }| Self { closed, newest, windows })),
        }
    }

    /// Forbids every vote up to `slot`, and raises the last voted slot to it.
    pub(crate) fn assume_voted(&mut self, slot: Slot) {
        (self.closed, self.newest) = (self.closed.max(slot), self.newest.max(Some(slot)));
    }

    /// Returns the votes of `slot` in the order in which they were cast.
    pub fn votes_in(&self, slot: Slot) -> &[Vote] {
        let window = self.windows.get(&window_of(slot));
        window.and_then(|window| window.0.get(&slot)).map_or(&[], Vec::as_slice)
    }

    /// Returns the votes from slot `closed` on. That slot is included because a vote for its child may depend on it.
    pub fn open(&self) -> impl Iterator<Item = Vote> {
        let slots = self.windows.values().flat_map(|window| &window.0);
        slots.filter(|(slot, _)| **slot >= self.closed).flat_map(|(_, votes)| votes.iter().copied())
    }

    /// Checks and adds votes, and returns the changed leader windows. A repeated vote is allowed and changes nothing.
    pub fn cast(&mut self, votes: &[ProposedVote]) -> Result<BTreeSet<u64>, VoteViolation> {
        let mut changed = BTreeSet::new();
        for cast in votes {
            let slot = cast.vote.slot();
            if !admissible(self, cast)? {
                continue;
            }
            let number = window_of(slot);
            self.windows.entry(number).or_default().0.entry(slot).or_default().push(cast.vote);
            changed.insert(number);
            self.newest = self.newest.max(Some(slot));
        }
        Ok(changed)
    }

    /// Adds votes that were cast elsewhere, and returns the changed windows. It checks only for contradictions, because
    /// only the original voter could check each vote's preconditions.
    pub fn add_imported(&mut self, root: Slot, votes_in: &[Vote]) -> Result<BTreeSet<u64>, VoteViolation> {
        let mut changed = BTreeSet::new();
        // The root's votes determine what is allowed in the next slot.
        for vote in votes_in.iter().filter(|vote| vote.slot() >= root.max(self.closed)) {
            let slot = vote.slot();
            if !check_conflicts(self.votes_in(slot), *vote)? {
                continue;
            }
            self.windows.entry(window_of(slot)).or_default().0.entry(slot).or_default().push(*vote);
            changed.insert(window_of(slot));
            self.newest = self.newest.max(Some(slot));
        }
        self.closed = self.closed.max(root);
        Ok(changed)
    }

    /// Forbids new votes up to `root`, and removes the votes of up to 8 older leader windows, except those in `keep`.
    /// Returns the indexes of the removed windows, which the caller must delete from the vote store.
    pub fn close(&mut self, root: Slot, keep: &BTreeSet<u64>) -> Vec<u64> {
        self.closed = self.closed.max(root);
        // The last closed slot's votes determine what is allowed in the next, and may be sent again.
        let open = window_of(self.closed);
        let below = self.windows.range(..open).map(|(number, _)| *number).filter(|number| !keep.contains(number));
        let below: Vec<u64> = below.take(CLOSED_AT_ONCE_MAX).collect();
        below.iter().for_each(|number| drop(self.windows.remove(number)));
        below
    }
}

/// The most leader windows in a stored vote history (30,000 slots), which still fit into one etcd reply. More are not
/// needed, because agave rejects certificates further past its root (agave-bls-sigverify 4.4.0: bls_sigverifier.rs).
pub const WINDOWS_MAX: usize = 7_500;
/// The most leader windows of rooted votes that one vote store write deletes, so that each write stays small.
const CLOSED_AT_ONCE_MAX: usize = 8;

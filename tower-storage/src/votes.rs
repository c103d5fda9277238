//! What a vote account has said under Alpenglow: the votes of each slot that is still open.

mod check;

pub use check::Contradicts;

use {
    check::{admissible, stands_with},
    std::collections::{BTreeMap, BTreeSet},
    tandem_bls::Vote,
    tandem_fence::votes::{WindowVotes, window_of},
    tandem_types::{BlockId, Pubkey, Slot},
};

/// What the voter wants to say, of one event: recorded together, or not at all.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct VoteDecision {
    pub identity: Pubkey,
    pub vote_account: Pubkey,
    pub votes: Vec<Cast>,
    /// Slots up to this one need no vote any more. It never goes down.
    pub root: Slot,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Cast {
    pub vote: Vote,
    /// What a notarized block is built on. Nothing for the others.
    pub parent: Option<(Slot, BlockId)>,
}

/// The record as it is, or will be when a write went through.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Book {
    pub closed: Slot,
    /// The highest slot that was ever voted in.
    pub newest: Option<Slot>,
    pub windows: BTreeMap<u64, WindowVotes>,
}

impl Book {
    /// Of this slot, in the order in which it was cast.
    pub fn said(&self, slot: Slot) -> &[Vote] {
        let window = self.windows.get(&window_of(slot));
        window.and_then(|window| window.0.get(&slot)).map_or(&[], Vec::as_slice)
    }

    /// All that was said of open slots, and of the one before them, which may decide about the next.
    pub fn open(&self) -> impl Iterator<Item = Vote> {
        let slots = self.windows.values().flat_map(|window| &window.0);
        slots.filter(|(slot, _)| **slot >= self.closed).flat_map(|(_, votes)| votes.iter().copied())
    }

    /// The windows that changed. What was said before may be said again, and changes nothing.
    pub fn cast(&mut self, votes: &[Cast]) -> Result<BTreeSet<u64>, Contradicts> {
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

    /// What was said through another store, or none: the windows that changed. There, whoever said it had the conditions of each vote before him; here
    /// only what contradicts itself, or the record, can be seen.
    pub fn take_in(&mut self, root: Slot, said: &[Vote]) -> Result<BTreeSet<u64>, Contradicts> {
        let mut changed = BTreeSet::new();
        // What was said of the root decides about the next slot.
        for vote in said.iter().filter(|vote| vote.slot() >= root.max(self.closed)) {
            let slot = vote.slot();
            if !stands_with(self.said(slot), *vote)? {
                continue;
            }
            self.windows.entry(window_of(slot)).or_default().0.entry(slot).or_default().push(*vote);
            changed.insert(window_of(slot));
            self.newest = self.newest.max(Some(slot));
        }
        self.closed = self.closed.max(root);
        Ok(changed)
    }

    /// Closes the slots up to `root`. Removes some of the windows below it, but none in `keep`, and returns their
    /// numbers so that the store deletes them too.
    pub fn close(&mut self, root: Slot, keep: &BTreeSet<u64>) -> Vec<u64> {
        self.closed = self.closed.max(root);
        // What was said of the closed slot decides about the next, and may be said again.
        let open = window_of(self.closed);
        let below = self.windows.range(..open).map(|(number, _)| *number).filter(|number| !keep.contains(number));
        let below: Vec<u64> = below.take(CLOSED_AT_ONCE_MAX).collect();
        below.iter().for_each(|number| drop(self.windows.remove(number)));
        below
    }
}

/// A write stays small, and they are soon gone all the same: two votes are cast in each slot.
const CLOSED_AT_ONCE_MAX: usize = 8;

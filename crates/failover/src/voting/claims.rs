//! Holds the claims of leader slots from the store's answer until the producer needs them, and collects the unused
//! ones to give them back.

use {
    std::collections::{BTreeMap, BTreeSet},
    tandem_tower_storage::LeaderSlotClaim,
    tandem_types::Slot,
};

#[derive(Default)]
pub(super) struct Claims {
    /// Holds the slots that are claimed ahead.
    reserved: BTreeMap<Slot, LeaderSlotClaim>,
    /// Lists the slots for which the producer waits.
    wanted: BTreeSet<Slot>,
    /// Holds unused claims until the next request takes them to the store.
    returned: Vec<LeaderSlotClaim>,
    /// The highest slot that was submitted since claims were last returned.
    submitted_max: Option<Slot>,
    /// The highest slot that was claimed since claims were last returned.
    claimed_max: Option<Slot>,
    /// The write in flight was submitted before the producer gave its claims up, so its claims are given back too.
    is_write_stale: bool,
}

impl Claims {
    /// Returns the slot's claim if it is here. Otherwise it notes that the producer waits for it.
    pub fn take(&mut self, slot: Slot) -> Option<LeaderSlotClaim> {
        let claim = self.reserved.remove(&slot);
        if claim.is_none() {
            self.wanted.insert(slot);
        }
        claim
    }

    /// Prepares a write: keeps only the slots that have not been submitted, or that the producer waits for.
    pub fn keep_unclaimed(&mut self, slots: &mut Vec<Slot>) {
        slots.retain(|slot| Some(*slot) > self.submitted_max || self.wanted.contains(slot));
        self.submitted_max = self.submitted_max.max(slots.iter().max().copied());
    }

    /// Takes the claims of a completed write.
    pub fn add(&mut self, claims: Vec<LeaderSlotClaim>) {
        if self.is_write_stale {
            return self.returned.extend(claims);
        }
        self.claimed_max = self.claimed_max.max(claims.last().map(LeaderSlotClaim::slot));
        self.reserved.extend(claims.into_iter().map(|claim| (claim.slot(), claim)));
        // The cluster has gone past these slots without our block. They stay claimed.
        while self.reserved.len() > RESERVED_MAX {
            self.reserved.pop_first();
        }
    }

    /// Returns the highest slot whose claim is here or with the producer.
    pub fn highest(&self) -> Option<Slot> {
        self.claimed_max
    }

    /// Returns the answers that the producer is owed now: a claim, or none for a slot that was `requested` in vain.
    pub fn take_answers(&mut self, requested: &[Slot]) -> Vec<(Slot, Option<LeaderSlotClaim>)> {
        // A slot that the producer has asked for during a stale write is in the queue again.
        let requested = if std::mem::take(&mut self.is_write_stale) { &[] } else { requested };
        let is_settled = |slot: &Slot| requested.contains(slot) || self.reserved.contains_key(slot);
        let settled: Vec<Slot> = self.wanted.extract_if(.., is_settled).collect();
        settled.into_iter().map(|slot| (slot, self.reserved.remove(&slot))).collect()
    }

    /// The producer has given up `claims`, and waits for no other. The reserved ones are given back with them.
    pub fn return_all(&mut self, claims: Vec<LeaderSlotClaim>, is_writing: bool) {
        self.returned.extend(claims);
        self.wanted.clear();
        self.is_write_stale = is_writing;
        self.return_reserved();
    }

    /// Gives back the slots that were claimed ahead.
    pub fn return_reserved(&mut self) {
        self.returned.extend(std::mem::take(&mut self.reserved).into_values());
        (self.submitted_max, self.claimed_max) = (None, None);
    }

    /// Removes the unused claims, which the next request takes to the store.
    pub fn take_returned(&mut self) -> Vec<LeaderSlotClaim> {
        std::mem::take(&mut self.returned)
    }
}

/// This is three times the most that is ever claimed ahead.
const RESERVED_MAX: usize = 64;

//! Keeps the outcome of each recently finalized slot for the pair's status displays.

use {
    std::{
        collections::VecDeque,
        sync::{Mutex, MutexGuard, PoisonError},
    },
    tandem_status::slots::{InclusionOutcome, SlotLine},
    tandem_types::Slot,
};

#[derive(Default)]
pub struct RecentSlots(Mutex<VecDeque<SlotLine>>);

impl RecentSlots {
    /// Appends a finalized or skipped slot. Each slot must be added once, in ascending order.
    pub fn add(&self, slot: Slot, leads: bool, has_block: bool) {
        let mut lines = self.lines();
        if lines.len() >= LENGTH {
            lines.pop_front();
        }
        lines.push_back(SlotLine { slot, owner: None, leads, has_block, vote: None });
    }

    /// Sets the outcome of our vote for `slot`, unless it is already `Counted`.
    pub fn voted(&self, slot: Slot, outcome: InclusionOutcome) {
        let mut lines = self.lines();
        if let Some(line) = lines.iter_mut().rev().find(|line| line.slot == slot)
            && line.vote != Some(InclusionOutcome::Counted)
        {
            line.vote = Some(outcome);
        }
    }

    /// Returns the recent slots, oldest first.
    pub fn newest(&self) -> Vec<SlotLine> {
        self.lines().iter().cloned().collect()
    }

    fn lines(&self) -> MutexGuard<'_, VecDeque<SlotLine>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The number of slots kept, which is about half a minute.
const LENGTH: usize = 96;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_is_short_and_knows_the_best_of_each_vote() {
        let recent_slots = RecentSlots::default();
        (1..=200).for_each(|slot| recent_slots.add(slot, slot % 4 == 0, slot % 5 != 0));
        recent_slots.voted(198, InclusionOutcome::Counted);
        recent_slots.voted(198, InclusionOutcome::Lost);
        recent_slots.voted(199, InclusionOutcome::Lost);
        recent_slots.voted(1, InclusionOutcome::Lost);
        let newest = recent_slots.newest();
        assert_eq!((newest.len(), newest[0].slot), (LENGTH, 105));
        let [.., before, last, open] = newest.as_slice() else { panic!("it is shorter") };
        assert_eq!(
            [before, last, open].map(|line| line.vote),
            [Some(InclusionOutcome::Counted), Some(InclusionOutcome::Lost), None]
        );
        assert!(open.leads && !open.has_block);
    }
}

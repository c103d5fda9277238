//! Keeps the outcome of each recently finalized slot for the pair's status displays.

use {
    std::{
        collections::VecDeque,
        sync::{Mutex, MutexGuard, PoisonError},
    },
    tandem_admin::pair::{SlotLine, VoteFate},
    tandem_types::Slot,
};

#[derive(Default)]
pub struct Strip(Mutex<VecDeque<SlotLine>>);

impl Strip {
    /// Appends a finalized or skipped slot. Each slot must be added once, in ascending order.
    pub fn add(&self, slot: Slot, leads: bool, has_block: bool) {
        let mut lines = self.lines();
        if lines.len() >= LENGTH {
            lines.pop_front();
        }
        lines.push_back(SlotLine { slot, owner: None, leads, has_block, vote: None });
    }

    /// Sets the outcome of our vote for `slot`, unless it is already `Counted`.
    pub fn voted(&self, slot: Slot, fate: VoteFate) {
        let mut lines = self.lines();
        if let Some(line) = lines.iter_mut().rev().find(|line| line.slot == slot)
            && line.vote != Some(VoteFate::Counted)
        {
            line.vote = Some(fate);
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
        let strip = Strip::default();
        (1..=200).for_each(|slot| strip.add(slot, slot % 4 == 0, slot % 5 != 0));
        strip.voted(198, VoteFate::Counted);
        strip.voted(198, VoteFate::Lost);
        strip.voted(199, VoteFate::Lost);
        strip.voted(1, VoteFate::Lost);
        let newest = strip.newest();
        assert_eq!((newest.len(), newest[0].slot), (LENGTH, 105));
        let [.., before, last, open] = newest.as_slice() else { panic!("it is shorter") };
        assert_eq!([before, last, open].map(|line| line.vote), [Some(VoteFate::Counted), Some(VoteFate::Lost), None]);
        assert!(open.leads && !open.has_block);
    }
}

//! Remembers for the dashboard whether our vote landed in each slot of the last two epochs, in one byte per slot.

use {
    std::collections::VecDeque,
    tandem_status::slots::{InclusionOutcome, SlotLine},
    tandem_types::Slot,
};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum VoteOutcome {
    /// The outcome of our vote is unknown, because this process has not observed the slot.
    Unseen,
    /// It is not yet known whether our vote landed, or the chain recorded no validator's vote for the slot.
    Undecided,
    Landed,
    Missed,
}

/// The outcome of our vote, such as landed or missed, in each of the newest [`SLOTS_MAX`] slots.
#[derive(Clone, Default)]
pub struct VoteOutcomes {
    first_slot: Slot,
    outcomes: VecDeque<VoteOutcome>,
}

impl VoteOutcomes {
    /// Records whether our votes for these finalized slots landed, overwriting earlier results. Tower BFT gives no
    /// signal for a miss, so there a vote counts as missed if it has not landed within `DECIDED_AFTER` slots.
    pub fn record(&mut self, lines: &[SlotLine], votes_by_tower: bool) {
        let newest = lines.last().map_or(0, |line| line.slot);
        for line in lines {
            let is_overdue = votes_by_tower && line.has_block && line.slot.saturating_add(DECIDED_AFTER) <= newest;
            let outcome = match line.vote {
                Some(InclusionOutcome::Counted | InclusionOutcome::Paid) => VoteOutcome::Landed,
                Some(InclusionOutcome::Lost) => VoteOutcome::Missed,
                None if is_overdue => VoteOutcome::Missed,
                None => VoteOutcome::Undecided,
            };
            self.set(line.slot, outcome);
        }
    }

    /// Returns the outcome of our vote for `slot`, which is `Unseen` if the slot is not recorded.
    pub fn at(&self, slot: Slot) -> VoteOutcome {
        let outcome = slot.checked_sub(self.first_slot).and_then(|index| self.outcomes.get(index as usize));
        outcome.copied().unwrap_or(VoteOutcome::Unseen)
    }

    /// Returns the slot after the newest one that is recorded.
    pub fn end(&self) -> Slot {
        self.first_slot + self.outcomes.len() as u64
    }

    fn set(&mut self, slot: Slot, outcome: VoteOutcome) {
        if self.outcomes.is_empty() || slot.saturating_sub(self.end()) >= SLOTS_MAX as u64 {
            *self = Self { first_slot: slot, outcomes: VecDeque::new() };
        }
        while self.end() <= slot {
            if self.outcomes.len() == SLOTS_MAX {
                self.outcomes.pop_front();
                self.first_slot += 1;
            }
            self.outcomes.push_back(VoteOutcome::Unseen);
        }
        if let Some(index) = slot.checked_sub(self.first_slot) {
            self.outcomes[index as usize] = outcome;
        }
    }
}

/// A vote's outcome no longer changes once this many later slots are finalized.
pub const DECIDED_AFTER: u64 = 32;
/// The most slots whose vote outcomes are kept: over two epochs of 432,000 slots, as in the SlotHistory sysvar.
pub const SLOTS_MAX: usize = 1 << 20;

#[cfg(test)]
pub mod tests {
    use {super::*, std::ops::Range};

    /// Returns test records for `slots`, each with a block and the vote outcome `vote`.
    pub fn lines(slots: Range<Slot>, vote: Option<InclusionOutcome>) -> Vec<SlotLine> {
        slots.map(|slot| SlotLine { slot, owner: None, leads: false, has_block: true, vote }).collect()
    }

    #[test]
    fn slots_that_were_never_reported_are_unseen() {
        let mut votes = VoteOutcomes::default();
        votes.record(&lines(10..12, None), false);
        votes.record(&lines(11..12, Some(InclusionOutcome::Paid)), false);
        votes.record(&lines(13..14, Some(InclusionOutcome::Lost)), false);
        use VoteOutcome::*;
        assert_eq!(
            Vec::from_iter((9..15).map(|slot| votes.at(slot))),
            [Unseen, Undecided, Landed, Unseen, Missed, Unseen]
        );
    }

    #[test]
    fn under_tower_bft_an_old_block_without_a_vote_is_missed() {
        let (mut votes, mut slots) = (VoteOutcomes::default(), lines(0..40, None));
        slots[1].has_block = false;
        votes.record(&slots, true);
        use VoteOutcome::*;
        assert_eq!([0, 1, 7, 8].map(|slot| votes.at(slot)), [Missed, Undecided, Missed, Undecided]);
    }

    #[test]
    fn memory_is_bounded() {
        let mut votes = VoteOutcomes::default();
        for slot in [0, 900_000, 1_800_000, 1 << 60] {
            votes.record(&lines(slot..slot + 1, Some(InclusionOutcome::Counted)), false);
            assert!(votes.outcomes.capacity() <= SLOTS_MAX);
            assert_eq!(votes.at(slot), VoteOutcome::Landed);
        }
        assert_eq!(votes.at(0), VoteOutcome::Unseen);
    }
}

//! Tracks the newest finalized slots, and whether our vote account's vote counted in each, whichever machine cast it.
//!
//! It serves only the status, the metrics and the dashboard. Failover decisions use the role crate's `vote_log.rs`.

use {
    std::{
        collections::{BTreeSet, VecDeque},
        sync::{Mutex, MutexGuard, PoisonError},
    },
    tandem_status::{
        admission::InclusionOutcomes,
        slots::{InclusionOutcome, SlotLine},
    },
    tandem_telemetry::Tally,
    tandem_types::Slot,
};

pub struct FinalizedSlots {
    /// The number of slots in which our Alpenglow vote was in a consensus certificate (label `certificate`), only in
    /// the reward certificate (`reward`), or in neither (`none`).
    pub inclusion: Tally<3>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The newest finalized or skipped slots: whether we led each, if it has a block, and if our vote counted.
    lines: VecDeque<SlotLine>,
    /// The slots for which we have seen our vote in any certificate, kept until their vote rewards are paid.
    certified: BTreeSet<Slot>,
    /// For each recently rewarded slot, the kind of certificate that had our vote: `certificate`, `reward` or `none`.
    settled: VecDeque<&'static str>,
}

impl Default for FinalizedSlots {
    fn default() -> Self {
        Self { inclusion: Tally::new([CERTIFICATE, NONE, REWARD]), state: Mutex::default() }
    }
}

impl FinalizedSlots {
    /// Appends a finalized or skipped slot. Each slot must be added once, in ascending order.
    pub fn add(&self, slot: Slot, leads: bool, has_block: bool) {
        push_bounded(&mut self.lock().lines, SlotLine { slot, owner: None, leads, has_block, vote: None }, LINES_MAX);
    }

    /// Records that a finalized block has our vote for `slot`, as a transaction or in its finalization certificate.
    pub fn counted(&self, slot: Slot) {
        self.lock().set_vote(slot, InclusionOutcome::Counted);
    }

    /// Records that a certificate for `slot` includes our vote.
    pub fn certified(&self, slot: Slot) {
        let mut state = self.lock();
        state.certified.insert(slot);
        if state.certified.len() > UNSETTLED_MAX {
            state.certified.pop_first();
        }
    }

    /// Records whether our vote for `slot` was rewarded. Call it when the block that pays that slot is finalized.
    pub fn settled(&self, slot: Slot, is_paid: bool) {
        let mut state = self.lock();
        let (outcome, label) = if is_paid { (InclusionOutcome::Paid, REWARD) } else { (InclusionOutcome::Lost, NONE) };
        let label = if state.certified.contains(&slot) { CERTIFICATE } else { label };
        state.set_vote(slot, outcome);
        state.certified = state.certified.split_off(&slot.saturating_add(1));
        push_bounded(&mut state.settled, label, SETTLED_MAX);
        self.inclusion.add(label);
    }

    /// Returns the recent slots, oldest first.
    pub fn newest(&self) -> Vec<SlotLine> {
        self.lock().lines.iter().cloned().collect()
    }

    /// Returns the outcomes of our votes in the last hundred slots whose vote rewards were paid.
    pub fn recent_inclusion(&self) -> InclusionOutcomes {
        let state = self.lock();
        let count = |label| state.settled.iter().filter(|other| **other == label).count();
        InclusionOutcomes { in_certificate: count(CERTIFICATE), in_reward: count(REWARD), lost: count(NONE) }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    /// Sets the outcome of our vote for `slot`, unless it is already `Counted`.
    fn set_vote(&mut self, slot: Slot, outcome: InclusionOutcome) {
        if let Some(line) = self.lines.iter_mut().rev().find(|line| line.slot == slot)
            && line.vote != Some(InclusionOutcome::Counted)
        {
            line.vote = Some(outcome);
        }
    }
}

fn push_bounded<T>(queue: &mut VecDeque<T>, item: T, length_max: usize) {
    if queue.len() >= length_max {
        queue.pop_front();
    }
    queue.push_back(item);
}

const CERTIFICATE: &str = "certificate";
const REWARD: &str = "reward";
const NONE: &str = "none";
/// The number of recent finalized slots kept for the status and the dashboard, which covers about half a minute.
const LINES_MAX: usize = 96;
/// The most slots kept in `State::certified` until their vote rewards are paid, which normally takes eight slots.
const UNSETTLED_MAX: usize = 1_024;
const SETTLED_MAX: usize = 100;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_is_short_and_knows_the_best_of_each_vote() {
        let slots = FinalizedSlots::default();
        (1..=200).for_each(|slot| slots.add(slot, slot % 4 == 0, slot % 5 != 0));
        slots.counted(198);
        slots.certified(199);
        [198, 199, 1].into_iter().for_each(|slot| slots.settled(slot, false));
        let newest = slots.newest();
        assert_eq!((newest.len(), newest[0].slot), (LINES_MAX, 105));
        let [.., before, last, open] = newest.as_slice() else { panic!("it is shorter") };
        assert_eq!(
            [before, last, open].map(|line| line.vote),
            [Some(InclusionOutcome::Counted), Some(InclusionOutcome::Lost), None]
        );
        assert!(open.leads && !open.has_block);
    }

    #[test]
    fn a_vote_is_in_a_certificate_or_paid_or_lost() {
        let outcomes = FinalizedSlots::default();
        (0..5_000).for_each(|slot| outcomes.certified(slot));
        outcomes.certified(5_002);
        for (slot, is_paid) in [(4_999, true), (5_000, true), (5_001, false), (5_002, false)] {
            outcomes.settled(slot, is_paid);
        }
        assert_eq!(outcomes.recent_inclusion(), InclusionOutcomes { in_certificate: 2, in_reward: 1, lost: 1 });
        (6_000..6_200).for_each(|slot| outcomes.settled(slot, false));
        assert_eq!(outcomes.recent_inclusion(), InclusionOutcomes { in_certificate: 0, in_reward: 0, lost: 100 });
        assert_eq!(outcomes.inclusion.all(), [(CERTIFICATE, 2), (NONE, 201), (REWARD, 1)]);
    }
}

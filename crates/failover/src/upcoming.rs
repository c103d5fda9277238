//! Decides how far ahead leader slots are claimed. A claim must be durable before its slot begins. But a crash loses
//! the slots that are claimed and not begun, so the distance follows the store's latency.
//!
//! A window is always claimed whole. A handover at any moment then leaves each window to exactly one machine.

use {
    std::time::Duration,
    tandem_types::{NUM_CONSECUTIVE_LEADER_SLOTS, Slot},
};

/// No slot is claimed that lies further than this after the end of the current leader window.
pub(crate) const CLAIM_AHEAD_SLOTS_MAX: u64 = 4 * NUM_CONSECUTIVE_LEADER_SLOTS;

/// A claim may wait for a read and for one write before its own write.
const STORE_CALLS_TO_CLAIM: u32 = 3;

/// The identity's next leader slots, as the producer reports them each time the chain moves on.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct UpcomingSlots {
    /// Lists the identity's slots from `current` on.
    pub slots: Vec<Slot>,
    /// The slot that begins now.
    pub current: Slot,
    /// The number of slots until the next report: a window under Alpenglow, one slot under Tower BFT.
    pub step: u64,
    pub slot_time: Duration,
}

impl UpcomingSlots {
    /// Returns the slots that cannot wait for the next report, if a store call takes up to `latency`. That is at least
    /// the windows of the current step and of the next one, so that a short stall of the store costs no block.
    pub(crate) fn due(&self, latency: Duration) -> Vec<Slot> {
        let step_time = self.slot_time.as_nanos().max(1) * u128::from(self.step);
        let steps = (latency * STORE_CALLS_TO_CLAIM).as_nanos().div_ceil(step_time).max(1);
        let ahead = u64::try_from(steps).unwrap_or(u64::MAX).saturating_mul(self.step).min(CLAIM_AHEAD_SLOTS_MAX);
        let end = (self.current + 1).next_multiple_of(self.step) + ahead;
        let end = end.next_multiple_of(NUM_CONSECUTIVE_LEADER_SLOTS);
        self.slots.iter().copied().filter(|slot| *slot < end).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whole_windows_are_claimed_further_ahead_the_slower_the_store_is() {
        let last_due = |step, latency_ms| {
            let slot_time = Duration::from_millis(200);
            let upcoming = UpcomingSlots { slots: (8..100).collect(), current: 8, step, slot_time };
            upcoming.due(Duration::from_millis(latency_ms)).pop().unwrap()
        };
        assert_eq!([0, 5, 160, 320, 600, 60_000].map(|ms| last_due(4, ms)), [15, 15, 15, 19, 23, 27]);
        assert_eq!([0, 5, 160, 320, 60_000].map(|ms| last_due(1, ms)), [11, 11, 11, 15, 27]);
    }
}

//! Decides how far ahead leader slots are claimed, that is, reserved for this machine in the vote store. The write must
//! finish before the slot begins. But if this machine crashes, no other may lead the slots that it has claimed, so it
//! claims only as far ahead as the store's latency requires.
//!
//! All slots of a leader window are claimed together, so that a handover never splits a window between two machines.

use {
    std::time::Duration,
    tandem_types::{NUM_CONSECUTIVE_LEADER_SLOTS, Slot},
};

/// The most slots past the end of the current leader window at which a leader slot is claimed in advance.
pub(crate) const CLAIM_AHEAD_SLOTS_MAX: u64 = 4 * NUM_CONSECUTIVE_LEADER_SLOTS;

/// How many vote store calls it can take to reserve a leader slot: its own write, after a queued read and write.
const STORE_CALLS_TO_CLAIM: u32 = 3;

/// The identity's upcoming leader slots, which the block producer reports so that they are reserved in the vote store.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct UpcomingSlots {
    /// The identity's leader slots from `current` on.
    pub slots: Vec<Slot>,
    /// The slot that begins now.
    pub current: Slot,
    /// The number of slots between two reports of upcoming leader slots: 4 under Alpenglow, and 1 under Tower BFT.
    pub step: u64,
    pub slot_time: Duration,
}

impl UpcomingSlots {
    /// Returns the leader slots to reserve in the vote store now, if one store call takes up to `latency`. It looks at
    /// least `step` slots ahead, rounded up to whole leader windows, so that a brief store stall costs no block.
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

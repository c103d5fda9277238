//! Chooses the moment of a planned handover when the store is far away. Nobody can lead from the owner's last block
//! until the new owner's first slot claim, which takes about eight store calls. So the standby asks the owner only when
//! the leader schedule leaves that much time.

use {
    super::{
        Machine, State,
        pursuit::{Step, Why},
    },
    crate::event::{Effect, LeaderSchedule},
    std::time::Duration,
    tandem_types::Tick,
};

/// The standby waits at most this long for a gap.
const GAP_WAIT_MAX: Duration = Duration::from_secs(10);

/// With a faster store the handover fits between two blocks of a window.
const SLOW_CALL: Duration = Duration::from_millis(40);

/// The number of store calls from the request for the identity to the new owner's first slot claim.
const HANDOVER_CALLS: u32 = 8;

/// The chain's status may not change in time, so a standby that waits also decides again this often.
const RECHECK_EVERY: Duration = Duration::from_millis(100);

impl Machine {
    /// Asks the owner to release once this node has replayed the owner's last block and the leader schedule has a gap.
    pub(super) fn catch_up_then_ask(&mut self, now: Tick, out: &mut Vec<Effect>) {
        let State::Standby(Some(pursuit)) = &mut self.state else { return };
        let Step::CatchingUp { facts, until } = &mut pursuit.step else { return };
        if now < *until && facts.builds_on > Some(self.chain.tip) {
            return;
        }
        // Waiting saves no block of an owner that does not beat, that is unhealthy, or whose cluster stands still.
        let is_leading = self.chain.owner.is_some_and(|owner| owner.finalizes);
        // The usual latency is a guess until the first write. The read that was just made bounds it.
        let latency = self.store_latency.min(Duration::from_millis(pursuit.phases.read_ms) * 3);
        let patience = GAP_WAIT_MAX.saturating_sub(now.since(pursuit.mark));
        if is_leading
            && !matches!(pursuit.why, Why::Policy(reason, _) if reason.is_automatic())
            && should_wait(self.chain.schedule, latency, patience)
        {
            *until = now + RECHECK_EVERY;
            return;
        }
        let facts = facts.clone();
        self.ask(&facts, out);
    }
}

/// Returns true if a better moment for the handover comes within `patience`. That is the first gap that is long enough,
/// or else the longest one. `latency` is the time of a store call.
fn should_wait(schedule: LeaderSchedule, latency: Duration, patience: Duration) -> bool {
    if latency < SLOW_CALL || schedule.slot_time.is_zero() {
        return false;
    }
    let slots_in = |span: Duration| span.as_nanos().div_ceil(schedule.slot_time.as_nanos());
    // The slot after the tip has already begun, so it does not count.
    let needed = slots_in(latency * HANDOVER_CALLS) + 1;
    let gap_at = |start: u32| u128::from((schedule.own_slots >> start).trailing_zeros().min(64 - start)).min(needed);
    (1..64).take_while(|start| u128::from(*start) <= slots_in(patience)).any(|start| gap_at(start) > gap_at(0))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn waits(own_slots: u64, latency_ms: u64, patience_ms: u64) -> bool {
        let schedule = LeaderSchedule { own_slots, slot_time: Duration::from_millis(200) };
        should_wait(schedule, Duration::from_millis(latency_ms), Duration::from_millis(patience_ms))
    }

    #[test]
    fn a_distant_standby_waits_until_a_near_window_has_passed() {
        assert!(waits(0b1111 << 1, 160, 10_000));
        assert!(waits(0b1111 << 7, 160, 10_000));
        assert!(waits(0b11, 160, 10_000), "the window is in progress");
        assert!(!waits(0b1111 << 8, 160, 10_000), "the handover is over before the window begins");
        assert!(waits(0b1111 << 8, 320, 10_000));
    }

    #[test]
    fn without_a_gap_that_is_long_enough_the_longest_one_is_taken() {
        assert!(waits(0x0f0f_0f0f_0f0f_0f0f, 160, 10_000));
        assert!(!waits(0xf0f0_f0f0_f0f0_f0f0, 160, 10_000));
    }

    #[test]
    fn nobody_waits_with_a_near_store_or_for_a_gap_that_does_not_come() {
        assert!(!waits(0b1111, 5, 10_000));
        assert!(!waits(u64::MAX, 160, 10_000));
        assert!(!waits(0xffff, 160, 1_000));
    }
}

//! Chooses the moment of a planned handover when the store is far away. Nobody can lead from the owner's last block
//! until the new owner's first slot claim, which takes about ten store calls. So the standby asks the owner only when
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
const SLOW_READ: Duration = Duration::from_millis(40);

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
        let patience = GAP_WAIT_MAX.saturating_sub(now.since(pursuit.mark));
        if is_leading
            && !matches!(pursuit.why, Why::Automatic(..))
            && should_wait(self.chain.schedule, Duration::from_millis(pursuit.phases.read_ms), patience)
        {
            *until = now + RECHECK_EVERY;
            return;
        }
        let facts = facts.clone();
        self.ask(&facts, out);
    }
}

/// Returns true if a handover should not begin now, because it would cost leader slots and a gap begins within
/// `patience`. `read` is how long this machine has just taken to read the store.
fn should_wait(schedule: LeaderSchedule, read: Duration, patience: Duration) -> bool {
    if read < SLOW_READ || schedule.slot_time.is_zero() {
        return false;
    }
    let slots_in = |span: Duration| span.as_nanos().div_ceil(schedule.slot_time.as_nanos());
    // The owner's calls take up to twice as long as ours. The slot after the tip has already begun.
    let needed = slots_in(read * 8 + Duration::from_millis(500)) + 1;
    let is_gap = |start: &u32| u128::from((schedule.own_slots >> start).trailing_zeros().min(64 - start)) >= needed;
    (0..64).find(is_gap).is_some_and(|start| start > 0 && u128::from(start) <= slots_in(patience))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn waits(own_slots: u64, read_ms: u64, patience_ms: u64) -> bool {
        let schedule = LeaderSchedule { own_slots, slot_time: Duration::from_millis(200) };
        should_wait(schedule, Duration::from_millis(read_ms), Duration::from_millis(patience_ms))
    }

    #[test]
    fn a_distant_standby_waits_until_a_near_window_has_passed() {
        assert!(waits(0b1111 << 1, 80, 10_000));
        assert!(waits(0b1111 << 6, 80, 10_000));
        assert!(waits(0b11, 80, 10_000), "the window is in progress");
        assert!(!waits(0b1111 << 7, 80, 10_000), "the handover is over before the window begins");
        assert!(waits(0b1111 << 7, 160, 10_000));
    }

    #[test]
    fn nobody_waits_with_a_near_store_or_for_a_gap_that_does_not_come() {
        assert!(!waits(0b1111, 5, 10_000));
        assert!(!waits(u64::MAX, 80, 10_000));
        assert!(!waits(0x0f0f_0f0f_0f0f_0f0f, 80, 10_000));
        assert!(!waits(0xffff, 80, 1_000));
    }
}

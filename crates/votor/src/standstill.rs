//! Recovers from lost datagrams. After ten seconds without a finalization, a node resends its votes and certificates
//! from the last finalized slot on, a few each second, until another slot is finalized.

use {
    std::{collections::BTreeSet, time::Duration},
    tandem_types::{MonoTime, Slot},
};

#[derive(Debug)]
pub(crate) struct Standstill {
    finalized: Slot,
    is_on: bool,
    next: MonoTime,
    /// The last slot whose votes and certificates were resent during the standstill.
    cursor: Slot,
}

impl Standstill {
    /// Starts the standstill timer, with `root` as the highest finalized slot.
    pub fn new(now: MonoTime, root: Slot) -> Self {
        Self { finalized: root, is_on: false, next: now + DELTA_STANDSTILL, cursor: root }
    }

    /// Ends any standstill and restarts the timer, if `slot` is the highest finalized slot so far.
    pub fn handle_finalized(&mut self, now: MonoTime, slot: Slot) {
        if slot > self.finalized {
            *self = Self::new(now, slot);
        }
    }

    /// Returns the highest finalized slot.
    pub fn finalized(&self) -> Slot {
        self.finalized
    }

    /// Returns the highest finalized slot during a standstill, and otherwise `None`.
    pub fn since(&self) -> Option<Slot> {
        self.is_on.then_some(self.finalized)
    }

    /// Returns when the next resend is due, unless a slot is finalized before.
    pub fn next_deadline(&self) -> MonoTime {
        self.next
    }

    /// Returns the slots whose votes and certificates to resend in a standstill: the last finalized one, then `slots`
    /// in rotation up to the rate limit. `count` gives a slot's number of messages. Call it at `next_deadline`.
    pub fn take_due(&mut self, now: MonoTime, slots: &BTreeSet<Slot>, count: impl Fn(Slot) -> usize) -> Vec<Slot> {
        let mut due = vec![self.finalized];
        let mut left = MESSAGES_A_SECOND.saturating_sub(count(self.finalized));
        let (after, before) = (slots.range(self.cursor.saturating_add(1)..), slots.range(..=self.cursor));
        for slot in after.chain(before) {
            // Take at least one slot, or one with too many messages would block all later ones.
            if count(*slot) > left && due.len() > 1 {
                break;
            }
            left = left.saturating_sub(count(*slot));
            self.cursor = *slot;
            due.push(*slot);
        }
        self.is_on = true;
        self.next = now + ROUND;
        due
    }
}

/// The time without a finalization that counts as a standstill (agave-votor 4.4.0 common.rs: DELTA_STANDSTILL).
const DELTA_STANDSTILL: Duration = Duration::from_secs(10);
const ROUND: Duration = Duration::from_secs(1);
/// The resend rate in a standstill, as in agave's voting_service.rs. Peers close a connection that sends much more.
const MESSAGES_A_SECOND: usize = 20;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_slots_get_their_turn() {
        let mut standstill = Standstill::new(MonoTime::ZERO, 3);
        assert_eq!((standstill.next_deadline(), standstill.since()), (MonoTime::from_millis(10_000), None));
        let slots: BTreeSet<Slot> = (4..=9).collect();
        let mut round =
            || standstill.take_due(MonoTime::from_millis(10_000), &slots, |slot| if slot == 3 { 2 } else { 5 });
        assert_eq!([round(), round(), round()], [[3, 4, 5, 6], [3, 7, 8, 9], [3, 4, 5, 6]]);
        assert_eq!((standstill.next_deadline(), standstill.since()), (MonoTime::from_millis(11_000), Some(3)));
        let mut round = || standstill.take_due(MonoTime::from_millis(10_000), &slots, |_| 25);
        assert_eq!([round(), round()], [[3, 7], [3, 8]], "however much there is to say of one");
        standstill.handle_finalized(MonoTime::from_millis(12_000), 3);
        assert_eq!(standstill.since(), Some(3), "that was known");
        standstill.handle_finalized(MonoTime::from_millis(12_000), 5);
        assert_eq!((standstill.next_deadline(), standstill.since()), (MonoTime::from_millis(22_000), None));
    }
}

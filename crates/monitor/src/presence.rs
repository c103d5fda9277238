//! Judges the status records that machines publish. A hung process leaves its last record behind, because etcd's client
//! goes on renewing the lease. A record's age is measured by the reader's clock, so wrong wall clocks do not matter.

use {
    std::time::Duration,
    tandem_coordination::hints::PresenceRecord,
    tandem_types::{MonoTime, Slot, UnixMillis},
};

/// The records of the latest read, by machine and time, each with this node's time and tip when it was first read.
#[derive(Debug, Default)]
pub struct PresenceAges(Vec<((String, UnixMillis), MonoTime, Slot)>);

impl PresenceAges {
    /// Removes the old records of a read, and corrects those that call a machine caught up although it is far behind
    /// `tip`. Under Tower BFT that may be a private fork, so a caller that has not caught up itself passes 0.
    pub fn correct(&mut self, read_at: MonoTime, tip: Slot, records: &mut Vec<PresenceRecord>) {
        let before = std::mem::take(&mut self.0);
        records.retain_mut(|record| {
            let key = (record.host.clone(), record.at);
            let (since, tip) =
                before.iter().find(|(known, ..)| *known == key).map_or((read_at, tip), |it| (it.1, it.2));
            self.0.push((key, since, tip));
            record.caught_up &= record.tip.saturating_add(BEHIND_SLOTS_MAX) >= tip;
            read_at.since(since) < STATUS_AGE_MAX
        });
    }
}

/// The age at which a status counts as none. A machine with a slow store writes one every 2.5 s.
pub const STATUS_AGE_MAX: Duration = Duration::from_secs(5);
/// The eight slots that a caught-up node may lag, and those that pass between its write and our read.
const BEHIND_SLOTS_MAX: Slot = 24;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_that_stops_changing_is_dropped_and_one_that_lags_is_not_caught_up() {
        let mut ages = PresenceAges::default();
        for (read_at, own_tip, written_at, caught_up) in [
            (0, 100, 9_000, Some(true)),
            (4_900, 125, 9_000, Some(true)),
            (5_000, 125, 9_000, None),
            (6_000, 125, 9_000, None),
            // The writer's clock has gone back.
            (7_000, 124, 10, Some(true)),
            (8_000, 125, 11, Some(false)),
        ] {
            let record = PresenceRecord { tip: 100, caught_up: true, at: UnixMillis(written_at), ..Default::default() };
            let mut records = vec![record];
            ages.correct(MonoTime::from_millis(read_at), own_tip, &mut records);
            assert_eq!(records.first().map(|record| record.caught_up), caught_up, "at {read_at}");
        }
    }
}

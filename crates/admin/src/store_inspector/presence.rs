//! Removes the status records of hung machines for a reader that, unlike the role driver, does not poll the store.

use {
    std::{
        sync::{Mutex, PoisonError},
        thread,
        time::{Duration, Instant},
    },
    tandem_coordination::{activity::PairActivity, hints::PresenceRecord},
    tandem_env::wall_clock,
    tandem_monitor::presence::{PresenceAges, STATUS_AGE_MAX},
    tandem_types::MonoTime,
};

/// The ages of the status records that earlier reads have returned.
pub struct PresenceFilter {
    started: Instant,
    ages: Mutex<PresenceAges>,
}

impl Default for PresenceFilter {
    fn default() -> Self {
        Self { started: Instant::now(), ages: Mutex::default() }
    }
}

impl PresenceFilter {
    /// Returns the result of `read` without stale records. A record whose time is far from ours comes from a hung
    /// machine or a wrong clock, so the read is repeated until that record has changed or has become stale.
    pub(super) fn read<E>(&self, mut read: impl FnMut() -> Result<PairActivity, E>) -> Result<PairActivity, E> {
        let (mut activity, now) = (self.correct(read()?), wall_clock());
        let is_doubtful =
            |record: &&PresenceRecord| Duration::from_millis(record.at.0.abs_diff(now.0)) >= STATUS_AGE_MAX;
        let doubtful: Vec<_> = activity.machines.iter().filter(is_doubtful).cloned().collect();
        while activity.machines.iter().any(|record| doubtful.contains(record)) {
            thread::sleep(READ_EVERY);
            activity = self.correct(read()?);
        }
        Ok(activity)
    }

    fn correct(&self, mut activity: PairActivity) -> PairActivity {
        let tip = activity.machines.iter().filter(|record| record.caught_up).map(|record| record.tip).max();
        let mut ages = self.ages.lock().unwrap_or_else(PoisonError::into_inner);
        ages.correct(MonoTime::ZERO + self.started.elapsed(), tip.unwrap_or(0), &mut activity.machines);
        activity
    }
}

const READ_EVERY: Duration = Duration::from_millis(250);

#[cfg(test)]
mod tests {
    use {super::*, tandem_types::UnixMillis};

    #[test]
    fn a_hung_machine_is_left_out_and_one_with_a_wrong_clock_is_not() {
        let record =
            |host: &str, at, tip| PresenceRecord { host: host.into(), at, tip, caught_up: true, ..Default::default() };
        let mut reads = 0;
        let activity = PresenceFilter::default().read(|| {
            reads += 1;
            let (hung, stuck) = (record("hung", UnixMillis(7), 100), record("stuck", wall_clock(), 50));
            let machines = vec![hung, stuck, record("wrong clock", UnixMillis(reads), 100)];
            Ok::<_, ()>(PairActivity { machines, ..PairActivity::default() })
        });
        let machines = activity.unwrap().machines;
        let found: Vec<_> = machines.iter().map(|record| (record.host.as_str(), record.caught_up)).collect();
        assert_eq!(found, [("stuck", false), ("wrong clock", true)]);
    }
}

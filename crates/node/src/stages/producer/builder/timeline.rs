//! Records when each worker was busy during a block.

use {
    std::{
        ops::Range,
        time::{Duration, Instant},
    },
    tandem_status::earnings::{BlockDetail, BusyAccount, PERIODS},
};

pub(super) struct Timeline {
    begun_at: Instant,
    period_us: u64,
    /// The microseconds for which each worker was busy in each time slice of the block.
    busy_us: Vec<[u64; PERIODS]>,
}

impl Timeline {
    pub(super) fn new(workers: usize, slot_time: Duration) -> Self {
        let period_us = (slot_time.as_micros() as u64 / PERIODS_PER_SLOT).max(1);
        Self { begun_at: Instant::now(), period_us, busy_us: vec![[0; PERIODS]; workers.min(WORKERS_MAX)] }
    }

    /// Records when `worker` executed a batch, and returns a bit mask of the block's time slices that this covers.
    pub(super) fn add(&mut self, worker: usize, ran: Range<Instant>) -> u64 {
        let [from, to] = [ran.start, ran.end].map(|at| at.saturating_duration_since(self.begun_at).as_micros() as u64);
        let [first, last] = [from, to].map(|at| (at / self.period_us).min(PERIODS as u64 - 1));
        for period in first..=last {
            let end = if period == last { to } else { (period + 1) * self.period_us };
            if let Some(busy_us) = self.busy_us.get_mut(worker) {
                busy_us[period as usize] += end - from.max(period * self.period_us);
            }
        }
        (2 << last) - (1 << first)
    }

    /// Returns a block report with only the workers' utilization up to now and the busiest `accounts` filled in.
    pub(super) fn describe(&self, accounts: Vec<BusyAccount>) -> BlockDetail {
        let (duration_us, period_us) = (self.begun_at.elapsed().as_micros() as u64, self.period_us);
        let periods = duration_us.div_ceil(period_us) as usize;
        let percent = |busy_us: &u64| (100 * busy_us).div_ceil(period_us).min(100) as u8;
        let workers = self.busy_us.iter().map(|busy_us| busy_us.iter().take(periods).map(percent).collect()).collect();
        BlockDetail { duration_us, period_us, workers, accounts, ..BlockDetail::default() }
    }
}

const PERIODS_PER_SLOT: u64 = 40;
/// The most workers in a block's timeline, so that its report fits into one message to the failover partner.
const WORKERS_MAX: usize = 32;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_counts_in_the_periods_that_it_ran_in_and_the_last_one_has_all_the_rest() {
        let mut timeline = Timeline::new(2, Duration::from_millis(200));
        let begun_at = timeline.begun_at;
        let at = |ms| begun_at + Duration::from_millis(ms);
        assert_eq!([timeline.add(1, at(4)..at(12)), timeline.add(0, at(900)..at(903))], [0b111, 1 << 49]);
        assert_eq!((&timeline.busy_us[1][..4], timeline.busy_us[0][49]), (&[1_000, 5_000, 2_000, 0][..], 3_000));
    }
}

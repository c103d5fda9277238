//! Forecasts when a disk will be full.
//!
//! Usage rises and falls as snapshots are replaced and the accounts are compacted, and it is the peaks that fill a
//! disk. So the forecast compares the peak of the older half of the samples with the peak of the newer half.

use {
    std::{collections::VecDeque, time::Duration},
    tandem_env::machine::DiskSpace,
    tandem_status::disks::DiskUsage,
};

/// The time for which a disk's usage must be sampled before there is a forecast of when it fills.
pub const FORECAST_AFTER: Duration = Duration::from_secs(3_600);
/// How long disk usage samples are kept. The forecast compares two halves, which must each include a full snapshot.
const WINDOW: Duration = Duration::from_secs(2 * 86_400);
/// The longest forecast until a disk is full. Beyond these ten years, its usage counts as not growing.
const FORECAST_SECONDS_MAX: u64 = 3_650 * 86_400;

/// The usage samples of one disk from the last two days.
#[derive(Default, Debug)]
pub struct Trend {
    /// The disk usage samples, as (time, bytes in use).
    samples: VecDeque<(Duration, u64)>,
}

impl Trend {
    /// Adds a sample and returns the usage with its forecast. `now` is the time on a monotonic clock.
    pub fn record(&mut self, now: Duration, name: &str, location: String, space: DiskSpace) -> DiskUsage {
        let DiskSpace { size_bytes, free_bytes } = space;
        self.samples.push_back((now, size_bytes.saturating_sub(free_bytes)));
        self.samples.retain(|(at, _)| now.saturating_sub(*at) <= WINDOW);
        let watched = self.samples.front().map_or(Duration::ZERO, |(at, _)| now.saturating_sub(*at));
        let full_in_seconds =
            if watched >= FORECAST_AFTER { self.forecast(now, watched / 2, size_bytes) } else { None };
        DiskUsage {
            name: name.to_owned(),
            location,
            size_bytes,
            free_bytes,
            watched_seconds: watched.as_secs(),
            full_in_seconds,
            written_bytes_per_day: None,
        }
    }

    fn forecast(&self, now: Duration, half: Duration, size_bytes: u64) -> Option<u64> {
        let peak = |is_newer: bool| {
            let samples = self.samples.iter().filter(|(at, _)| (now.saturating_sub(*at) < half) == is_newer);
            samples.map(|(_, used)| *used).max()
        };
        let (older, newer) = (peak(false)?, peak(true)?);
        let room = u128::from(size_bytes.saturating_sub(newer));
        let seconds = (room * u128::from(half.as_secs())).checked_div(u128::from(newer.saturating_sub(older)))?;
        u64::try_from(seconds).ok().filter(|seconds| *seconds <= FORECAST_SECONDS_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: u64 = 3_600;

    /// Returns the disk-full forecast after `hours` of one sample per minute. `used` maps seconds to bytes in use.
    fn watch(size_bytes: u64, hours: u64, used: impl Fn(u64) -> u64) -> DiskUsage {
        let mut trend = Trend::default();
        let mut sample = |second| {
            let space = DiskSpace { size_bytes, free_bytes: size_bytes - used(second) };
            trend.record(Duration::from_secs(second), "etcd", String::new(), space)
        };
        let mut usage = sample(0);
        for second in (60..=hours * HOUR).step_by(60) {
            usage = sample(second);
        }
        usage
    }

    #[test]
    fn an_etcd_without_compaction_gets_its_date_after_an_hour() {
        assert_eq!(watch(2 << 30, 0, |second| second * 6_000).full_in_seconds, None);
        let usage = watch(2 << 30, 1, |second| second * 6_000);
        assert_eq!(usage.full_in_seconds, Some((2 << 30) / 6_000 - HOUR));
        assert_eq!(usage.warning(), Some("it will be full within a week"));
    }

    #[test]
    fn usage_that_levels_off_or_shrinks_or_repeats_gets_no_date() {
        assert_eq!(watch(2 << 30, 1, |second| second.min(600) * 6_000).full_in_seconds, None);
        assert_eq!(watch(2 << 30, 5, |second| (1 << 30) - second).full_in_seconds, None);
        let snapshots = watch(2 << 40, 60, |second| (1 << 40) + second % (11 * HOUR) * 3_000_000);
        assert_eq!(
            (snapshots.full_in_seconds, snapshots.warning(), snapshots.watched_seconds),
            (None, None, 48 * HOUR)
        );
    }
}

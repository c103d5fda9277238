//! Measures the latency from freezing a bank to sending its vote, and how much of it the write to the vote store takes.

use {
    serde::{Deserialize, Serialize},
    std::{
        sync::atomic::{
            AtomicU64, AtomicUsize,
            Ordering::{Acquire, Relaxed, Release},
        },
        time::Duration,
    },
};

/// The number of latency samples that are kept, which is about half an hour of votes.
const SAMPLES_MAX: usize = 4_096;

/// A ring buffer of vote latency samples. It has one writer, which never waits for readers.
pub struct VotePath {
    /// One word per vote: microseconds spent writing to the vote store (low 32 bits) and on all else (high 32 bits).
    samples: Box<[AtomicU64]>,
    added: AtomicUsize,
}

/// The percentiles of recent vote latency, in microseconds.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct VotePathReport {
    pub votes: usize,
    /// The median time from bank freeze to sending the vote, excluding the write to the vote store.
    pub own_p50_us: u64,
    pub own_p99_us: u64,
    pub record_p50_us: u64,
    pub record_p99_us: u64,
}

impl Default for VotePath {
    fn default() -> Self {
        Self { samples: (0..SAMPLES_MAX).map(|_| AtomicU64::new(0)).collect(), added: AtomicUsize::new(0) }
    }
}

impl VotePath {
    /// Records a vote that took `total` from bank freeze to sending, of which the vote store took `record`.
    pub fn add(&self, total: Duration, record: Duration) {
        let micros = |span: Duration| u64::from(u32::try_from(span.as_micros()).unwrap_or(u32::MAX));
        let sample = micros(total.saturating_sub(record)) << 32 | micros(record);
        let added = self.added.load(Relaxed);
        self.samples[added % SAMPLES_MAX].store(sample, Relaxed);
        self.added.store(added + 1, Release);
    }

    /// Returns the median and 99th percentile of the kept samples.
    pub fn report(&self) -> VotePathReport {
        let votes = self.added.load(Acquire).min(SAMPLES_MAX);
        let samples: Vec<u64> = self.samples[..votes].iter().map(|sample| sample.load(Relaxed)).collect();
        let ranks = |of: fn(&u64) -> u64| {
            let mut values: Vec<u64> = samples.iter().map(of).collect();
            values.sort_unstable();
            let at = |percent: usize| values.get((values.len() * percent).div_ceil(100).saturating_sub(1)).copied();
            (at(50).unwrap_or_default(), at(99).unwrap_or_default())
        };
        let (own_p50_us, own_p99_us) = ranks(|sample| sample >> 32);
        let (record_p50_us, record_p99_us) = ranks(|sample| sample & u64::from(u32::MAX));
        VotePathReport { votes, own_p50_us, own_p99_us, record_p50_us, record_p99_us }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stores_share_is_told_apart() {
        let path = VotePath::default();
        assert_eq!(path.report().votes, 0);
        for ms in 1..=100 {
            path.add(Duration::from_millis(ms + 2), Duration::from_millis(ms));
        }
        let report = path.report();
        assert_eq!(report.votes, 100);
        assert_eq!((report.own_p50_us, report.own_p99_us), (2_000, 2_000));
        assert_eq!((report.record_p50_us, report.record_p99_us), (50_000, 99_000));
    }

    #[test]
    fn the_newest_take_the_place_of_the_oldest() {
        let path = VotePath::default();
        for _ in 0..SAMPLES_MAX {
            path.add(Duration::from_secs(9), Duration::ZERO);
        }
        for _ in 0..SAMPLES_MAX {
            path.add(Duration::from_secs(9_000), Duration::from_secs(1));
        }
        let report = path.report();
        assert_eq!((report.votes, report.record_p50_us), (SAMPLES_MAX, 1_000_000));
        assert_eq!(report.own_p50_us, u64::from(u32::MAX), "more than an hour is shown as the most there can be");
    }
}

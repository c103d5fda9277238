//! Reads the accounts of a block ahead, on many threads, while its transactions run.
//!
//! A chain of transactions would otherwise wait for one disk read after the other. Reading ahead costs processor time,
//! so it happens only while reads really wait for the disk.

use {
    crate::Accounts,
    rayon::{ThreadPool, ThreadPoolBuilder},
    std::{
        sync::{
            LazyLock,
            atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed},
        },
        time::Duration,
    },
    tandem_types::Pubkey,
};

impl Accounts {
    /// Calls `work`, and meanwhile brings these accounts into the read cache, in their order.
    pub fn prefetch_during<T>(&self, keys: &[Pubkey], work: impl FnOnce() -> T) -> T {
        let (threads, next) = (READS_AT_ONCE.min(keys.len() / KEYS_A_READER_MIN), AtomicUsize::new(0));
        let Some(readers) = (threads > 0).then(|| READERS.as_ref()).flatten() else { return work() };
        let read = || {
            while let Some(key) = keys.get(next.fetch_add(1, Relaxed)) {
                self.rooted().load(key);
            }
        };
        readers.in_place_scope(|scope| {
            (0..threads).for_each(|_| scope.spawn(|_| read()));
            let output = work();
            next.store(keys.len(), Relaxed);
            output
        })
    }
}

/// Keeps a moving average of the time that a read from the log takes.
#[derive(Default)]
pub(crate) struct ReadTime {
    nanos: AtomicU64,
}

impl ReadTime {
    /// Adds one read. A long one counts less, because its thread may only have been descheduled.
    pub fn add(&self, took: Duration) {
        let (average, took) = (self.nanos.load(Relaxed), took.min(8 * SLOW).as_nanos() as u64);
        self.nanos.store(average - average / SMOOTHING + took / SMOOTHING, Relaxed);
    }

    /// Returns true if many recent reads have missed the page cache.
    pub fn is_slow(&self) -> bool {
        Duration::from_nanos(self.nanos.load(Relaxed)) > SLOW
    }
}

/// These threads mostly sleep, so their number does not depend on the cores. Without them, replay reads by itself.
static READERS: LazyLock<Option<ThreadPool>> = LazyLock::new(|| {
    ThreadPoolBuilder::new().num_threads(READS_AT_ONCE).thread_name(|number| format!("prefetch-{number}")).build().ok()
});

const READS_AT_ONCE: usize = 32;
const KEYS_A_READER_MIN: usize = 4;
/// The page cache answers in a few microseconds, and an NVMe disk in about a hundred.
const SLOW: Duration = Duration::from_micros(25);
const SMOOTHING: u64 = 32;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_are_slow_when_half_of_them_wait_for_the_disk_and_not_after_one_pause() {
        let time = ReadTime::default();
        let is_slow_after = |micros: &[u64], count| {
            micros.iter().cycle().take(count).for_each(|micros| time.add(Duration::from_micros(*micros)));
            time.is_slow()
        };
        assert!(!is_slow_after(&[3], 100) && !is_slow_after(&[1_000_000], 1));
        assert!(is_slow_after(&[3, 100], 40));
        assert!(!is_slow_after(&[3], 100));
    }
}

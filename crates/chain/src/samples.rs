//! Counts slots and transactions per minute, for `getRecentPerformanceSamples`.

use {
    crate::record::BlockRecord,
    std::str::FromStr,
    tandem_types::{Slot, UnixTimestamp},
};

/// The slot and transaction counts of about one minute.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Sample {
    /// The last slot that the performance sample covers.
    pub slot: Slot,
    pub slots: u64,
    pub transactions: u64,
    pub non_votes: u64,
    pub seconds: u16,
}

impl Sample {
    /// Formats the performance sample as one line of the `samples` file in the transaction history's folder.
    pub(crate) fn line(&self) -> String {
        let Self { slot, slots, transactions, non_votes, seconds } = self;
        format!("{slot} {slots} {transactions} {non_votes} {seconds}\n")
    }

    pub(crate) fn of_line(line: &str) -> Option<Self> {
        fn next<T: FromStr>(words: &mut std::str::SplitWhitespace<'_>) -> Option<T> {
            words.next()?.parse().ok()
        }
        let words = &mut line.split_whitespace();
        Some(Self {
            slot: next(words)?,
            slots: next(words)?,
            transactions: next(words)?,
            non_votes: next(words)?,
            seconds: next(words)?,
        })
    }
}

#[derive(Default)]
#[doc(alias = "SamplePerformanceService")]
pub struct Sampler {
    /// The finished performance samples, oldest first.
    done: Vec<Sample>,
    current: Option<OpenSample>,
}

/// The performance sample that is still being counted. It began at the block time `start`.
struct OpenSample {
    start: UnixTimestamp,
    /// The slot of the last block that was counted.
    slot: Slot,
    transaction_count: Option<u64>,
    sample: Sample,
}

impl Sampler {
    /// Creates a performance sampler that starts with the samples `done`, which were saved before a restart.
    pub fn after(done: Vec<Sample>) -> Self {
        Self { done, current: None }
    }

    /// Returns the finished performance samples, oldest first.
    pub fn samples(&self) -> &[Sample] {
        &self.done
    }

    /// Counts a rooted block, and ends the performance sample after a minute. The first block only starts a sample.
    pub fn count(&mut self, slot: Slot, time: UnixTimestamp, block: Option<&BlockRecord>) {
        let transaction_count = block.map(|block| block.transaction_count);
        let Some(OpenSample { start, slot: before, transaction_count: counted, sample }) = &mut self.current else {
            self.current = Some(OpenSample { start: time, slot, transaction_count, sample: Sample::default() });
            return;
        };
        sample.slot = slot;
        sample.slots += slot.saturating_sub(*before);
        if let Some(block) = block {
            sample.transactions += counted.map_or(0, |counted| block.transaction_count.saturating_sub(counted));
            sample.non_votes += block.transactions.iter().filter(|record| !record.info.is_simple_vote).count() as u64;
            *counted = transaction_count;
        }
        *before = slot;
        let seconds = time.saturating_sub(*start);
        if seconds >= SAMPLE_SECONDS {
            *start = time;
            sample.seconds = u16::try_from(seconds).unwrap_or(u16::MAX);
            self.done.push(std::mem::take(sample));
            if self.done.len() > SAMPLES_MAX {
                self.done.remove(0);
            }
        }
    }
}

/// The seconds that one performance sample covers (solana-core-4.4.0 sample_performance_service.rs: SAMPLE_INTERVAL).
const SAMPLE_SECONDS: i64 = 60;
/// The most performance samples that are kept (solana-rpc-4.4.0 rpc.rs: PERFORMANCE_SAMPLES_LIMIT).
pub const SAMPLES_MAX: usize = 720;

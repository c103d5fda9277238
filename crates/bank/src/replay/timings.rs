//! The timings of the phases of a block's replay.

use std::{
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::Duration,
};

/// The duration of each phase of one block's replay. Parallel phases are summed over all worker threads.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReplayTimings {
    /// The time spent sanitizing transactions and resolving their lookup tables.
    pub prepare: Duration,
    pub signatures: Duration,
    /// The time spent loading, executing and committing transactions.
    pub execute: Duration,
    /// The execution time of the longest chain of transactions that had to wait for each other.
    pub critical_path: Duration,
    /// The time spent loading and compiling programs. What is compiled during execution also counts in `execute`.
    pub compile: Duration,
    /// The time spent hashing accounts while the block was still arriving.
    pub hash: Duration,
    /// The wall time in which replay workers ran in the background, without the replay thread waiting for them.
    pub unattended: Duration,
    /// The time spent crediting the votes in the Alpenglow block footer.
    pub footer: Duration,
    pub freeze: Duration,
    /// The bytes of account data that the block's transactions wrote, including repeated writes of an account.
    pub copied_bytes: u64,
}

/// The counters that a bank's transaction batches update for the replay metrics.
#[derive(Default)]
pub(crate) struct BankWork {
    pub copied_bytes: AtomicU64,
    pub compile_micros: AtomicU64,
}

impl ReplayTimings {
    /// Returns each replay phase's duration, with the name that logs and metrics use for it.
    pub fn named(&self) -> [(&'static str, Duration); 8] {
        [
            ("prepare", self.prepare),
            ("signatures", self.signatures),
            ("execute", self.execute),
            ("critical_path", self.critical_path),
            ("compile", self.compile),
            ("hash", self.hash),
            ("footer", self.footer),
            ("freeze", self.freeze),
        ]
    }

    pub(super) fn with_work(self, work: &BankWork) -> Self {
        let compile = self.compile + Duration::from_micros(work.compile_micros.load(Relaxed));
        Self { compile, copied_bytes: work.copied_bytes.load(Relaxed), ..self }
    }
}

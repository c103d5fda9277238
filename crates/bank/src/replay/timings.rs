//! Says where the time of a block's replay has gone.

use std::{
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::Duration,
};

/// Holds the times of one block. A time of the workers is the sum over all of them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReplayTimings {
    /// Sanitizing the transactions and resolving their lookup tables.
    pub prepare: Duration,
    pub signatures: Duration,
    /// Loading, executing and committing the transactions.
    pub execute: Duration,
    /// The longest chain of transactions that had to wait for each other.
    pub critical_path: Duration,
    /// Finding and compiling programs, ahead of their transactions or as a part of `execute`.
    pub compile: Duration,
    /// Hashing accounts while the block was still arriving.
    pub hash: Duration,
    /// The elapsed time in which workers ran and the caller did not wait for them.
    pub unattended: Duration,
    /// Crediting the footer's votes.
    pub footer: Duration,
    pub freeze: Duration,
    /// The account data that the transactions have written, each write counted.
    pub copied_bytes: u64,
}

/// Counts work that the batches of one bank do.
#[derive(Default)]
pub(crate) struct BankWork {
    pub copied_bytes: AtomicU64,
    pub compile_micros: AtomicU64,
}

impl ReplayTimings {
    /// Returns the times with the names that the log and the metrics use.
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

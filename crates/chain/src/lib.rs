//! Gives readers such as RPC the bank of each commitment level, slot events, and the transaction history. Published
//! values are immutable, and a single writer replaces them.
//!
//! Read `view.rs` first. `history.rs` keeps the newest blocks in memory, and `disk.rs` stores the finalized ones.

#![forbid(unsafe_code)]
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod disk;
mod history;
mod prioritization_fee_cache;
mod record;
mod samples;
#[cfg(test)]
mod testing;
mod view;

pub use {
    disk::{DiskError, DiskHistory, DiskWriter},
    history::History,
    prioritization_fee_cache::PrioritizationFeeCache,
    record::{BlockRecord, LocatedTransaction, TransactionRecord, clock},
    samples::SAMPLES_MAX,
    view::{ChainEvent, ChainView, ObservedVote, ReceivedSignatures},
};

//! The PoH entry type, and helpers that create and count ticks.

use {
    crate::{chain::next_hash, codec::VecLen},
    tandem_types::{Hash, VersionedTransaction},
    wincode::{SchemaRead, SchemaWrite, containers},
};

/// A PoH entry. An entry without transactions is a tick.
// The schema (field order, length encoding and its allocation bound) is agave's, so that both accept the same bytes:
// entry/src/entry.rs:Entry (v4.4.0).
#[derive(Clone, Debug, Default, PartialEq, Eq, SchemaRead, SchemaWrite)]
pub struct Entry {
    /// The number of PoH hashes since the previous entry, including this entry's own.
    pub num_hashes: u64,
    pub hash: Hash,
    #[wincode(with = "containers::Vec<VersionedTransaction, VecLen>")]
    pub transactions: Vec<VersionedTransaction>,
}

impl Entry {
    /// Creates the entry that comes `num_hashes` PoH hashes after `previous`, or at least one if it has transactions.
    pub fn after(previous: &Hash, num_hashes: u64, transactions: Vec<VersionedTransaction>) -> Self {
        let num_hashes = if transactions.is_empty() { num_hashes } else { num_hashes.max(1) };
        Self { num_hashes, hash: next_hash(previous, num_hashes, &transactions), transactions }
    }

    /// Returns whether the entry has no transactions.
    pub fn is_tick(&self) -> bool {
        self.transactions.is_empty()
    }
}

/// Creates a chain of `count` ticks from the hash `start`. If `hashes_per_tick` is 0, every tick's hash is `start`.
pub fn create_ticks(count: u64, hashes_per_tick: u64, start: Hash) -> Vec<Entry> {
    let mut ticks = Vec::new();
    let mut previous = start;
    for _ in 0..count {
        let tick = Entry::after(&previous, hashes_per_tick, Vec::new());
        previous = tick.hash;
        ticks.push(tick);
    }
    ticks
}

/// Returns how many of the entries are ticks.
pub fn tick_count(entries: &[Entry]) -> u64 {
    entries.iter().filter(|entry| entry.is_tick()).count() as u64
}

/// Returns the total number of transactions in the entries.
pub fn transaction_count(entries: &[Entry]) -> u64 {
    entries.iter().map(|entry| entry.transactions.len() as u64).sum()
}

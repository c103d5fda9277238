//! What is published about the chain: the view by commitment, what happened to it, the history of blocks and transactions.
//! Owns: immutable values that one writer replaces and everybody reads; the history on disk.   Never knows: who reads them, or how they travel.
//! In: frozen banks and their transactions.  Out: `ChainView`, `ChainEvent`, `History`.
//! Read first: `view.rs`, then `history.rs` (the newest blocks, in memory), `disk.rs` (the others).

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod disk;
mod history;
mod prices;
mod record;
mod samples;
#[cfg(test)]
mod testing;
mod view;

pub use {
    disk::{Disk, DiskError, DiskWriter},
    history::History,
    prices::Prices,
    record::{BlockRecord, Found, TransactionRecord, clock},
    samples::SAMPLES_MAX,
    view::{Arrived, ChainEvent, ChainView, VoteSeen},
};

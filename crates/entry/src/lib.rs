//! Entries and block markers, the PoH hash chain, the tick rules, and the checks of a transaction before execution.
//!
//! This crate must reject exactly the blocks that agave v4.4.0 rejects: see entry/src/{entry,poh,block_component}.rs
//! and ledger/src/blockstore_processor.rs:verify_ticks. Read `entry.rs` first, then `poh.rs` and `ticks.rs`.
#![forbid(unsafe_code)]
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod block_component;
mod chain;
mod codec;
mod dependencies;
mod entry;
mod pending_entry;
mod poh;
#[cfg(test)]
mod testing;
mod ticks;
mod transactions;

pub use {
    block_component::{
        Aggregate, BlockComponent, BlockComponentError, BlockComponentReader, FinalCertificate, Footer, Header,
        RewardCertificate, UpdateParent,
    },
    chain::{hash_transactions, next_hash, verify_chain},
    codec::{DecodeError, ENTRY_BYTES_MIN, EncodeError, decode_entries, encode_entries},
    dependencies::DependencyGraph,
    entry::{Entry, create_ticks, tick_count, transaction_count},
    pending_entry::{PendingEntry, component_of},
    poh::{Poh, PohEntry},
    ticks::{TickError, TickVerifier},
    transactions::{
        SignedMessage, VERIFY_BATCH_SIZE, are_signed, check_transaction, checked_size, checked_size_within,
        verify_signatures, verify_transactions,
    },
};

//! Entries: what a block's data is made of, and the hash chain (PoH) that orders it.
//! Owns: bytes <-> entries, the hash chain, tick rules, strict signature checks.   Never knows: shreds, banks, clocks, keys.
//! In: bytes and entries.  Out: entries, hashes, or a reason to call the block dead.
//! Read first: `entry.rs`, then `poh.rs`; the tick rules are in `ticks.rs`; `marked.rs` has the blocks of Alpenglow.
//! Must match: agave entry/src/{entry,poh,block_component}.rs and ledger/src/blockstore_processor.rs:verify_ticks (v4.4.0).
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod chain;
mod codec;
mod dependencies;
mod entry;
mod marked;
mod poh;
#[cfg(test)]
mod testing;
mod ticks;
mod transactions;
mod written;

pub use {
    chain::{hash_transactions, next_hash, verify_chain},
    codec::{DecodeError, ENTRY_BYTES_MIN, EncodeError, decode_entries, encode_entries},
    dependencies::DependencyGraph,
    entry::{Entry, create_ticks, tick_count, transaction_count},
    marked::{Aggregate, Finalized, Footer, Header, MarkedError, MarkedPart, MarkedReader, SlotVotes, UpdateParent},
    poh::{Poh, PohEntry},
    ticks::{TickError, TickVerifier},
    transactions::{
        Signed, TOGETHER, are_signed, check_transaction, checked_size, checked_size_within, verify_signatures,
        verify_together,
    },
    written::{Unplaced, component_of},
};

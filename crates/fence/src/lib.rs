//! The store protocol: what is written about an identity, under which compare, so that of two machines one at most may speak for it.
//! Owns: keys and records of the store, terms, claims, the fence that every write compares.   Never knows: slots' contents, etcd's wire.
//! In: `TxnReply`.  Out: `Txn`.  Invariant: every deciding write changes a revision it compares, so it happens once at most.
//! Read first: `records.rs`, `protocol.rs`, then `protocol/claim.rs`; all orders of events: `tower-storage/src/store/model.rs`.
//! Must match: docs/failover.md, sections 2-4.

#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod agave_keys;
pub mod hints;
pub mod keys;
pub mod kv;
pub mod memory;
pub mod protocol;
pub mod records;
pub mod votes;

pub use keys::Keys;

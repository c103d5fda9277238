//! Defines the vote store's keys, records and transactions, which let at most one machine sign for an identity. It does
//! no I/O. A write that permits signing is conditional on the revision of a key that it changes, so it is applied at
//! most once, even if it is resent.
//!
//! Read `records.rs` first, then `protocol.rs` and `protocol/claim.rs`. The rules are in docs/failover.md, and
//! `tower-storage/src/store/tests/model.rs` model-checks them under every order of events.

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

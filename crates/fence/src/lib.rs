//! The safety kernel lets at most one process sign for an identity, and only what it has checked and durably recorded.
//! It keeps the invariants I1 to I5 of docs/failover.md, imports no policy, and does I/O only through [`kv::Kv`].
//!
//! An auditor reads the files in this order:
//!
//! 1. `kv.rs`, `keys.rs`, `records.rs`, `records/chain.rs` and `votes.rs` define the store and what is stored.
//! 2. `error.rs`, `client.rs` and `client/retry_budget.rs` send a transaction until its outcome is known (I5).
//! 3. `view.rs`, `claim.rs` and `agave_keys.rs` begin a term (I3).
//! 4. `fence.rs` and `owned_term.rs` have the one fenced write, and the release (I3, I5).
//! 5. `proofs.rs`, `owned_term/votes.rs` and `owned_term/tower.rs` turn a write into the right to sign (I4).
//! 6. `owned_term/leader_slots.rs` decides which leader slots are free (I2).
//! 7. `history.rs` and `history/check.rs` check Alpenglow votes, and `tower.rs` and `tower/` check Tower votes (I1).
//!
//! `tower-storage/src/store/tests/model.rs` model-checks this code. That crate also chooses the chain whose history
//! applies, detects rollbacks (I6), and has the recovery commands, which alone change votes without owning a term.

#![forbid(unsafe_code)]
#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod agave_keys;
pub mod claim;
pub mod client;
pub mod error;
pub mod fence;
pub mod history;
pub mod keys;
pub mod kv;
pub mod owned_term;
pub mod proofs;
pub mod records;
pub mod tower;
pub mod view;
pub mod votes;

pub use keys::Keys;

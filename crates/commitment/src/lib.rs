//! Computes commitment: the tip and the confirmed and finalized blocks, from frozen blocks and the cluster's votes or
//! certificates. It does no I/O, and each root descends from the previous one.
//!
//! Read `commitment_tracker.rs` first for Alpenglow, or `fork_choice.rs` for Tower BFT, whose tests are in
//! `vote/src/tests/cases.rs`. The results must match agave v4.4.0: core/src/consensus/heaviest_subtree_fork_choice.rs,
//! commitment_service.rs and votor/src/root_utils.rs.

#![forbid(unsafe_code)]

pub mod commitment_tracker;
pub mod fork_choice;

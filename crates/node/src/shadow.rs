//! Compares the results of replay with what the cluster finalized, for `validator shadow`.
//!
//! The replay stage reports each block to a [`Probe`], which does nothing in a normal validator. A [`Checker`] on
//! another thread reads the cluster's results from the blockstore (`certificates.rs` under Alpenglow, `votes.rs` under
//! Tower BFT) and compares the two (`compare.rs`).

mod certificates;
mod checker;
mod compare;
mod probe;
mod votes;

pub use {
    checker::{BlockComponent, Checker, Difference, Stats},
    compare::{ClusterBlock, Evidence, LocalBlock},
    probe::{BankDetails, Probe},
};

//! Computes the Turbine tree, which says to whom each node sends a shred. It does no I/O. Equal stakes, contacts and
//! shred seeds give the same tree on every node. Read `cluster.rs` first, then `tree.rs` and `shuffle.rs`.
//!
//! It must match agave 4.4.0's turbine/src/cluster_nodes.rs, gossip/src/weighted_shuffle.rs and random/src/range.rs.
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod cluster;
mod rng;
mod shuffle;
mod tree;

pub use {
    cluster::{AddressRule, ClusterNodes, FANOUT, Loopback, Node, Scratch},
    rng::Cipher,
};

//! Encodes and decodes the messages of gossip, repair and ip echo, vote transactions, and agave's tower file. This
//! crate does no I/O, and its only policy is the ping cache that gossip and repair share. Malformed input gives a
//! `Reject` and never a panic, and allocations are bounded by the input's size. Read `codec.rs` first, then `crds.rs`
//! and `gossip.rs`.
//!
//! It must match agave 4.4.0's solana-gossip, solana-net-utils, serve_repair.rs and consensus/tower_storage.rs.
#![forbid(unsafe_code)]
#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod bloom;
mod codec;
pub mod contact_info;
pub mod crds;
pub mod duplicate_shred;
pub mod epoch_slots;
pub mod gossip;
pub mod ip_echo;
mod node_message;
pub mod ping;
pub mod ping_cache;
mod reject;
pub mod repair;
#[cfg(test)]
mod tests;
pub mod tower_file;
pub mod vote_tx;

pub use {
    node_message::{NodeMessage, NodePayload},
    reject::Reject,
};

//! Solana's gossip protocol as a state machine: it keeps the CRDS table and decides on pushes, pulls and prunes. It
//! turns each `Event` into `Effect`s, and has no sockets, clocks or keys. No value enters the table unverified, and the
//! table and all caches are bounded. Read `events.rs` first, then `machine.rs` and `crds.rs`.
//!
//! It must match solana-gossip 4.4.0 (cluster_info.rs, crds.rs, crds_gossip_{push,pull}.rs).
#![forbid(unsafe_code)]
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod active_set;
mod addresses;
mod budget;
mod clocks;
mod config;
mod crds;
mod events;
mod machine;
mod proof_assembler;
mod received_cache;
mod verified_cache;
mod wallclock;

pub use {
    config::Config,
    events::{Effect, Event, GossipVote, Publication, Reason, Signer},
    machine::Gossip,
    wallclock::{WALLCLOCK_WINDOW_MS, next_wallclock},
};

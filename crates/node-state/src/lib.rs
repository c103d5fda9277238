//! Holds the state and metrics that a running node's stages publish, and exports them to Prometheus and InfluxDB.
//!
//! JSON-RPC and the admin socket read the same values. This crate does not depend on the stages or their queues, and
//! makes no protocol decision. Read `node_state.rs` first.

#![forbid(unsafe_code)]
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod counters;
pub mod earnings;
mod finalized_slots;
pub mod influx;
mod leader_slots;
pub mod metrics;
mod node_metrics;
mod node_state;
mod own_tower_votes;
mod own_votes;
mod problems;
mod rooted;
mod vote_notifier;

pub use {
    counters::Counters,
    leader_slots::LeaderSlots,
    node_metrics::{Metrics, Production, Slots},
    node_state::{NodeState, NodeStateSetup},
    own_tower_votes::OwnTowerVotes,
    own_votes::OwnVotes,
    problems::Problems,
    rooted::note_rooted,
    vote_notifier::VoteNotifier,
};

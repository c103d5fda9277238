//! Holds the state and metrics that a running node's stages publish, and exports them to Prometheus and InfluxDB.
//!
//! JSON-RPC and the admin socket read the same values. This crate knows no stage or link, and makes no protocol
//! decision. Read `views.rs` first.

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod counters;
pub mod earnings;
mod fates;
mod figures;
pub mod influx;
mod leader_slots;
pub mod metrics;
mod own_tower_votes;
mod own_votes;
mod problems;
mod rooted;
mod strip;
mod views;
mod vote_news;

pub use {
    counters::Counters,
    figures::{Metrics, Production, Slots},
    leader_slots::LeaderSlots,
    own_tower_votes::OwnTowerVotes,
    own_votes::OwnVotes,
    problems::Problems,
    rooted::note_rooted,
    strip::RecentSlots,
    views::NodeState,
    vote_news::VoteNotifier,
};

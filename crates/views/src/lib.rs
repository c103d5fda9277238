//! What a running node shows: values its stages publish for everybody, the figures they count, and both as an operator's tools read them.
//! Owns: the views, the metrics page, the points for InfluxDB.   Never knows: stages, links, who decides what.
//! In: what the stages write.  Out: text for Prometheus, points, values for JSON-RPC and the admin socket.
//! Read first: `views.rs`, then `figures.rs`.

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
    figures::{Figures, Production, Slots},
    leader_slots::LeaderSlots,
    own_tower_votes::OwnTowerVotes,
    own_votes::OwnVotes,
    problems::Problems,
    rooted::note_rooted,
    strip::Strip,
    views::Views,
    vote_news::VoteNews,
};

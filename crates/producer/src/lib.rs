//! Making our own blocks: when a leader slot starts, how fast it ticks, which transactions go in, when bytes are cut.
//! Owns: the leader's seat and window, PoH pacing, the scheduler, entry batching.   Never knows: networking, banks, keys, disks, clocks.
//! In: `Event`, `Pacer::poll/record`, `Scheduler::insert/complete`, `Coalescer::push`.  Out: effects, ticks, batches.
//! Read first: `seat.rs`; when a slot begins: `alpenglow.rs`, or `tower.rs` with `pacer.rs`; then `scheduler.rs`, `broadcast.rs`.
//! Must match: agave poh/src/{poh_recorder,poh_service}.rs, turbine/src/broadcast_stage/broadcast_utils.rs (v4.4.0).
//!
//! Invariants: a slot is started only on its own claim and at most once; a block ends exactly at its last tick; no two
//! batches in flight conflict; no cost limit is ever exceeded by what is committed plus what is in flight.

#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod alpenglow;
pub mod block_source;
pub mod broadcast;
pub mod engine_login;
mod event;
mod leader;
pub mod pacer;
mod params;
pub mod scheduler;
mod seat;
#[cfg(test)]
mod testing;
pub mod tower;

pub use {
    event::{Effect, Event, Halt, Why},
    leader::Leader,
    params::BlockParams,
};

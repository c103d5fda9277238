//! The decisions of block production, without I/O: when a leader slot starts, how PoH is paced, which transactions go
//! into the block, and how entries are batched for broadcast.
//!
//! A slot is started at most once, and only after the vote store has reserved it for this machine. A block ends exactly
//! at its last tick. Executing batches never conflict, and never take the block over a cost limit.
//!
//! Read `leader.rs` first, then `alpenglow.rs` or `tower.rs`, and `scheduler.rs`. The timing must match agave v4.4.0:
//! poh/src/{poh_recorder,poh_service}.rs and turbine/src/broadcast_stage/broadcast_utils.rs.

#![forbid(unsafe_code)]
#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod alpenglow;
pub mod block_source;
pub mod broadcast;
pub mod engine_login;
mod event;
mod leader;
pub mod pacer;
mod params;
mod production_state;
pub mod scheduler;
#[cfg(test)]
mod testing;
pub mod tower;

pub use {
    event::{AbandonReason, Effect, Event, Halt},
    leader::Leader,
    params::BlockParams,
};

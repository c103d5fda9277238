//! The replay state machine, which tracks the unrooted slots and decides which to execute, drop or dump. It executes
//! nothing itself. A block is begun only on a frozen parent, and never on a dead or dropped one.
//!
//! Read `replay.rs` first, then `cases.rs`. The behaviour must match generate_new_bank_forks, replay_active_banks and
//! dump_then_repair in agave's core/src/replay_stage.rs (v4.4.0).

#![forbid(unsafe_code)]

mod event;
mod replay;
#[cfg(test)]
mod tests;
mod tree;

pub use {
    event::{Config, Effect, Event, IgnoreReason, SlotView, StateView, View},
    replay::Replay,
};

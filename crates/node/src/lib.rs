//! The running node: stages, the links between them, and what they publish.
//! Owns: wiring, threads, the shells around the machines.   Never knows: the command line, protocol decisions.
//! In: a `Config`.  Out: why it ended.
//! Read first: `topology.rs` (every link), then `wiring.rs` (start and stop), then a stage.
//! Stages and links are public for `examples/crowd`, which measures them by themselves.

#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod config;
mod durable;
mod leading;
mod multicast;
mod parting;
mod priority;
mod reasons;
pub mod release;
pub mod shadow;
pub mod signals;
pub mod stage;
pub mod stages;
pub mod topology;
mod wiring;
mod workers;

pub use wiring::{QuicRuntimes, run, run_with_probe, survey_cluster};

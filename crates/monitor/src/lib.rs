//! Gathers the evidence on which failover decisions rest: whether this node has caught up, whether the identity's owner
//! is alive, and whether its votes count. It has no clock, does no I/O and decides nothing, so a mistake here costs a
//! late or needless change of owner. Read `observation.rs` first, then `owner.rs`.
#![forbid(unsafe_code)]
#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod catch_up;
pub mod chain;
pub mod cluster_tip_tracker;
pub mod latency;
pub mod observation;
pub mod owner;
pub mod presence;
pub mod rewards;
pub mod vote_log;

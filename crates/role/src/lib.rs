//! Decides which machine votes and leads for an identity. The policy chooses, and the role machine hands over safely.
//! This crate has no clock and does no I/O: an `Event` goes in, and `Effect`s come out. It unlocks the keys only under
//! a claim that the store has confirmed.
//!
//! Read `policy.rs`, `event.rs` and `machine.rs` first. The tests in `machine/cases/` list events and their effects as
//! text. The rules are in docs/failover.md.

#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod auto;
pub mod catch_up;
pub mod cluster_tip_tracker;
pub mod config;
pub mod event;
mod facts;
pub mod machine;
pub mod policy;
mod refusal;
pub mod state;
pub mod vote_log;

pub use {
    config::{Config, ConfiguredRole, Failback, OnLoss, OnRestart},
    event::{
        Candidate, ChainStatus, Effect, Event, HandoverReport, NodeIdentity, ReadId, RefusalKind, RequestId,
        RoleRefusal, RoleState, SetIdentity, StoreCall, TowerSource, Transition,
    },
    machine::Machine,
    tandem_types::ExitStatus,
};

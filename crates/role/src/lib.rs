//! Decides which machine votes and leads for an identity. The policy chooses, and the role machine hands over safely.
//! Owns: the order of a hand-over, what stands against a claim, whether this node has caught up.   Never knows: slots' contents, keys, the store's wire.
//! In: `Event`.  Out: `Effect`.  Invariant: nothing is unlocked but under a claim that a store confirmed.
//! Read first: `policy.rs`, `event.rs`, `machine.rs`, then `joining.rs`; cases as text in `machine/cases/`.
//! Must match: docs/failover.md, sections 1-6; agave's promises to operators (`set-identity`, `wait-for-restart-window`).

#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod auto;
pub mod config;
pub mod event;
mod file_facts;
pub mod joining;
pub mod machine;
pub mod policy;
pub mod reach;
mod refusal;
pub mod state;
pub mod vote_log;

pub use {
    config::{Config, ConfiguredRole, Failback, OnLoss, OnRestart},
    event::{
        Candidate, ChainStatus, ClaimFacts, Effect, Event, HandoverReport, NodeIdentity, Phases, ReadId, Refused,
        RefusedKind, RequestId, RoleState, SetIdentity, StoreCall, StoreFacts, TowerSource, Transition,
    },
    machine::Machine,
    tandem_types::ExitStatus,
};

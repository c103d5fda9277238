//! The shells of the heart: what performs the decisions of the role machine and the voter, in the order that makes them safe.
//! Owns: record, then sign, then send; which answer follows which question.   Never knows: banks, sockets, etcd's wire, JSON-RPC.
//! In: orders (`orders.rs`).  Out: calls of a port, which a running node implements over its links and the simulator over its world.
//! Invariant: a vote is released only with the store's word for it, under the permit of the present term.
//! Read first: `orders.rs`, then `role.rs`, `vote.rs` (Tower BFT) or `ballot.rs` (Alpenglow), `promise.rs`, `lead.rs`.
//! Must match: docs/failover.md, sections 1-5.

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod ballot;
mod errand;
mod lead;
pub mod orders;
mod promise;
mod rights;
mod role;
mod vote;
mod watch;

pub use {
    ballot::{BallotPort, BallotShell},
    errand::Errand,
    lead::{LeadPort, LeadShell},
    promise::{Keeper, OpenStore, PromisePort, PromiseSetup, PromiseShell, Signature, When, first_look},
    role::{AutoSetup, Outlook, RolePort, RoleShell},
    vote::{VotePort, VoteShell},
    watch::{Hint, Watched},
};

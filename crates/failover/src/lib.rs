//! The shells that perform the decisions of the role machine, the voter and the producer, in the order that is safe.
//! Owns: record, then sign, then send.   Never knows: banks, sockets, etcd's wire format, JSON-RPC.
//! In: `orders.rs`, `voter.rs`.  Out: calls of a port, which the node and the simulator each implement.
//! Invariant: a vote is signed only after the store has recorded it, under the permit of the present term.
//! Read first: `promise.rs`, then `store_worker.rs`, `role.rs`, `lead.rs`, and `votor.rs` or `tower.rs`.
//! Must match: docs/failover.md, sections 1-5.

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod errand;
mod lead;
pub mod orders;
mod promise;
mod rights;
mod role;
mod store_worker;
mod tower;
mod upcoming;
mod voter;
mod votor;
mod watch;

pub use {
    errand::Errand,
    lead::{LeadPort, LeadShell},
    promise::{MissedVote, PromisePort, PromiseSetup, PromiseShell},
    role::{AutoSetup, Fitness, IdentityFlags, Outlook, RolePort, RoleShell},
    store_worker::{
        FileCommand, Keeper, OpenStore, OwnerInfo, StoreRequest, StoreResult, StoreSetup, StoreWorker, VoteFiles, When,
        Written, first_look,
    },
    tower::{TowerPort, TowerShell},
    upcoming::UpcomingSlots,
    voter::{Consensus, Takeover, VoteRequestId, VoterInput},
    votor::{VotorPort, VotorShell},
    watch::{Hint, Watched},
};

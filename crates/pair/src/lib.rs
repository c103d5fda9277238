//! Looks after a pair from the operator's workstation: the commands of `validator pair` and `validator certs`.
//! Owns: the pair's folder, the plan of a change, ssh.   Never knows: how a validator votes.
//! In: the folder, and facts from each machine.  Out: one step at a time.
//! Invariant: no step costs etcd's quorum or the votes, and each follows from the present facts, so a run can resume.
//! Read first: `plan.rs` (pure), then `change.rs`; the machines' side is `packaging/pair/agent.sh`.

#![cfg_attr(test, allow(clippy::unwrap_used))]

#[macro_use]
extern crate tandem_env;

pub mod certs;
mod change;
mod facts;
pub mod firewall;
mod folder;
mod jobs;
mod machines;
mod output;
mod plan;
mod ssh;
mod steps;
mod survey;
pub mod text;

pub use jobs::run;

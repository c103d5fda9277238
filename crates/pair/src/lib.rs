//! Implements `validator pair` and `validator certs`, which manage a pair over ssh from the operator's workstation.
//!
//! No step costs etcd's quorum or stops the votes. Each follows from the machines' current state, so a run can resume.
//! Read `plan.rs` first, then `change.rs`. The machines run `packaging/pair/agent.sh`.

#![cfg_attr(test, allow(clippy::unwrap_used))]

#[macro_use]
extern crate tandem_env;

pub mod certs;
mod change;
mod facts;
mod firewall;
mod folder;
pub mod init;
mod jobs;
mod machines;
mod output;
mod plan;
mod ssh;
mod steps;
mod survey;
mod text;

pub use jobs::run;

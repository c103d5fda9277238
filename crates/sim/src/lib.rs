//! The failover of a pair, in one thread and without time: the product's machines over a simulated world, by seed.
//! Owns: clocks, networks, etcd, operators and faults that are made up; oracles that are not.   Never knows: how to mend what it finds.
//! In: a seed.  Out: `Outcome`.  Invariant: same seed, same history; every oracle looks at what was released, not at what was meant.
//! Read first: `world.rs` (the scheduler), `fiber.rs` (how blocking code runs in it), `oracle.rs`; then `faults.rs`, `role.rs` and `vote.rs`.
//! Must match: docs/failover.md, sections 1-5; the shells are `crates/failover`'s.

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod account;
mod alpenglow;
mod chain;
mod checks;
mod cluster;
mod engine_login;
mod etcd;
mod faults;
mod fiber;
mod lead;
mod loner;
mod maintenance;
mod memo;
mod mutants;
mod node;
mod operators;
mod oracle;
mod profile;
mod promise;
mod rng;
mod role;
mod run;
mod sight;
mod unattended;
mod vote;
mod votor;
mod wire;
mod world;

pub use {
    engine_login::run_engine_login_seed,
    mutants::MUTANTS,
    oracle::Violation,
    run::{
        Outcome, run_alpenglow_seed, run_alpenglow_seed_verbose, run_maintenance_seed, run_maintenance_seed_verbose,
        run_seed, run_seed_verbose, run_unattended_seed, run_unattended_seed_verbose,
    },
    votor::{run_votor_seed, run_votor_seed_verbose},
};

//! A cluster of Alpenglow: a dozen voters on the product's core (`crates/votor`), in one thread and without time, by seed.
//! One of them is a twin: two processes with the same key and a record each. The others must never contradict themselves, nor each other.

mod faults;
mod judge;
mod net;
mod node;
mod token;
mod world;

pub(crate) use {
    judge::{may_stand_together, votes_in},
    token::{ANYBODY, Token, signers},
};

use {
    crate::{Outcome, run::guarded},
    world::World,
};

/// One history of a cluster that votes by Votor.
pub fn run_votor_seed(seed: u64) -> Outcome {
    run(seed, false).0
}

/// With its history in words.
pub fn run_votor_seed_verbose(seed: u64) -> (Outcome, Vec<String>) {
    run(seed, true)
}

fn run(seed: u64, verbose: bool) -> (Outcome, Vec<String>) {
    let mut world = World::new(seed, verbose);
    let panic = guarded(|| world.run());
    let violation = panic.or_else(|| world.judge.found.first().cloned());
    let log = world.log.take().unwrap_or_default();
    (Outcome { seed, trace: world.trace, violation, counts: std::mem::take(&mut world.counts) }, log)
}

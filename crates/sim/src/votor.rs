//! Simulates an Alpenglow cluster of up to twelve validators that run the real Votor. One may equivocate, by running as
//! two processes. The others must never cast conflicting votes or finalize conflicting blocks.

mod faults;
mod net;
mod node;
mod oracle;
mod token;
mod world;

pub(crate) use {
    oracle::{are_compatible, votes_in},
    token::{ANYBODY, Token, signers},
};

use {
    crate::{Outcome, run::guarded},
    world::World,
};

/// Runs one simulation of a whole Alpenglow cluster.
pub fn run_votor_seed(seed: u64) -> Outcome {
    run(seed, false).0
}

/// Runs one simulation of a whole Alpenglow cluster, and also returns its event log.
pub fn run_votor_seed_verbose(seed: u64) -> (Outcome, Vec<String>) {
    run(seed, true)
}

fn run(seed: u64, verbose: bool) -> (Outcome, Vec<String>) {
    let mut world = World::new(seed, verbose);
    let panic = guarded(|| world.run());
    let violation = panic.or_else(|| world.oracle.found.first().cloned());
    let log = world.log.take().unwrap_or_default();
    (Outcome { seed, trace: world.trace, violation, counts: std::mem::take(&mut world.counts) }, log)
}

//! One seed: its history and what the oracles found in it.

use {
    crate::{oracle::Violation, world::World},
    std::{
        collections::BTreeMap,
        panic::{AssertUnwindSafe, catch_unwind},
    },
};

#[derive(Clone, Debug)]
pub struct Outcome {
    pub seed: u64,
    /// Of everything that happened, in order.
    pub trace: u64,
    pub violation: Option<Violation>,
    /// How often what happened, so that nobody believes an empty run.
    pub counts: BTreeMap<&'static str, u64>,
}

pub fn run_seed(seed: u64) -> Outcome {
    run(seed, World::new(seed, false)).0
}

/// With its history in words.
pub fn run_seed_verbose(seed: u64) -> (Outcome, Vec<String>) {
    run(seed, World::new(seed, true))
}

/// The same machines, in a cluster that votes by Alpenglow.
pub fn run_alpenglow_seed(seed: u64) -> Outcome {
    run(seed, World::under_alpenglow(seed, false)).0
}

/// With its history in words.
pub fn run_alpenglow_seed_verbose(seed: u64) -> (Outcome, Vec<String>) {
    run(seed, World::under_alpenglow(seed, true))
}

/// Runs a pair without an operator's help. Every sixth seed uses Tower BFT, and the others use Alpenglow.
pub fn run_unattended_seed(seed: u64) -> Outcome {
    run(seed, World::unattended(seed, false)).0
}

/// Works like [`run_unattended_seed`], and also returns the log of events.
pub fn run_unattended_seed_verbose(seed: u64) -> (Outcome, Vec<String>) {
    run(seed, World::unattended(seed, true))
}

/// Runs a pair under Alpenglow with random faults, in which a machine is replaced or the pair is rescued.
pub fn run_maintenance_seed(seed: u64) -> Outcome {
    run(seed, World::under_maintenance(seed, false)).0
}

/// Works like [`run_maintenance_seed`], and also returns the log of events.
pub fn run_maintenance_seed_verbose(seed: u64) -> (Outcome, Vec<String>) {
    run(seed, World::under_maintenance(seed, true))
}

fn run(seed: u64, mut world: World) -> (Outcome, Vec<String>) {
    let panic = guarded(|| world.run());
    let violation = panic.or_else(|| world.oracle.found.first().cloned());
    let log = world.log.take().unwrap_or_default();
    (Outcome { seed, trace: world.fingerprint(), violation, counts: std::mem::take(&mut world.counts) }, log)
}

/// A panic is a finding like others.
pub(crate) fn guarded(run: impl FnOnce()) -> Option<Violation> {
    let panic = catch_unwind(AssertUnwindSafe(run)).err()?;
    let text = panic.downcast_ref::<String>().cloned();
    let text = text.or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).to_string()));
    Some(Violation { oracle: "no panic", what: text.unwrap_or_else(|| "a panic".into()) })
}

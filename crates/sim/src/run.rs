//! Runs the simulation of one seed, and returns the invariant violations that it found.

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
    /// A hash of all simulated events in order, to check that a seed always gives the same simulation.
    pub trace: u64,
    pub violation: Option<Violation>,
    /// How often each kind of event occurred, so that tests can check that the intended scenarios were reached.
    pub counts: BTreeMap<&'static str, u64>,
}

/// Runs a failover simulation under Tower BFT.
pub fn run_seed(seed: u64) -> Outcome {
    run(seed, World::new(seed, false)).0
}

/// Runs a failover simulation under Tower BFT, and also returns its event log.
pub fn run_seed_verbose(seed: u64) -> (Outcome, Vec<String>) {
    run(seed, World::new(seed, true))
}

/// Runs a failover simulation under Alpenglow.
pub fn run_alpenglow_seed(seed: u64) -> Outcome {
    run(seed, World::under_alpenglow(seed, false)).0
}

/// Runs a failover simulation under Alpenglow, and also returns its event log.
pub fn run_alpenglow_seed_verbose(seed: u64) -> (Outcome, Vec<String>) {
    run(seed, World::under_alpenglow(seed, true))
}

/// Simulates a failover pair that no operator helps. Every sixth seed uses Tower BFT, and the others Alpenglow.
pub fn run_unattended_seed(seed: u64) -> Outcome {
    run(seed, World::unattended(seed, false)).0
}

/// Works like [`run_unattended_seed`], and also returns the log of events.
pub fn run_unattended_seed_verbose(seed: u64) -> (Outcome, Vec<String>) {
    run(seed, World::unattended(seed, true))
}

/// Simulates `pair replace` or `pair rescue` on a failover pair under Alpenglow, with random faults.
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

/// Calls `run`, and returns a violation if it panics.
pub(crate) fn guarded(run: impl FnOnce()) -> Option<Violation> {
    let panic = catch_unwind(AssertUnwindSafe(run)).err()?;
    let text = panic.downcast_ref::<String>().cloned();
    let text = text.or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).to_string()));
    Some(Violation { oracle: "no panic", what: text.unwrap_or_else(|| "a panic".into()) })
}

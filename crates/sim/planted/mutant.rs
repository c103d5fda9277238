//! Enables one deliberate ("planted") bug, to check that the simulator or a test detects it. `cargo xtask sim
//! --mutants` adds this file to a temporary copy of `tandem-types`, so no normal build contains it.
//!
//! The choice is thread-local, because each thread runs one simulation. Tests choose through an environment variable.

use std::{cell::Cell, sync::OnceLock};

thread_local! {
    static PLANTED: Cell<&'static str> = Cell::new(by_environment());
    static REACHED: Cell<u64> = const { Cell::new(0) };
}

fn by_environment() -> &'static str {
    static NAME: OnceLock<String> = OnceLock::new();
    NAME.get_or_init(|| std::env::var("PLANTED").unwrap_or_default())
}

/// Enables only the deliberate bug with this name on this thread. An empty name disables all of them.
pub fn plant(name: &'static str) {
    PLANTED.set(name);
    REACHED.set(0);
}

/// Returns whether the deliberate bug with this name is enabled, and if so counts that its code was reached.
pub fn mutant(name: &str) -> bool {
    let planted = PLANTED.get() == name;
    if planted {
        REACHED.set(REACHED.get() + 1);
    }
    planted
}

/// Returns how often the code of the enabled deliberate bug was reached since `plant`.
pub fn reached() -> u64 {
    REACHED.get()
}

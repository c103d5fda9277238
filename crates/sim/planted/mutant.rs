//! Selects the planted bug. Only the scratch build of `cargo xtask sim --mutants` has this file, in `tandem-types`.
//!
//! The choice is thread-local, because the state machines take no setting for it and each thread runs one simulation. A
//! test that should fail with a bug selects it through an environment variable.

use std::{cell::Cell, sync::OnceLock};

thread_local! {
    static PLANTED: Cell<&'static str> = Cell::new(by_environment());
    static REACHED: Cell<u64> = const { Cell::new(0) };
}

fn by_environment() -> &'static str {
    static NAME: OnceLock<String> = OnceLock::new();
    NAME.get_or_init(|| std::env::var("PLANTED").unwrap_or_default())
}

/// Plants the bug of this name for this thread, and no other; an empty name plants none.
pub fn plant(name: &'static str) {
    PLANTED.set(name);
    REACHED.set(0);
}

/// Returns whether the bug with this name is planted, and counts the hit if so.
pub fn mutant(name: &str) -> bool {
    let planted = PLANTED.get() == name;
    if planted {
        REACHED.set(REACHED.get() + 1);
    }
    planted
}

/// Returns how often the planted bug's code was reached since it was planted.
pub fn reached() -> u64 {
    REACHED.get()
}

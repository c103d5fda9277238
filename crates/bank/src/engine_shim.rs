//! Rules of agave 4.5 that belong in the execution engine, and that the linked engine (4.5.0-alpha.4) lacks.
//!
//! This module goes when the engine's crates of 4.5 are linked. Its tests stay, and then judge the engine.

pub(crate) mod batch_gates;
pub(crate) mod loader;
pub(crate) mod syscalls;
pub(crate) mod transaction;

//! Simulated time and its units.

/// The true time in nanoseconds since the start of the simulation.
pub type Time = u64;

pub const MS: Time = 1_000_000;
pub const SECOND: Time = 1_000 * MS;
pub const SLOT: Time = 400 * MS;

//! Timing-sensitive tests. Each runs with no other test in parallel, because CPU contention would make it fail.
#![allow(clippy::unwrap_used)]

mod block_engine;
mod handover;
mod input_limits;
mod slow_transactions;
mod two_cities;

const VALIDATOR: &str = env!("CARGO_BIN_EXE_validator");

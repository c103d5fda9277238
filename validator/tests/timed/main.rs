//! Tests that measure times or count blocks in short slots. Each runs alone.
#![allow(clippy::unwrap_used)]

mod block_engine;
mod handover;
mod input_limits;
mod slow_transactions;
mod two_cities;

const VALIDATOR: &str = env!("CARGO_BIN_EXE_validator");

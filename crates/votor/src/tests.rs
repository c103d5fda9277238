//! Tests of the Votor state machine.

mod cases;
mod harness;

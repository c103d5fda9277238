//! Tests of the replay state machine.

mod cases;
mod property;

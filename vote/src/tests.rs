//! Tests of the Tower BFT voter.

mod cases;
pub mod harness;
mod isolated_voter;

//! Jito's tip programs: their addresses, and the crank with which a leader makes itself the receiver of tips.
//! Owns: the programs' account layouts and instructions, and which crank a block needs.   Never knows: keys, banks.
//! In: the operator's `TipConfig`, and accounts of the block's own bank.  Out: a `Crank`, and its instructions.
//! Read first: `crank.rs`.
//! Must match: the tip payment and tip distribution programs that are deployed on mainnet-beta.
//!
//! Tips collect in eight accounts. Whoever changes the receiver or the builder first pays them out to the old ones. So
//! a leader cranks before its first tip, and is paid when the next leader cranks.

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod crank;
mod programs;

pub use {
    crank::{BuilderFee, Crank, PaymentState},
    programs::{TipConfig, TipPrograms},
};

//! Jito's tip programs: their addresses, and the crank with which a leader makes itself the receiver of tips.
//!
//! Tips collect in eight accounts. Changing the receiver or the builder first pays them out to the old ones. So a
//! leader cranks before its first tip, and is paid when the next leader cranks.
//!
//! Layouts and instructions must match the tip payment and tip distribution programs on mainnet-beta. Read `crank.rs`
//! first.

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod crank;
mod programs;

pub use {
    crank::{BuilderFee, Crank, PaymentState},
    programs::{TipConfig, TipPrograms},
};

//! Tests the role machine with cases in text form. `text.rs` runs them, and `states.rs` has their common beginnings.

mod account;
mod automatic;
mod directives;
mod fitness;
mod handover;
mod last_owner;
mod leaving;
mod order;
mod promote;
mod silence;
mod spare;
mod start;
mod states;
mod store_change;
mod takeover;
mod text;
mod trust;
mod twin;

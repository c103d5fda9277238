//! Tests the role machine with cases in text form. `text.rs` runs them, and `states.rs` has their common beginnings.

mod account;
mod automatic;
mod directives;
mod fitness;
mod last_owner;
mod silence;
mod handover;
mod leaving;
mod order;
mod promote;
mod spare;
mod start;
mod states;
mod takeover;
mod text;
mod trust;
mod store_change;
mod twin;

//! Each transition of the machine, as text. `text.rs` reads it, `states.rs` has the states that many begin in.

mod account;
mod automatic;
mod fitness;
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
mod turn;
mod twin;

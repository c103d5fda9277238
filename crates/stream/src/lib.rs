//! Puts what replay, the producer and the follower report into the one order that every gRPC subscriber sees.
//! Owns: the order of a bank's updates, write versions, commitment statuses.   Never knows: subscribers, protobuf.
//! In: `Input`.  Out: numbered `Update`s.  Invariant: a status follows its bank's content, and no gap is silent.
//! Read first: `update.rs`, then `sequencer.rs`.

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod input;
mod sequencer;
#[cfg(test)]
mod tests;
mod update;

pub use {
    input::{BankRef, Committed, EntryHead, Input, Run, Write},
    sequencer::{Output, Sequencer},
    update::{AccountWrite, Commitment, EntryUpdate, Summary, Update},
};

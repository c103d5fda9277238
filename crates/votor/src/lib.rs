//! Votor, the consensus of Alpenglow: what the others' votes prove, and what we may vote in each slot.
//! Owns: the pool of votes and certificates, ParentReady, timeouts, the rules for each vote.   Never knows: disks, keys, sockets, clocks, banks.
//! In: `Event`.  Out: `Effect`.  Invariant: no two votes that were ever decided under a record contradict each other (`cast.rs`).
//! Read first: `cast.rs`, `voter.rs`, `rules.rs`; then the pool: `pool.rs`, `tally.rs`, `proofs.rs`; who is paid: `pay.rs`. Cases in `cases.rs`.
//! Must match: agave-votor-4.4.0, agave-bls-sigverify-4.4.0 vote_pool.rs, in effect and not in form.
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod block;
mod blocks;
mod cast;
mod event;
mod pay;
mod pool;
mod proofs;
mod rules;
mod stakes;
mod standstill;
mod tally;
mod timers;
mod voter;

#[cfg(test)]
mod cases;
#[cfg(test)]
mod harness;

pub use {
    block::Block,
    event::{Certificate, Effect, Event, Fault, Ignored, Proposal, Record, RecordId, Signatures},
    pay::{Earned, PAID_AFTER, Pay, Signed, earns},
    stakes::{Epoch, Stakes},
    voter::{Start, Voter},
};

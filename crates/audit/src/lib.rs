//! Audits what a pair of machines sent for conflicting votes, lockout violations and duplicate blocks. It reads release
//! logs (`ReleaseLog`), packet captures, ledgers and agave's vote history files, and returns a `Verdict`.
//!
//! It uses none of our other crates: its parsers and lockout rules are written independently, so that it does not
//! repeat a mistake in `vote` or `tower-storage`. Read `auditor.rs` first, then `input.rs`.

#![forbid(unsafe_code)]

mod alpenglow_votes;
mod auditor;
mod block;
mod blocks;
mod bytes;
mod gossip;
mod history;
mod input;
mod log;
mod markers;
mod pcap;
mod rewards;
mod shred;
mod slot_file;
mod verdict;
mod vote;
mod voters;

pub use {
    alpenglow_votes::{notarized_slot, skipped_slot, slot_of_vote},
    auditor::Auditor,
    input::{Input, InputError},
    log::{LogError, Record, RecordKind, RecordPosition, ReleaseLog, read_log},
    rewards::{RewardedVotes, rewarded_votes},
    verdict::{Finding, FindingKind, Item, Verdict},
    vote::Vote,
};

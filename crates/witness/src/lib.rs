//! Judges what the machines of a pair released: conflicting votes, lockout violations, duplicate blocks.
//! Owns: the release log's format, parsers of votes, gossip, shreds, blocks and packet captures, and lockout rules, all written a second time.
//! Never knows: our other crates. A mistake in `vote` or `tower-storage` must not be repeated here.
//! In: release logs (`ReleaseLog`), packet captures, ledgers, agave's vote histories.  Out: `Verdict`.
//! Read first: `judge.rs`, then `input.rs`.

mod ballots;
mod block;
mod blocks;
mod bytes;
mod gossip;
mod history;
mod input;
mod judge;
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
    ballots::{notarized_slot, skipped_slot, slot_of_ballot},
    input::{Input, InputError},
    judge::Judge,
    log::{LogError, PromisedAt, Record, RecordKind, ReleaseLog, read_log},
    rewards::{RewardedVotes, rewarded_votes},
    verdict::{Finding, FindingKind, Item, Verdict},
    vote::Vote,
};

//! The promise store: everything this identity has ever promised, checked, durable and fenced before it can be signed.
//! Owns: the check of a vote against the stored tower, the write under the term, the file store.   Never knows: how to sign or send.
//! In: `TowerVoteDecision`, a leader slot.  Out: `PromisedTowerVote`, `PromisedVotes`, `LeaderSlotClaim`.  Invariant: one constructor each, after the fenced write.
//! Read first: `store/promise.rs` (the two constructors), then `check.rs` and `store.rs`; under Alpenglow `store/votes.rs` and `votes/check.rs`; `file/` is the store on disk.
//! Must match: docs/failover.md, sections 1-4; agave's tower file (solana-core/src/consensus/tower_storage.rs, 4.4.0).

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod check;
mod decision;
mod descent;
mod error;
mod file;
mod known;
mod ledger_notes;
mod pace;
mod store;
#[cfg(test)]
mod testing;
mod tower;
mod votes;

pub use {
    check::{Violation, check},
    decision::{Tower, TowerVoteDecision, TowerVoteKind},
    descent::{Contradiction, Relation, relation},
    error::{ClaimError, NotForgotten, RecordError, StoreError},
    file::{FileKv, FileKvError, FileLook},
    known::Known,
    ledger_notes::{LastRun, LastStores},
    pace::{Pace, SystemPace},
    store::{
        BATCH_DECISIONS_MAX, Batch, Beater, ChainFork, Claim, ClaimRequest, Comparison, IMPORT_HOST, LeaderSlotClaim,
        Limits, Opening, PromiseStore, PromisedAt, PromisedTowerVote, PromisedVotes, Record, Recorded, RecordedBatch,
        RescueError, SignOfLife, Skipped, StoreSnapshot, StoredChain, VoteFile, announce, chain_flags, copy_for_rescue,
        look,
    },
    tower::{BadTower, LastVote, StoredTower, TowerSigner},
    votes::{Cast, Contradicts, VoteDecision},
};

//! The vote store checks each vote and leader slot, and records it durably under the owner's term. Signing needs a
//! `RecordedVotes`, `RecordedTowerVote` or `LeaderSlotClaim`, and each has one constructor, after the fenced write.
//!
//! Read `store.rs` first, then `store/votes.rs` and `votes/check.rs`, or `check.rs` for Tower BFT. The rules are in
//! docs/failover.md. Towers must match agave 4.4.0's file (solana-core/src/consensus/tower_storage.rs).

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
    descent::{Contradiction, TowerRelation, relation},
    error::{ClaimError, RecordError, RecoverError, StoreError},
    file::{FileKv, FileKvError, FileKvReader},
    known::LastSeen,
    ledger_notes::{LastRun, LastStores},
    pace::{RetryClock, SystemRetryClock},
    store::{
        BATCH_DECISIONS_MAX, Batch, ChainFork, Claim, ClaimRequest, Comparison, HeartbeatError, HeartbeatStatus,
        HeartbeatWriter, IMPORT_HOST, LeaderSlotClaim, Limits, Record, RecordPosition, RecordedBatch,
        RecordedTowerVote, RecordedVotes, RescueError, StoreSnapshot, StoredChain, StoredHistory, VoteFile, VoteStore,
        VoteStoreConfig, announce, chain_flags, copy_for_rescue, read_activity,
    },
    tower::{BadTower, LastVote, StoredTower, TowerSigner},
    votes::{ProposedVote, VoteDecision, VoteViolation},
};

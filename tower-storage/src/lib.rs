//! The vote store checks each vote and leader slot, and records it durably under the owner's term. Signing needs a
//! `RecordedVotes`, `RecordedTowerVote` or `LeaderSlotClaim`, and each has one constructor, after the fenced write.
//!
//! Read `store.rs` first, then `store/votes.rs` and `votes/check.rs`, or `check.rs` for Tower BFT. The rules are in
//! docs/failover.md. Towers must match agave 4.4.0's file (solana-core/src/consensus/tower_storage.rs).

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod check;
mod decision;
mod error;
mod file;
mod last_seen;
mod ledger_notes;
mod retry_clock;
mod store;
#[cfg(test)]
mod testing;
mod tower;
mod tower_relation;
mod votes;

pub use {
    check::{Violation, check},
    decision::{Tower, TowerVoteDecision, TowerVoteKind},
    error::{ClaimError, RecordError, RecoverError, StoreError},
    file::{FileKv, FileKvError, FileKvReader},
    last_seen::LastSeen,
    ledger_notes::{LastRun, LastStores},
    retry_clock::{RetryClock, SystemRetryClock},
    store::{
        BATCH_DECISIONS_MAX, Batch, ChainFork, Claim, ClaimRequest, Comparison, HeartbeatError, HeartbeatStatus,
        HeartbeatWriter, IMPORT_HOST, LeaderSlotClaim, Limits, Record, RecordPosition, RecordedBatch,
        RecordedTowerVote, RecordedVotes, RescueError, StoreSnapshot, StoredChain, StoredHistory, VoteFile, VoteStore,
        VoteStoreConfig, announce, chain_flags, copy_for_rescue, read_activity,
    },
    tower::{BadTower, LastVote, StoredTower, TowerSigner},
    tower_relation::{Contradiction, TowerRelation, relation},
    votes::{ProposedVote, VoteDecision, VoteViolation},
};

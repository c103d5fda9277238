//! Defines the drivers' inputs, which are the same in a running node and in the simulator.

use {
    crate::{
        store_worker::{FileCommand, StoreResult},
        upcoming::UpcomingSlots,
        voter::VoteRequestId,
    },
    tandem_fence::{
        hints::{HeartbeatRecord, HoldRecord, ReleaseCause},
        kv::Revision,
        protocol::{ClaimOptions, PairActivity},
        records::OwnerRecord,
    },
    tandem_identity::Permit,
    tandem_role::event::ReadId,
    tandem_tower_storage::{LeaderSlotClaim, ProposedVote, RecoverError, StoreError, Tower},
    tandem_types::{BlockKey, InstanceId, MonoTime, Pubkey, Slot, Term},
    tandem_vote::Decision,
};

/// An input for the voting driver.
pub enum VotingInput {
    /// Asks to record and send a Tower vote. `frozen_at` is when its bank was frozen, and `None` for a refreshed vote.
    TowerVote { decision: Box<Decision>, frozen_at: Option<MonoTime> },
    /// Asks to record and send Alpenglow votes.
    Votes(VoteRequest),
    /// Asks for the Alpenglow vote history after a claim. If there is none, no slot up to `floor` is ever voted in.
    OpenHistory { term: Term, floor: Slot },
    /// Tells which leader slots come soon, so that they can be claimed ahead.
    UpcomingSlots(UpcomingSlots),
    /// Asks for the claim of a slot that is about to begin. A slot that was claimed ahead is answered at once.
    ClaimSlot(Slot),
    /// The producer will not use these claims, nor any that were made ahead. They are given back to the store.
    ReturnClaims(Vec<LeaderSlotClaim>),
    /// Holds a command of the role driver.
    Store(StoreCommand),
    /// Holds the store worker's result for the request in flight.
    Completed(Box<StoreResult>),
}

/// The Alpenglow votes of one decision. They are recorded together, then signed and sent.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct VoteRequest {
    /// Is `None` for votes that are already recorded and are only sent again. Nobody waits for an answer to those.
    pub id: Option<VoteRequestId>,
    pub votes: Vec<ProposedVote>,
    /// The voter will decide no new vote up to this slot.
    pub root: Slot,
    /// When the block was frozen, if this is its Notarize vote and it has waited for nothing else.
    pub frozen_at: Option<MonoTime>,
}

/// A command of the role driver for the vote store. Results come back as events for the role machine.
pub enum StoreCommand {
    /// Closes the open store and opens this identity's. `StoreOpened` or `StoreNotOpened` is the answer.
    Open {
        identity: Pubkey,
    },
    Read {
        read: ReadId,
    },
    WriteIntent {
        owner_revision: Revision,
        term_seen: Term,
        from: String,
        deadline_ms: u64,
        reason: String,
    },
    Claim {
        owner_revision: Revision,
        term_seen: Term,
        previous_host: Option<String>,
        reason: String,
        slot: Slot,
        options: ClaimOptions,
    },
    /// Sets the on-chain tower that votes are checked against while the store has no tower.
    AdoptChainTower {
        tower: Tower,
    },
    Release {
        reason: String,
    },
    /// Applies an operator's `failover recover` to the store.
    RecoveryOverride {
        recovery_override: RecoveryOverride,
        /// The reply, which is true if the store's records were left unchanged.
        reply: Reply<Result<bool, RecoveryRefusal>>,
    },
    /// Writes or imports agave's vote history or tower file.
    File(FileCommand),
    /// Refuses votes and leader slot claims until `Resume`. It is answered once none is in flight.
    HaltVotes,
    Resume {
        permit: Permit,
    },
}

/// An operator's statement about a quarantined or lost vote store, given with `failover recover`.
pub enum RecoveryOverride {
    /// The store is the identity's own and has lost nothing.
    Store,
    /// The store may have lost votes up to `slot`. Their Tower lockouts have expired by then, and no Alpenglow vote is
    /// ever cast in those slots again.
    NoTower {
        slot: Slot,
        /// A vote newer than any lost one. If the store has recorded it, the store's records are kept.
        voted_since: Option<Slot>,
    },
    /// The store has lost the vote history, and the last vote was for this slot.
    LastVote(Slot),
}

/// The reason why `failover recover` changed nothing.
#[derive(Debug)]
pub enum RecoveryRefusal {
    NoStore,
    Store(StoreError),
    Tower(RecoverError),
}

/// A callback that answers a requester, who may have left. Dropping it signals that no answer will come.
pub type Reply<T> = Box<dyn FnOnce(T) + Send>;

/// An observation about the owner or the other machines, for automatic failover.
pub enum FailoverInput {
    /// The owner wrote a heartbeat, a tower or a leader slot claim at this revision.
    OwnerWrite(Revision),
    /// The heartbeat of an owner that may vote.
    Heartbeat(HeartbeatRecord),
    Owner {
        record: Box<OwnerRecord>,
        revision: Revision,
    },
    Hold(Box<HoldRecord>),
    /// The pair's link to this process has closed or fallen silent, or carries data again.
    Link {
        peer: InstanceId,
        is_up: bool,
    },
    /// The audit entry of a released term says why it ended.
    Released {
        term: Term,
        cause: ReleaseCause,
    },
    /// The store has committed a heartbeat or presence record that was asked for at this time.
    Written {
        asked: MonoTime,
    },
    /// The answer to `BackgroundRequest::Poll`.
    Polled {
        asked: MonoTime,
        pulse: Box<PairActivity>,
    },
    /// The answer to `BackgroundRequest::Probe`. There is no pulse if the store did not answer in time.
    Probed {
        asked: MonoTime,
        pulse: Option<Box<PairActivity>>,
    },
    /// A heartbeat was refused. `successor` is the new owner's record if its claim was a planned handover.
    HeartbeatFenced {
        term: Term,
        by: String,
        successor: Option<Box<OwnerRecord>>,
    },
}

/// The voter's summary of the tower or vote history that a new owner is about to adopt.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PreparedHistory {
    /// The term of the claim, so that a late answer is not mistaken for that of a later claim.
    pub term: Term,
    pub last_vote: Option<Slot>,
    /// The block of the last Tower vote, which must be replayed before voting starts.
    pub block: Option<BlockKey>,
    pub last_vote_replayed: bool,
    /// The first slot in which all lockouts of the tower have expired.
    pub free_from: Slot,
}

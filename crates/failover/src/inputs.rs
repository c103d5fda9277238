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
    /// Asks for the vote history after claiming the identity. If none exists, no slot up to `floor` is ever voted in.
    OpenHistory { term: Term, floor: Slot },
    /// The identity's next leader slots, to be claimed in the vote store in advance.
    UpcomingSlots(UpcomingSlots),
    /// Asks to claim a leader slot that is about to begin. One that was claimed in advance is answered at once.
    ClaimSlot(Slot),
    /// Gives these unused leader slot claims back to the vote store, with all that were made in advance.
    ReturnClaims(Vec<LeaderSlotClaim>),
    Store(StoreCommand),
    /// The result of the vote store request that was in flight.
    Completed(Box<StoreResult>),
}

/// The Alpenglow votes of one decision. They are recorded together, then signed and sent.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct VoteRequest {
    /// The id for the answer. It is `None` for recorded votes that are only sent again, as nobody waits for those.
    pub id: Option<VoteRequestId>,
    pub votes: Vec<ProposedVote>,
    /// The voter's root. It will decide no new vote up to this slot.
    pub root: Slot,
    /// The time at which the voted block was frozen, for a Notarize vote that has waited for nothing else.
    pub frozen_at: Option<MonoTime>,
}

/// A command of the role driver for the vote store. Results come back as events for the role state machine.
pub enum StoreCommand {
    /// Closes the open vote store and opens this identity's. `StoreOpened` or `StoreNotOpened` is the answer.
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
    /// Sets the on-chain tower that votes are checked against while the vote store has no tower.
    AdoptChainTower {
        tower: Tower,
    },
    Release {
        reason: String,
    },
    /// Applies an operator's `failover recover` to the vote store.
    RecoveryOverride {
        recovery_override: RecoveryOverride,
        /// The reply, which is true if the vote store's records were left unchanged.
        reply: Reply<Result<bool, RecoveryRefusal>>,
    },
    /// Writes or imports agave's vote history or tower file.
    File(FileCommand),
    /// Refuses votes and leader slot claims until `Resume`. The answer comes once no such write is in flight.
    HaltVotes,
    Resume {
        permit: Permit,
    },
}

/// An operator's statement about a quarantined or lost vote store, given with `failover recover`.
pub enum RecoveryOverride {
    /// The vote store is the identity's own and has lost nothing.
    Store,
    /// The vote store may have lost votes up to `slot`. Their Tower lockouts have expired by then, and no Alpenglow
    /// vote is ever cast in those slots again.
    NoTower {
        slot: Slot,
        /// The slot of a vote newer than any lost one. If the vote store has recorded it, its records are kept.
        voted_since: Option<Slot>,
    },
    /// The vote store has lost the vote history, and the last vote was for this slot.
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

/// An observation about the identity's owner or the other machines, for automatic failover.
pub enum FailoverInput {
    /// The identity's owner wrote a heartbeat, a tower or a leader slot claim at this revision.
    OwnerWrite(Revision),
    /// A heartbeat from the identity's owner, which reports that it is able to vote.
    Heartbeat(HeartbeatRecord),
    Owner {
        record: Box<OwnerRecord>,
        revision: Revision,
    },
    Hold(Box<HoldRecord>),
    /// The direct connection to the other machine's process `peer` has closed or fallen silent, or works again.
    Link {
        peer: InstanceId,
        is_up: bool,
    },
    /// The owner of `term` has released the identity, for the `cause` that the audit log gives.
    Released {
        term: Term,
        cause: ReleaseCause,
    },
    /// The vote store has committed a heartbeat or presence record that was asked for at this time.
    Written {
        asked: MonoTime,
    },
    /// The answer to `BackgroundRequest::Poll`.
    Polled {
        asked: MonoTime,
        pulse: Box<PairActivity>,
    },
    /// The answer to `BackgroundRequest::Probe`. `pulse` is `None` if the vote store did not answer in time.
    Probed {
        asked: MonoTime,
        pulse: Option<Box<PairActivity>>,
    },
    /// The vote store refused our heartbeat after a takeover. `successor` is the new owner if that was planned.
    HeartbeatFenced {
        term: Term,
        by: String,
        successor: Option<Box<OwnerRecord>>,
    },
}

/// The voter's summary of the tower or vote history that a new owner is about to adopt.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PreparedHistory {
    /// The term in which the identity was claimed, so that a late summary is not used for a later claim.
    pub term: Term,
    pub last_vote: Option<Slot>,
    /// The block of the last Tower vote, which must be replayed before voting starts.
    pub block: Option<BlockKey>,
    pub last_vote_replayed: bool,
    /// The first slot in which all lockouts of the tower have expired.
    pub free_from: Slot,
}

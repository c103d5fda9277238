//! Defines the messages to the code that records votes and switches roles. The node and the simulator both use them.

use {
    crate::{
        store_worker::{FileCommand, StoreResult},
        upcoming::UpcomingSlots,
        voter::VoteRequestId,
    },
    tandem_coordination::{
        activity::PairActivity,
        hints::{HeartbeatRecord, HoldRecord},
    },
    tandem_fence::{
        history::ProposedVote,
        kv::Revision,
        proofs::LeaderSlotClaim,
        records::{OwnerRecord, ReleaseCause},
        tower::decision::Tower,
    },
    tandem_identity::Permit,
    tandem_role::event::{ClaimOrder, ReadId},
    tandem_tower_storage::{RecoverError, StoreError},
    tandem_types::{BlockKey, InstanceId, MonoTime, Pubkey, Slot, Term},
    tandem_vote::Decision,
};

/// A message to the voting driver, which records votes and leader slots in the vote store before they are signed.
pub enum VotingInput {
    /// Asks to record and send a Tower vote. `frozen_at` is when its bank was frozen, and `None` for a refreshed vote.
    TowerVote { decision: Box<Decision>, frozen_at: Option<MonoTime> },
    /// Asks to record and send Alpenglow votes.
    Votes(VoteRequest),
    /// Loads the Alpenglow vote history after a takeover. If there is none, or if it `lacks_votes`, votes in slots up
    /// to `floor` are forbidden.
    OpenHistory { term: Term, floor: Slot, lacks_votes: bool },
    /// The identity's next leader slots, to be claimed in the vote store in advance.
    UpcomingSlots(UpcomingSlots),
    /// Asks to reserve a leader slot that is about to begin in the vote store, unless it is reserved already.
    ClaimSlot(Slot),
    /// Releases these unused leader slots in the vote store, and also all slots that were reserved in advance.
    ReturnClaims(Vec<LeaderSlotClaim>),
    /// Holds a command of the role driver.
    Store(StoreCommand),
    /// The result of the vote store request that was in flight.
    Completed(Box<StoreResult>),
}

/// The Alpenglow votes that Votor decided in one step. They are recorded together, then signed and sent.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct VoteRequest {
    /// The id that the reply to Votor carries. It is `None` when recorded votes are only resent, which needs no reply.
    pub id: Option<VoteRequestId>,
    pub votes: Vec<ProposedVote>,
    /// The voter's root. It will decide no new vote up to this slot.
    pub root: Slot,
    /// The time at which the voted block was frozen. It is set only for a Notarize vote that the freeze triggered.
    pub frozen_at: Option<MonoTime>,
}

/// A command of the role driver for the vote store. Results come back as events for the role state machine.
pub enum StoreCommand {
    /// Closes the open vote store and opens this identity's. `StoreOpened` or `StoreNotOpened` is the answer.
    Open {
        identity: Pubkey,
    },
    /// Changes the vote account of a standby. `Open` must follow, with that account's identity.
    SetVoteAccount(Pubkey),
    Read {
        read: ReadId,
    },
    WriteIntent {
        claim: ClaimOrder,
        deadline_ms: u64,
    },
    Claim {
        claim: ClaimOrder,
        slot: Slot,
    },
    /// Records an operator's silence although this process does not own the identity.
    Silence {
        claim: ClaimOrder,
        slot: Slot,
    },
    /// Sets the on-chain tower that votes are checked against while the vote store has no newer one.
    AdoptChainTower {
        tower: Tower,
    },
    Release {
        cause: ReleaseCause,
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

/// An operator's assertion, made with `failover recover`, about a vote store that may have lost votes.
pub enum RecoveryOverride {
    /// The operator asserts that this is the right vote store for the identity, and that it has lost no vote.
    Store,
    /// The vote store may have lost votes, so its tower is discarded. The Tower lockouts of lost votes have expired by
    /// `slot`, and under Alpenglow the node never votes in a slot up to `slot`.
    NoTower {
        slot: Slot,
        /// The slot of a vote newer than any lost one. If the vote store has that vote, its tower is not discarded.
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

/// A callback that sends the reply to a request. Dropping it tells the requester that no reply will come.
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
    /// The machine that owned the identity in `term` has released it. `cause` comes from the vote store's audit log.
    Released {
        term: Term,
        cause: ReleaseCause,
    },
    /// The vote store has committed a heartbeat or status write. `asked` is when it was requested, to measure latency.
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
    /// Our heartbeat was refused because another machine owns the identity. `successor` is set for a planned handover.
    HeartbeatFenced {
        term: Term,
        by: String,
        successor: Option<Box<OwnerRecord>>,
    },
}

/// A summary of the tower or vote history that this node is about to continue after taking over the identity.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PreparedHistory {
    /// The number of the takeover that this summary is for, so that it is ignored if it arrives during a later one.
    pub term: Term,
    pub last_vote: Option<Slot>,
    /// The block of the last Tower vote, which must be replayed before voting starts.
    pub block: Option<BlockKey>,
    pub last_vote_replayed: bool,
    /// The first slot in which all lockouts of the tower have expired.
    pub free_from: Slot,
}

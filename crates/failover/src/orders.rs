//! What the shells are told: the same orders in a running node and in the simulator.

use {
    crate::{
        store_worker::{FileCommand, StoreResult},
        upcoming::UpcomingSlots,
        voter::VoteRequestId,
    },
    tandem_fence::{
        hints::{BeatRecord, HoldRecord, ReleaseCause},
        kv::Revision,
        protocol::{ClaimOptions, Pulse},
        records::OwnerRecord,
    },
    tandem_identity::Permit,
    tandem_role::event::ReadId,
    tandem_tower_storage::{Cast, LeaderSlotClaim, NotForgotten, StoreError, Tower},
    tandem_types::{BlockKey, InstanceId, Pubkey, Slot, Term, Tick},
    tandem_vote::Decision,
};

/// An input for the promise shell.
pub enum PromiseInput {
    /// Asks to record and send a Tower vote. `frozen_at` is when its bank was frozen, and `None` for a refreshed vote.
    TowerVote { decision: Box<Decision>, frozen_at: Option<Tick> },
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
    /// Holds a command of the role shell.
    Store(StoreCommand),
    /// Holds the store worker's result for the request in flight.
    Completed(Box<StoreResult>),
}

/// The Alpenglow votes of one decision. They are recorded together, then signed and sent.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct VoteRequest {
    /// Is `None` for votes that are already recorded and are only sent again. Nobody waits for an answer to those.
    pub id: Option<VoteRequestId>,
    pub votes: Vec<Cast>,
    /// The voter will decide no new vote up to this slot.
    pub root: Slot,
    /// When the block was frozen, if this is its Notarize vote and it has waited for nothing else.
    pub frozen_at: Option<Tick>,
}

/// What the role shell wants of the store; each is answered by a role event.
pub enum StoreCommand {
    /// From now on the store of this identity is meant; the one before is let go first. Answered by `StoreOpened` or `StoreNotOpened`.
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
    /// No tower in the store: votes are checked against the chain's.
    AdoptChainTower {
        tower: Tower,
    },
    Release {
        reason: String,
    },
    /// A person vouches for the store.
    Vouch {
        vouch: Vouch,
        /// Whether the store's records stay as they are.
        reply: Reply<Result<bool, NotVouched>>,
    },
    /// Writes or imports agave's vote history or tower file.
    File(FileCommand),
    /// Votes and leader slots are refused from now on until `Resume`; answered when none is in flight.
    HaltVotes,
    Resume {
        permit: Permit,
    },
}

/// What a person says of a store that is not believed.
pub enum Vouch {
    /// It is the identity's own, and has lost nothing.
    Store,
    /// It may have lost votes for slots up to this one. Tower votes bind no more by then, and no Alpenglow vote is ever
    /// cast there again.
    NoTower {
        slot: Slot,
        /// See [`PromiseStore::forget_tower`](tandem_tower_storage::PromiseStore::forget_tower).
        voted_since: Option<Slot>,
    },
    /// It has lost what the vote account has said, and the last slot of that was this one.
    LastVote(Slot),
}

/// Why a person's word changed nothing.
#[derive(Debug)]
pub enum NotVouched {
    /// No store is open here.
    NoStore,
    Store(StoreError),
    Tower(NotForgotten),
}

/// Answers whoever asked, who may have gone. Dropped, it says that there will be no answer.
pub type Reply<T> = Box<dyn FnOnce(T) + Send>;

/// What was seen of the owner and of the other machines, for automatic failover.
pub enum FailoverInput {
    /// The store changed at this revision, by the owner's hand: a beat, a tower, a leader slot.
    Sign(Revision),
    /// What an owner that may vote says of itself.
    Beat(BeatRecord),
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
        asked: Tick,
    },
    /// The answer to `Errand::Look`.
    Looked {
        asked: Tick,
        pulse: Box<Pulse>,
    },
    /// The answer to `Errand::Probe`. There is no pulse if the store did not answer in time.
    Probed {
        asked: Tick,
        pulse: Option<Box<Pulse>>,
    },
    /// A heartbeat was refused. `successor` is the new owner's record if its claim was a planned handover.
    BeatFenced {
        term: Term,
        by: String,
        successor: Option<Box<OwnerRecord>>,
    },
}

/// What the vote shell found in a tower that is to be adopted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Prepared {
    /// Of the claim it was asked for: a late answer must not pass for one to a later claim.
    pub term: Term,
    pub last_vote: Option<Slot>,
    /// Its block, where nothing may be voted before that is here.
    pub block: Option<BlockKey>,
    pub last_vote_replayed: bool,
    /// From this slot on none of its lockouts binds.
    pub free_from: Slot,
}

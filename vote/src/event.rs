//! The inputs and outputs of the Tower BFT state machine.

use {
    crate::{TowerFault, TowerState},
    std::sync::Arc,
    tandem_commitment::fork_choice,
    tandem_types::{BlockKey, Epoch, Hash, MonoTime, Pubkey, Slot, UnixMillis, UnixTimestamp},
};

/// The current monotonic and wall-clock time. The wall clock is used only for vote timestamps.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ClockReadings {
    pub mono: MonoTime,
    pub wall: UnixMillis,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Config {
    pub vote_account: Pubkey,
    /// The staked identity in the leader schedule. Its blocks count as ours, whichever failover machine produced them.
    pub identity: Pubkey,
}

#[derive(Clone, Debug)]
pub enum Event {
    /// A block was executed and frozen. Parents come before children.
    Frozen(FrozenBlock),
    /// This slot's block and its descendants were dumped, because the cluster confirmed another version.
    Purged(Slot),
    /// A vote from gossip or the vote port, whose signature and authorized voter were verified.
    GossipVote { vote_account: Pubkey, block: BlockKey },
    /// A proof that the slot's leader made more than one block.
    DuplicateSlot(Slot),
    /// This block is duplicate-confirmed according to a source other than votes, such as ancestor hashes repair.
    DuplicateConfirmed(BlockKey),
    /// The vote store has durably recorded this vote while we own the identity, so it enters the tower.
    Recorded { id: DecisionId },
    /// The vote store has not recorded this vote and never will, so it is discarded.
    Refused { id: DecisionId },
    /// This node may start voting with this tower.
    Adopt(AdoptedTower),
    /// This node must stop voting until the next `Adopt`.
    StandDown,
    /// The time that `Voter::next_deadline` returned has passed.
    Timer,
}

/// The tower that a machine loads from the vote store when it takes over the identity.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct AdoptedTower {
    pub tower: TowerState,
    /// The newest vote of `tower` with its bank hash. It is `None` exactly if the tower has no votes.
    pub last_vote: Option<LastVote>,
    pub last_timestamp: Option<VoteTime>,
    /// The slots of `tower` that are in our root bank's `SlotHistory` sysvar. The fork tree starts at the root, so
    /// without them an old vote on the rooted chain would look like a vote on another fork.
    pub rooted: Vec<Slot>,
    /// For a tower taken from the on-chain vote account, the slot up to which it may lack votes of ours that never
    /// landed. This node has waited for their lockouts to expire, so seeing such a vote does not stop it from voting.
    pub outlived: Option<Slot>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LastVote {
    pub block: BlockKey,
    pub block_id: Hash,
    pub timestamp: Option<UnixTimestamp>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct VoteTime {
    pub slot: Slot,
    pub unix: UnixTimestamp,
}

#[derive(Clone, Debug)]
pub struct FrozenBlock {
    pub key: BlockKey,
    pub parent: BlockKey,
    pub block_id: Hash,
    pub last_blockhash: Hash,
    pub block_height: u64,
    pub epoch: Epoch,
    pub leader: Pubkey,
    /// The state in this block of every vote account that has stake in `epoch`.
    pub votes: Vec<LandedVote>,
    pub total_stake: u64,
    /// Our own vote account, staked or not; `None` if it does not exist in this block.
    pub our_landed: Option<OurVote>,
}

/// One vote account's stake and tower in a frozen bank. An unchanged tower is shared between blocks through its `Arc`.
#[derive(Clone, Debug)]
pub struct LandedVote {
    pub vote_account: Pubkey,
    pub node: Pubkey,
    pub stake: u64,
    pub tower: Arc<TowerState>,
}

#[derive(Clone, Debug)]
pub struct OurVote {
    pub tower: Arc<TowerState>,
    pub timestamp: Option<VoteTime>,
}

/// The id of a vote decision, which distinguishes the vote store's reply to it from stale replies.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct DecisionId(pub u64);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DecisionKind {
    Vote,
    /// A resend of the last vote with a newer blockhash, because it has not landed.
    Refresh,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Decision {
    pub id: DecisionId,
    pub kind: DecisionKind,
    pub slot: Slot,
    pub hash: Hash,
    pub block_id: Hash,
    pub tower: TowerState,
    pub timestamp: Option<UnixTimestamp>,
    pub recent_blockhash: Hash,
    /// Whether the vote switches forks, and so is sent as `TowerSyncSwitch` with an all-zero proof hash.
    pub switch: bool,
}

impl Decision {
    /// Returns the slot and bank hash that the vote is for.
    pub fn block(&self) -> BlockKey {
        BlockKey::new(self.slot, self.hash)
    }
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Effect {
    /// Record this vote, and only then sign and send it. No other vote is decided until `Recorded` or `Refused`.
    Decide(Decision),
    /// Build our next block on this one. Emitted when that choice changes, or `Voter::may_lead` becomes true for it.
    Reset {
        to: BlockKey,
    },
    /// This block is our new root, so all forks that do not descend from it can be pruned.
    Root(BlockKey),
    /// More than 2/3 of the stake voted for exactly this block, and we have frozen it too.
    OptimisticallyConfirmed(BlockKey),
    /// Over 52 % of the stake voted for this block or its descendants, so other blocks of its slot must be dumped.
    DuplicateConfirmed(BlockKey),
    /// More than 2/3 of the stake has this slot or a later one as its root.
    SupermajorityRoot(Slot),
    /// A voting rule forbids a vote for the heaviest block. This is emitted when the reason changes.
    Held(HoldReason),
    /// Voting stops until the next `Event::Adopt`, because our tower is malformed or lacks a vote that we have cast.
    Quarantine(Quarantine),
    Ignored(IgnoreReason),
}

impl From<fork_choice::Effect> for Effect {
    fn from(emitted: fork_choice::Effect) -> Self {
        match emitted {
            fork_choice::Effect::OptimisticallyConfirmed(block) => Self::OptimisticallyConfirmed(block),
            fork_choice::Effect::DuplicateConfirmed(block) => Self::DuplicateConfirmed(block),
            fork_choice::Effect::SupermajorityRoot(slot) => Self::SupermajorityRoot(slot),
            fork_choice::Effect::Ignored(what) => Self::Ignored(IgnoreReason::Followed(what)),
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[doc(alias = "HeaviestForkFailures")]
pub enum HoldReason {
    /// An earlier vote on another fork forbids slots up to and including `until`.
    LockedOut { slot: Slot, by: Slot, until: Slot },
    /// The tower's root is not an ancestor of the block, because our ledger is behind the tower or on another fork.
    RootMissing { slot: Slot, root: Slot },
    /// The threshold check failed: too little stake voted for `deep`, which would be our ninth newest vote.
    Threshold { slot: Slot, deep: Slot, stake: u64, total: u64 },
    /// Too little stake is locked out on other forks for us to leave ours.
    Switch { slot: Slot, stake: u64, total: u64 },
    /// The last vote's fork contains a duplicate block that is not confirmed yet.
    DuplicateRollback { slot: Slot, duplicate: Slot },
    /// The fork contains our own block `own`, which has not propagated to a third of the stake yet.
    NotPropagated { slot: Slot, own: Slot },
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Quarantine {
    /// A frozen block contains a vote by our vote account that is missing from our tower.
    ChainAhead { ours: Option<Slot>, on_chain: Slot, block: BlockKey },
    /// Gossip carries a vote by our vote account that is missing from our tower.
    GossipAhead { ours: Option<Slot>, seen: BlockKey },
    /// The tower that was loaded at takeover cannot result from any sequence of legal votes.
    Malformed(TowerFault),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum IgnoreReason {
    /// Fork choice ignored a frozen block or a vote.
    Followed(fork_choice::IgnoreReason),
    /// The vote store replied to a decision that is no longer pending.
    StaleAnswer(DecisionId),
}

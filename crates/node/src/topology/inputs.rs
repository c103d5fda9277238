//! What goes over the links: an enum for each stage that others tell something.

use {
    crate::stages::replay::snapshots::Due,
    std::sync::Arc,
    tandem_accounts::StoreError,
    tandem_admin::RoleRequest,
    tandem_bank::{Bank, RootView},
    tandem_block_engine::bam::{Refusal, Reply},
    tandem_bls::AggregateSignature,
    tandem_entry::Footer,
    tandem_failover::orders::{FailoverInput, Prepared},
    tandem_gossip::Publication,
    tandem_identity::Permit,
    tandem_shred::Shred,
    tandem_tower_storage::{LeaderSlotClaim, PromisedAt},
    tandem_types::{BlockKey, Pubkey, Slot, Tick, VersionedTransaction},
    tandem_votor::{Block, Certificate},
    tandem_wire::contact_info::ContactInfo,
};

/// To gossip.
pub enum GossipCommand {
    /// We show ourselves as this node from now on.
    SetIdentity(Box<ContactInfo>),
    PublishVote {
        slot: Slot,
        transaction: VersionedTransaction,
    },
    Publish(Publication),
}

/// To the shred stage, the ledger's one writer.
pub enum ShredInput {
    /// A repair answer whose nonce was ours.
    Repaired(Shred),
    /// The other machine of the pair forwarded this shred, or it came during the start. It is not verified yet.
    Relayed(Shred),
    /// Cut and signed here, under a leader-slot claim: kept, then sent.
    Own {
        slot: Slot,
        /// Where that claim stands.
        at: PromisedAt,
        data: Vec<Shred>,
        code: Vec<Shred>,
    },
    /// Facts about blocks, to be kept.
    Frozen {
        key: BlockKey,
        /// When it was.
        at: Tick,
    },
    Root(Slot),
    Dead(Slot),
    /// The cluster confirmed another version: forget ours and fetch that one.
    Dump(Slot),
    /// The same, and here it is.
    Replace {
        slot: Slot,
        shreds: Vec<Shred>,
    },
}

/// An Alpenglow message that the other machine of the pair forwarded. It is not verified yet.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RelayedMessage {
    /// The identity that cast the vote, or `None` for a certificate.
    pub voter: Option<Pubkey>,
    pub bytes: Vec<u8>,
}

/// To repair.
pub enum RepairInput {
    /// Replay wants this slot, or its parent, and it is not here.
    Wanted(Slot),
    /// Votor lacks this block, which is safe to notarize or certified.
    Candidate(Block),
    /// Under Alpenglow: there is a certificate for this block.
    Certified { block: Block, is_final: bool },
}

/// To replay.
pub enum ReplayInput {
    /// The ledger has more consecutive data of a slot.
    Progress(tandem_ledger::Progress),
    /// Our producer makes this block: it comes as `OwnFrozen` or `OwnAbandoned`.
    OwnBegun {
        slot: Slot,
        parent: Slot,
    },
    OwnFrozen {
        bank: Arc<Bank>,
        records: Vec<tandem_chain::TransactionRecord>,
    },
    OwnAbandoned {
        slot: Slot,
    },
    Root(BlockKey),
    /// The root stage's answer.
    RootWritten(Result<(), StoreError>),
    DuplicateConfirmed(BlockKey),
    /// Under Alpenglow: the version of this slot that the cluster agreed on, in place of ours.
    Version {
        block: Block,
        shreds: Vec<Shred>,
    },
    Disagreed(Disagreed),
    /// Under Alpenglow: this block is finalized and dead. The blockstore has all of it, and its parent is frozen.
    FinalizedDead(Block),
    /// Under Alpenglow: this block is finalized, and its id proves a shred that cannot be parsed.
    Unreadable(Block, tandem_shred::Reject),
}

/// Under Alpenglow: the cluster agreed on this block, and it is dead here, though it was fetched.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Disagreed {
    pub block: Block,
    /// The block is finalized and is not fetched any more. Otherwise only replay knows whether to give up.
    pub is_last: bool,
}

/// News of the chain for the stage that follows it: the follow stage under Alpenglow, the Tower stage under Tower BFT.
pub enum ChainInput {
    Frozen {
        bank: Arc<Bank>,
        at: Tick,
    },
    /// Votes seen in gossip or on the vote port; signatures checked.
    SeenVotes(Vec<(Pubkey, BlockKey)>),
    Purged(Slot),
    DuplicateSlot(Slot),
    /// By a certificate of Alpenglow.
    Final(Block),
    /// Under Alpenglow: the window that begins with `first` may be built on this block.
    ParentReady {
        first: Slot,
        parent: Block,
    },
}

/// News of blocks for the Votor stage, which votes under Alpenglow.
pub enum VotorInput {
    /// Replay names the parent, because a bank forgets it once it is rooted.
    Frozen { block: Block, parent: Block, at: Tick },
    /// The next `Frozen` is of this finalized block, which breaks a rule of form and must not get our Notarize.
    Malformed { block: Block, parent: Block },
    /// Repair has all shreds of this block, which replay may never execute.
    Received { block: Block, parent: Block },
    /// From a block's footer; checked.
    Certificates(Vec<Certificate<AggregateSignature>>),
    /// Our producer has begun this block, and wants to know what to say of votes at its end.
    OwnBegun(Slot),
}

/// To the producer.
pub enum ProducerInput {
    /// Build the next block on this one.
    Reset {
        bank: Arc<Bank>,
        propagated: bool,
    },
    /// Under Alpenglow: the window that begins with `first` may be built on this block.
    ParentReady {
        first: Slot,
        parent: Block,
    },
    /// Under Alpenglow: something to build on.
    Frozen(Arc<Bank>),
    /// Under Alpenglow: what the votes give for the footer of this slot.
    Votes {
        slot: Slot,
        footer: Box<Footer>,
    },
    SlotClaimed(LeaderSlotClaim),
    SlotRefused(Slot),
    /// The ledger refused our shreds of this slot: another version of it is known.
    OwnRefused(Slot),
    /// The role machine lets this node lead for `identity`.
    Allow {
        identity: Pubkey,
        permit: Permit,
        /// The previous owner makes the blocks up to this slot.
        after: Option<Slot>,
    },
    Halt {
        abandon: bool,
    },
}

/// A transaction that wants into a block: wire bytes checked, signatures verified.
pub struct VerifiedTransaction {
    pub transaction: VersionedTransaction,
    /// What it takes in an entry.
    pub bytes: u64,
    pub message_hash: tandem_types::Hash,
    pub is_vote: bool,
}

/// Holds a verified transaction for the forwarding stage, as it came over the wire.
pub struct Forward {
    pub to: Destination,
    pub bytes: bytes::Bytes,
}

/// Says whose forwards port gets a transaction.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Destination {
    /// The TPU forwards port of the leader two slots ahead.
    Leader,
    /// The TPU forwards port that gossip has for the identity of our vote account, which is the pair's owner.
    Identity,
}

/// Holds what the block engine stage gives to the producer. A number is the generation of its supplier.
pub enum Supplied {
    /// The supplier has changed.
    Change,
    /// Holds the one to five distinct transactions of a bundle, in their order.
    Bundle(u64, Vec<VerifiedTransaction>),
    Batch(u64, VerifiedBatch),
}

/// Holds a batch of BAM after its signatures were checked.
pub struct VerifiedBatch {
    pub last_slot: Slot,
    pub is_atomic: bool,
    pub transactions: Result<Vec<VerifiedTransaction>, Refusal>,
    pub reply: Reply,
}

/// The other machine of the pair sends these to the earnings stage.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum EarningsMessage {
    /// Asks for the records of the blocks from this slot on.
    Request(Slot),
    /// Holds a `BlockDetail` as JSON.
    Record(Vec<u8>),
}

/// To the role stage.
pub enum RoleInput {
    Event(tandem_role::event::Event),
    Request(RoleRequest),
    /// The store answered a claim: its tower and watermark, for adoption.
    Claimed(Box<tandem_tower_storage::Claim>),
    /// The vote stage looked at the tower to adopt.
    Prepared(Prepared),
    /// The producer has no slot in production and starts none.
    ProducerHalted,
    SeenElsewhere {
        alive: bool,
    },
    Failover(FailoverInput),
    /// A newer snapshot is here. The node starts again from it, unless it has claimed the identity meanwhile.
    RestartIfStandby,
}

/// To the snapshot stage: a root to be written down. As long as it is not, the accounts' log gives back no space.
pub struct SnapshotOrder {
    pub root: RootView,
    pub due: Due,
}

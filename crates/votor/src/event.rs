//! The inputs and outputs of the Votor state machine.

use {
    crate::{Block, Epoch},
    std::{fmt::Debug, sync::Arc},
    tandem_bls::{AggregateSignature, CertificateType, Vote},
    tandem_types::Slot,
};

/// An aggregatable signature, whose default is the empty sum. Nodes use BLS, and simulations a cheaper type.
pub trait Signatures: Clone + PartialEq + Debug + Default {
    fn add(&mut self, other: &Self);
}

impl Signatures for AggregateSignature {
    fn add(&mut self, other: &Self) {
        Self::add(self, other);
    }
}

#[derive(Clone, PartialEq, Debug)]
pub struct Certificate<S> {
    pub proves: CertificateType,
    pub signature: S,
    /// The signers' ranks, encoded by `tandem_bls::bitmap`.
    pub signers: Arc<[u8]>,
}

#[derive(Clone, Debug)]
pub enum Event<S> {
    /// A verified vote, with the voter's rank in the slot's epoch. Our own votes arrive this way too, but only once
    /// they are recorded and signed, because the pool's votes leave the node in certificates.
    Vote { rank: usize, vote: Vote, signature: S },
    /// One vote from several ascending ranks. Only the aggregate signature was verified, so all count or none.
    Votes { ranks: Vec<usize>, vote: Vote, signature: S },
    /// A certificate from a peer or a block footer, whose signature, stake and signers were verified.
    Certificate(Certificate<S>),
    /// All shreds of this block have arrived. It may not be replayed yet.
    Received { block: Block, parent: Block },
    /// Replay has frozen a received block. Parents come before children.
    Frozen(Block),
    /// A received block is malformed, and is replayed only because the cluster has finalized it. This event precedes
    /// its `Frozen`. The block may become the root, but we vote Skip in place of Notarize.
    Malformed(Block),
    /// The vote store has durably recorded the votes of this `Effect::Record`, and they are being sent.
    Recorded(RecordId),
    /// The vote store refused this `Effect::Record`, as we no longer own the identity. Voting stops until `Adopt`.
    Refused(RecordId),
    /// This node may start voting, bound by this vote history.
    Adopt(AdoptedHistory),
    /// This node must stop voting until the next `Adopt`.
    StandDown,
    /// The validator set of a later epoch.
    Epoch(Epoch),
    /// The time that `Voter::next_deadline` returned has passed.
    Timer,
}

/// The vote history that a node adopts with the identity. Each earlier vote store write is in it or failed for good.
#[derive(Clone, Debug, Default)]
pub struct AdoptedHistory {
    /// The recorded votes from the root slot on. Notarizing the root's child may depend on our vote for the root.
    pub votes: Vec<Vote>,
    /// The slot at or below which no new vote is cast, because the history may lack earlier votes there.
    pub floor: Slot,
}

/// A vote that was decided. It must not leave the node until the vote store has recorded it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Proposal {
    pub vote: Vote,
    /// The block's parent, for a Notarize vote. Within a leader window the vote store checks that we notarized it too.
    pub parent: Option<Block>,
}

/// The id of an `Effect::Record`, which distinguishes its reply from stale ones.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct RecordId(pub u64);

#[derive(Clone, PartialEq, Debug)]
pub enum Effect<S> {
    /// Record these votes of one leader window atomically. Only then sign and broadcast them, and feed them back as
    /// `Event::Vote`. Requests must be recorded in order.
    Record {
        id: RecordId,
        votes: Vec<Proposal>,
        /// The root when the votes were decided. Only the first request after a takeover has votes at or below it.
        root: Slot,
    },
    /// Sign and send this already recorded vote again. Our own pool may not have it yet.
    Repeat(Vote),
    /// Broadcast this certificate, which was just built, newly received, or is due for a resend.
    Certificate(Certificate<S>),
    /// Repair this block, which has enough votes to matter and which this node lacks.
    Fetch(Block),
    /// The leader window that begins at `slot` may be built on `parent`.
    ParentReady {
        slot: Slot,
        parent: Block,
    },
    /// The cluster has finalized this block, which may not be replayed yet.
    Finalized(Block),
    /// This block is finalized and frozen, so all forks that do not descend from it can be pruned.
    Root(Block),
    /// The cluster or our own vote history has violated safety, so no later decision can be trusted.
    Fault(Fault),
    Ignored(IgnoreReason),
}

/// A safety violation, which cannot happen while less than 20 % of the stake is faulty.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Fault {
    #[error("two blocks of slot {0} are notarized")]
    TwoNotarized(Slot),
    #[error("more than four blocks of slot {0} are certified")]
    TooManyBlocks(Slot),
    #[error("slot {0} is both finalized and skipped")]
    FinalAndSkipped(Slot),
    #[error("the final block of slot {0} does not descend from our root")]
    Fork(Slot),
    #[error("our vote history has conflicting or incomplete votes for slot {0}")]
    Record(Slot),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum IgnoreReason {
    /// The slot is already decided, or too far ahead.
    OutOfRange(Slot),
    UnknownEpoch(Slot),
    UnknownRank(usize),
    /// The pool already has this vote or certificate, or a stronger certificate.
    Known,
    /// The vote conflicts with an earlier one of this validator. Agave bans the sender for ten seconds.
    Contradiction {
        rank: usize,
        vote: Vote,
    },
    /// The block was never reported with `Event::Received`.
    UnknownBlock(Block),
    StaleAnswer(RecordId),
}

/// A change in the consensus pool that the voting rules must react to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum PoolEvent {
    /// This block has enough Notarize and NotarizeFallback votes to be built on.
    Certified(Block),
    ParentReady {
        slot: Slot,
        parent: Block,
    },
    Finalized(Block),
    /// This slot has become SafeToNotar for a block or SafeToSkip, which allows a fallback vote.
    Safe(Slot),
}

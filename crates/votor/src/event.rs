//! What goes into the machine and what comes out.

use {
    crate::{Block, Epoch},
    std::{fmt::Debug, sync::Arc},
    tandem_bls::{AggregateSignature, Certified, Vote},
    tandem_types::Slot,
};

/// Signatures that add up to one, as BLS's do. The default is nobody's. (Who simulates many voters takes something cheaper.)
pub trait Signatures: Clone + PartialEq + Debug + Default {
    /// Adds those of `other`.
    fn add(&mut self, other: &Self);
}

impl Signatures for AggregateSignature {
    fn add(&mut self, other: &Self) {
        Self::add(self, other);
    }
}

#[derive(Clone, PartialEq, Debug)]
pub struct Certificate<S> {
    pub proves: Certified,
    pub signature: S,
    /// Whose signatures these are, as `tandem_bls::bitmap` writes it.
    pub signers: Arc<[u8]>,
}

#[derive(Clone, Debug)]
pub enum Event<S> {
    /// Somebody's vote. Its signature was checked, and `rank` is the sender's in the epoch of the vote's slot. Our own come in this way too, once
    /// they are recorded and signed, and not before: what is in the pool leaves in certificates.
    Vote { rank: usize, vote: Vote, signature: S },
    /// The same of several, in ascending order, of whose signatures only the sum was checked. A part of it may be false, so all count or none.
    Votes { ranks: Vec<usize>, vote: Vote, signature: S },
    /// It was checked: signature, stake and signers. From others, or from a block's footer.
    Certificate(Certificate<S>),
    /// All of this block is here, executed or not.
    Received { block: Block, parent: Block },
    /// A block that was received is executed and frozen. Parents come before children.
    Frozen(Block),
    /// A block that was received breaks a rule of form, and is executed only because it is finalized. This comes before
    /// its `Frozen`. The block may become the root, but gets Skip in place of Notarize.
    Malformed(Block),
    /// What was asked for in `Effect::Record` is durable under our term, and goes out.
    Recorded(RecordId),
    /// It is not, and never will be: the term is over. Nothing is decided until the next `Adopt`.
    Refused(RecordId),
    /// We may vote, bound by this record.
    Adopt(Record),
    /// Decide nothing until the next `Adopt`.
    StandDown,
    /// Who may vote in a later epoch.
    Epoch(Epoch),
    /// `Voter::next_deadline` has passed.
    Timer,
}

/// All that was ever recorded for our vote account and may still matter. Every write before it has an outcome, and is in it or will never be.
#[derive(Clone, Debug, Default)]
pub struct Record {
    /// From the root's slot on: the block behind it may continue the one that we notarized there.
    pub votes: Vec<Vote>,
    /// No slot up to and including this one is voted in, whatever the record has of it: somebody may have, and it was lost.
    pub floor: Slot,
}

/// A vote that was decided. Nobody but ourselves may hear of it until it is recorded.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Proposal {
    pub vote: Vote,
    /// What the block is built on, if this notarizes one: the store checks that we notarized that one too where the rules ask for it.
    pub parent: Option<Block>,
}

/// Tells a late answer from one that is waited for.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct RecordId(pub u64);

#[derive(Clone, PartialEq, Debug)]
pub enum Effect<S> {
    /// Record these together, before anything else is done with them; then sign them, send them to all, and give them back as `Event::Vote`. They
    /// are of one window. What is proposed first is to be recorded first.
    Record {
        id: RecordId,
        votes: Vec<Proposal>,
        /// When they were decided. Nothing is proposed any more for slots up to this one.
        root: Slot,
    },
    /// This one is in the record: sign it and send it again. It may be new to our own pool too.
    Repeat(Vote),
    /// To be sent to all: completed here, seen for the first time, or wanted again.
    Certificate(Certificate<S>),
    /// Others hold this block for good, and it is not here.
    Fetch(Block),
    /// The window that begins with this slot may be built on this block.
    ParentReady {
        slot: Slot,
        parent: Block,
    },
    /// Final in the whole cluster, frozen here or not.
    Finalized(Block),
    /// Final and frozen: what does not descend from it can be dropped.
    Root(Block),
    /// The cluster contradicts itself, or we do. Nothing that is decided after this can be trusted.
    Fault(Fault),
    Ignored(Ignored),
}

/// What cannot be while less than a fifth of the stake is faulty.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Fault {
    #[error("two blocks of slot {0} are notarized")]
    TwoNotarized(Slot),
    #[error("more than four blocks of slot {0} may be built upon")]
    TooManyBlocks(Slot),
    #[error("slot {0} has a final block, and may be skipped")]
    FinalAndSkipped(Slot),
    #[error("the final block of slot {0} does not descend from our root")]
    Fork(Slot),
    #[error("nobody can have cast what our record has of slot {0}")]
    Record(Slot),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Ignored {
    /// Nothing is left to decide there, or it is too far ahead.
    OutOfRange(Slot),
    /// Nobody has told us who may vote in this slot.
    UnknownEpoch(Slot),
    /// There are not so many voters.
    UnknownRank(usize),
    /// The same vote, certificate, or a stronger certificate is here.
    Known,
    /// This voter has said something that forbids it. Agave bans whoever sends such a vote for ten seconds.
    Contradiction {
        rank: usize,
        vote: Vote,
    },
    /// It was never received.
    UnknownBlock(Block),
    StaleAnswer(RecordId),
}

/// What one more vote or certificate has changed: from the pool to the rules for our own votes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum News {
    /// Enough of the stake notarized this block, first or as a fallback: it may be built upon.
    Certified(Block),
    ParentReady {
        slot: Slot,
        parent: Block,
    },
    Finalized(Block),
    /// So many voted for a block of this slot, or to skip it, that to help them can do no harm.
    Safe(Slot),
}

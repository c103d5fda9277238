//! When each vote may be cast. A vote that was decided counts as cast at once, recorded or not: nothing that contradicts it is decided while it waits.
//!
//! | vote | needs |
//! |---|---|
//! | Notarize | no first vote in the slot; the block is executed; it begins a window on a ready parent, or is final, or continues the block that we notarized |
//! | Skip | no first vote in the slot, and no final block; a block of the window is late, or a fallback was needed in it. All slots of the window that are left go with it |
//! | Skip | no first vote in the slot; its finalized block, or an earlier one of the window, breaks a rule of form |
//! | Finalize | the block that we notarized is notarized by the cluster, and we have helped nothing else |
//! | NotarizeFallback | a first vote for something else; enough for this block; it begins a window, or is here and continues a certified one; no Finalize |
//! | SkipFallback | a Notarize; no block can be final in one round; no Finalize |

use {
    crate::{
        Block, Fault, Proposal, Record, RecordId, Signatures,
        block::{begins_window, window},
        blocks::Blocks,
        cast::{Cast, FALLBACKS_MAX, Refusal},
        pool::Pool,
        timers::Timers,
    },
    std::collections::{BTreeMap, BTreeSet},
    tandem_bls::Vote,
    tandem_types::{BlockId, Slot, Tick},
};

/// What we have said under the record that we adopted.
#[derive(Debug, Default)]
pub(crate) struct Mandate {
    floor: Slot,
    own: BTreeMap<Slot, Own>,
    /// Decided, and asked to be recorded.
    waiting: BTreeMap<RecordId, Vec<Proposal>>,
    /// Decided just now.
    decided: Vec<Proposal>,
}

#[derive(Debug, Default)]
struct Own {
    cast: Cast,
    recorded: Vec<Vote>,
}

/// What the rules look at.
pub(crate) struct Sight<'a, S> {
    pub now: Tick,
    pub root: Slot,
    pub pool: &'a Pool<S>,
    pub blocks: &'a Blocks,
    pub timers: &'a Timers,
}

impl Mandate {
    /// Bound by all that the record has.
    pub fn new(record: Record) -> Result<Self, Fault> {
        let mut mandate = Self { floor: record.floor, ..Self::default() };
        for vote in record.votes {
            let own = mandate.own.entry(vote.slot()).or_default();
            match own.cast.add(vote) {
                Ok(()) => own.recorded.push(vote),
                Err(Refusal::Known) => {}
                Err(Refusal::Contradiction) => return Err(Fault::Record(vote.slot())),
            }
        }
        // Whatever else is said of a slot comes after a first vote: a record without one has lost something.
        let torn = mandate.own.iter().find(|(_, own)| !own.cast.has_voted()).map(|(slot, _)| *slot);
        torn.map_or(Ok(mandate), |slot| Err(Fault::Record(slot)))
    }

    /// Decides all that is to be decided in the window of `slot`.
    pub fn settle<S: Signatures>(&mut self, slot: Slot, sight: &Sight<'_, S>) {
        let open: Vec<Slot> = window(slot).filter(|slot| *slot > sight.root.max(self.floor)).collect();
        // Whoever is behind has not executed what others made final: to skip that helps nobody, and the block can still be notarized, which is paid.
        let is_undecided = |slot: &Slot| *slot > sight.pool.finalized();
        let undecided: Vec<Slot> = open.iter().copied().filter(is_undecided).collect();
        // Without a Notarize for a malformed block, we can notarize no later block of its window either.
        if let Some(first) = open.iter().position(|slot| sight.blocks.has_malformed(*slot)) {
            self.skip_the_rest(&open[first..]);
        }
        loop {
            let before = self.decided.len();
            for slot in &open {
                self.notarize(*slot, sight);
                self.finalize(*slot, sight);
            }
            let is_late = |slot: &Slot| sight.timers.is_late(*slot, sight.now) && !self.cast(*slot).has_voted();
            if undecided.iter().any(is_late) {
                self.skip_the_rest(&undecided);
            }
            for slot in &open {
                self.fall_back(*slot, &undecided, sight);
            }
            // One vote can allow the next one, in the same slot or in the next.
            if self.decided.len() == before {
                return;
            }
        }
    }

    /// Votes for the blocks that were rooted during the handover, when no machine could. Such a vote changes nothing in
    /// consensus and is still rewarded. `rooted` maps each block to its parent.
    pub fn notarize_rooted(&mut self, rooted: &BTreeMap<Block, Block>, root: Slot) {
        // After a longer pause the identity may have voted through other software, of which the history knows nothing.
        if self.floor + HANDOVER_SLOTS_MAX < root {
            return;
        }
        let floor = self.floor;
        for (block, parent) in rooted.iter().filter(|(block, _)| block.slot > floor) {
            let Block { slot, id } = *block;
            let proposal = Proposal { vote: Vote::Notarize { slot, block: id }, parent: Some(*parent) };
            let continues_own = parent.slot + 1 == slot && self.cast(parent.slot).notarize == Some(parent.id);
            if !self.cast(slot).has_voted() && (begins_window(slot) || continues_own) {
                self.propose(proposal);
            }
        }
    }

    /// What was decided since the last call.
    pub fn take_decided(&mut self, id: RecordId) -> Option<Vec<Proposal>> {
        let votes = std::mem::take(&mut self.decided);
        (!votes.is_empty()).then(|| {
            self.waiting.insert(id, votes.clone());
            votes
        })
    }

    /// `false`: nothing waits under this number.
    pub fn handle_recorded(&mut self, id: RecordId) -> bool {
        let votes = self.waiting.remove(&id);
        for Proposal { vote, .. } in votes.iter().flatten() {
            if let Some(own) = self.own.get_mut(&vote.slot()) {
                own.recorded.push(*vote);
            }
        }
        votes.is_some()
    }

    /// Whether this record was asked for and not answered.
    pub fn is_waiting_for(&self, id: RecordId) -> bool {
        self.waiting.contains_key(&id)
    }

    /// Our votes that may be sent as often as we like.
    pub fn recorded(&self, slot: Slot) -> &[Vote] {
        self.own.get(&slot).map_or(&[], |own| &own.recorded)
    }

    /// Slots above `slot` that we voted in, and may speak of. In the closed one we say nothing new.
    pub fn slots_after(&self, slot: Slot) -> BTreeSet<Slot> {
        let from = slot.saturating_add(1).max(self.floor);
        self.own.range(from..).map(|(slot, _)| *slot).collect()
    }

    /// The root's own vote stays: the block behind it may continue it.
    pub fn prune(&mut self, root: Slot) {
        self.own = self.own.split_off(&root);
    }

    fn notarize<S: Signatures>(&mut self, slot: Slot, sight: &Sight<'_, S>) {
        // What is final had a ready parent, though the certificates that say so may never come here.
        let final_block = sight.pool.proofs.of(slot).final_block();
        let may_follow = |block: BlockId, parent: Block| {
            if begins_window(slot) {
                final_block == Some(block) || sight.pool.proofs.is_ready(slot, parent)
            } else {
                parent.slot + 1 == slot && self.cast(parent.slot).notarize == Some(parent.id)
            }
        };
        if self.cast(slot).has_voted() {
            return;
        }
        if let Some((block, parent)) = sight.blocks.frozen(slot).find(|(block, parent)| may_follow(*block, *parent)) {
            self.propose(Proposal { vote: Vote::Notarize { slot, block }, parent: Some(parent) });
        }
    }

    fn finalize<S: Signatures>(&mut self, slot: Slot, sight: &Sight<'_, S>) {
        let own = self.cast(slot);
        let is_notarized = own.notarize.is_some_and(|block| sight.pool.proofs.of(slot).is_notarized(block));
        if is_notarized && !own.finalize && !own.has_helped_others() {
            self.decide(Vote::Finalize { slot });
        }
    }

    fn skip_the_rest(&mut self, undecided: &[Slot]) {
        for slot in undecided {
            if !self.cast(*slot).has_voted() {
                self.decide(Vote::Skip { slot: *slot });
            }
        }
    }

    fn fall_back<S: Signatures>(&mut self, slot: Slot, undecided: &[Slot], sight: &Sight<'_, S>) {
        let own = self.cast(slot);
        if !own.has_voted() || own.finalize {
            return;
        }
        let is_other = |block: &BlockId| own.notarize != Some(*block) && !own.notarize_fallback.contains(block);
        let may_stand = |id: &BlockId| begins_window(slot) || sight.continues_certified(Block { slot, id: *id });
        let blocks = sight.pool.safe_to_notarize(slot).filter(is_other).filter(may_stand);
        let blocks: Vec<BlockId> = blocks.take(FALLBACKS_MAX - own.notarize_fallback.len()).collect();
        let may_skip = own.notarize.is_some() && !own.skip_fallback && sight.pool.is_safe_to_skip(slot);
        if blocks.is_empty() && !may_skip {
            return;
        }
        self.skip_the_rest(undecided);
        for block in blocks {
            self.decide(Vote::NotarizeFallback { slot, block });
        }
        if may_skip {
            self.decide(Vote::SkipFallback { slot });
        }
    }

    fn cast(&self, slot: Slot) -> &Cast {
        self.own.get(&slot).map_or(NOTHING, |own| &own.cast)
    }

    fn decide(&mut self, vote: Vote) {
        self.propose(Proposal { vote, parent: None });
    }

    fn propose(&mut self, proposal: Proposal) {
        let vote = proposal.vote;
        let added = self.own.entry(vote.slot()).or_default().cast.add(vote);
        assert_eq!(added, Ok(()), "{vote:?} contradicts what we have cast");
        self.decided.push(proposal);
    }
}

impl<S: Signatures> Sight<'_, S> {
    fn continues_certified(&self, block: Block) -> bool {
        let parent = self.blocks.parent(block);
        parent.is_some_and(|parent| self.pool.proofs.of(parent.slot).is_certified(parent.id))
    }
}

/// The vote history counts as that of a handover if it was written at most this many slots ago.
const HANDOVER_SLOTS_MAX: Slot = 32;

const NOTHING: &Cast =
    &Cast { notarize: None, skip: false, notarize_fallback: Vec::new(), skip_fallback: false, finalize: false };

//! Times block production under Alpenglow. A leader window has four slots, and begins at its first `ParentReady`.
//!
//! ```text
//!   ParentReady 8 ──► ClaimSlot 8 ──► Start 8 ──► its time is over: End 8 ──► Frozen 8 ──► Start 9 ─► ... ─► End 11
//!                                       │ at once: ClaimSlot 9
//!                                       ▼
//!                     ParentReady 12 before the end: the cluster has gone on without us
//! ```
//!
//! Deadlines count from the first `ParentReady`, like the voters' timeouts. Each block builds on the previous one, so
//! a slot without a block ends the window (core/src/block_creation_loop.rs: produce_window). Unlike in agave, a node
//! that takes over within a window continues from its predecessor's last block, if that is replayed in time.
//!
//! With fast leader handover (SIMD-0337) the first block starts as soon as the previous window's last block is frozen.
//! It has no deadline and gets no footer until `ParentReady` settles its parent:
//!
//! ```text
//!   OptimisticParent 7 ──► ClaimSlot 8 ──► StartEarly 8 ─┬─ ParentReady on 7 ──► ConfirmParent ─┬─► End 8
//!                                                        └─ ParentReady on 6 ──► UpdateParent ──┘
//! ```

use {
    crate::{AbandonReason, Effect, Event, production_state::ProductionState},
    std::{
        collections::{BTreeMap, BTreeSet},
        time::Duration,
    },
    tandem_types::{Block, BlockId, MonoTime, NUM_CONSECUTIVE_LEADER_SLOTS, Slot},
};

/// A ParentReady event, which allows a leader window to be built on `parent`. One window may have several ready
/// parents, and their events may be sent again after this node changes its identity.
#[derive(Clone, Copy, Debug)]
pub struct ReadyParent {
    /// The first slot of the leader window, which is 1 for the window of the genesis block.
    pub first: Slot,
    pub parent: Block,
    /// Whether replay has frozen the parent. If not, `Event::Frozen` reports it later.
    pub is_frozen: bool,
    pub is_mine: bool,
    pub slot_time: Duration,
}

#[derive(Default)]
pub(crate) struct Window {
    /// The latest leader window with a ParentReady, whoever leads it, or our next window if we may start it early.
    turn: Option<LeaderWindow>,
}

struct LeaderWindow {
    first: Slot,
    is_mine: bool,
    slot_time: Duration,
    /// The time of the window's first `ParentReady`, from which all its deadlines count.
    since: Option<MonoTime>,
    optimistic_parent: Option<Block>,
    /// The ready parents of the window's first block, each with whether replay has frozen it.
    parents: BTreeMap<Block, bool>,
    /// The window's frozen blocks, whichever machine produced them.
    made: BTreeMap<Slot, BlockId>,
    /// The window's slots for which shreds that this machine did not produce have arrived since ParentReady.
    existing: BTreeSet<Slot>,
    /// The window's first slot that has no block and is not in production.
    next: Slot,
}

impl Window {
    /// Updates the leader window for one event. `has_ended` means that the event ended the block in production.
    pub(crate) fn handle(
        &mut self,
        production: &mut ProductionState,
        event: &Event,
        has_ended: bool,
        out: &mut Vec<Effect>,
    ) {
        if let Event::ParentReady(ready) = event {
            self.handle_ready(production, ready, out);
        } else if let Event::OptimisticParent(ready) = event {
            self.handle_optimistic_parent(production, ready);
        }
        let Some(turn) = &mut self.turn else { return };
        match *event {
            Event::Frozen(block) => turn.handle_frozen(block),
            // Only this window's slots matter, and peers could name any number of others.
            Event::BlockExists { slot } => turn.existing.extend(turn.has(slot).then_some(slot)),
            Event::Broken { .. } if has_ended => turn.abandon_window(production, AbandonReason::Refused, out),
            Event::Slept => turn.abandon_window(production, AbandonReason::Slept, out),
            // The next `Allow` may be for another identity.
            Event::Halt(_) => turn.optimistic_parent = None,
            Event::ParentReady(_) | Event::OptimisticParent(_) | Event::Broken { .. } | Event::Timer | Event::Allow => {
            }
            Event::SlotClaimed { .. } | Event::SlotRefused { .. } => {}
            Event::Reset(_) | Event::Run(_) => {}
        }
        turn.advance(production, out);
    }

    pub(crate) fn next_deadline(&self, production: &ProductionState) -> Option<MonoTime> {
        let turn = self.turn.as_ref()?;
        let open = production.producing().filter(|producing| !producing.has_ended).map(|producing| producing.slot);
        open.or(turn.next_to_produce(production)).and_then(|slot| turn.end_of(slot)).filter(|at| *at > production.now())
    }

    fn handle_ready(&mut self, production: &mut ProductionState, ready: &ReadyParent, out: &mut Vec<Effect>) {
        if let Some(mut over) = self.turn.take_if(|turn| turn.first < ready.first) {
            // The cluster has moved on without the unfinished blocks.
            production.abandon(AbandonReason::Late, out);
            over.abandon_window(production, AbandonReason::Late, out);
            production.forget_before(ready.first);
        }
        let turn = self.turn.get_or_insert_with(|| LeaderWindow::new(ready));
        if turn.first == ready.first {
            turn.since.get_or_insert(production.now());
            turn.optimistic_parent = None;
            turn.is_mine = ready.is_mine;
            *turn.parents.entry(ready.parent).or_default() |= ready.is_frozen;
        }
    }

    fn handle_optimistic_parent(&mut self, production: &mut ProductionState, ready: &ReadyParent) {
        if !ready.is_mine || !ready.is_frozen || !production.is_allowed() || production.producing().is_some() {
            return;
        }
        let Some(turn) = &mut self.turn else { return };
        // The parent's own window must have had `ParentReady`. Otherwise a leader could send its blocks far ahead of
        // time and make us spend our slot on them.
        if turn.since.is_some() && turn.last() == ready.parent.slot {
            *turn = LeaderWindow::new(ready);
            production.forget_before(ready.first);
        }
        if turn.first == ready.first && turn.since.is_none() {
            turn.optimistic_parent = Some(ready.parent);
        }
    }
}

impl LeaderWindow {
    fn new(ready: &ReadyParent) -> Self {
        let ReadyParent { first, is_mine, slot_time, .. } = *ready;
        let (parents, made, existing) = Default::default();
        Self { first, is_mine, slot_time, since: None, optimistic_parent: None, parents, made, existing, next: first }
    }

    fn handle_frozen(&mut self, block: Block) {
        self.parents.entry(block).and_modify(|is_frozen| *is_frozen = true);
        if self.has(block.slot) {
            self.made.insert(block.slot, block.id);
        }
    }

    fn advance(&mut self, production: &mut ProductionState, out: &mut Vec<Effect>) {
        self.settle_parent(production, out);
        if let Some(producing) =
            production.producing().filter(|producing| self.is_due(producing.slot, production.now()))
        {
            if producing.optimistic_parent.is_some() {
                // No parent that `ParentReady` named was replayed in time.
                production.abandon(AbandonReason::Late, out);
                return self.abandon_window(production, AbandonReason::Late, out);
            }
            production.end(out);
        }
        // Skip the blocks that the identity's previous owner produced.
        while self.made.contains_key(&self.next) {
            self.next += 1;
        }
        let Some(next) = self.next_to_produce(production) else { return };
        if self.is_due(next, production.now()) {
            return self.abandon_window(production, self.held_by(production, next), out);
        }
        if production.producing().is_none() && production.is_claimed(next) && !self.existing.contains(&next) {
            self.start(production, out);
        }
        // Claim during the previous slot, so that the vote store's round trip takes no time from the block.
        if let Some(next) = self.next_to_produce(production).filter(|next| !self.existing.contains(next)) {
            production.claim(next, out);
        }
    }

    fn start(&mut self, production: &mut ProductionState, out: &mut Vec<Effect>) {
        if let Some(parent) = self.parent() {
            production.start(self.next, parent, out);
        } else if let Some(parent) = self.optimistic_parent.filter(|_| self.next == self.first) {
            production.start_early(self.next, parent, out);
        } else {
            return;
        }
        self.next += 1;
    }

    /// Confirms the parent of a block that was started early if `ParentReady` named it, or else switches parents.
    fn settle_parent(&self, production: &mut ProductionState, out: &mut Vec<Effect>) {
        let Some(optimistic) = production.producing().and_then(|producing| producing.optimistic_parent) else { return };
        let parent = if self.parents.contains_key(&optimistic) { Some(optimistic) } else { self.ready_parent() };
        if let Some(parent) = parent {
            production.settle_parent(parent, out);
        }
    }

    fn abandon_window(&mut self, production: &ProductionState, why: AbandonReason, out: &mut Vec<Effect>) {
        if production.is_allowed() && self.is_mine {
            out.extend((self.next..=self.last()).map(|slot| Effect::Missed { slot, why }));
        }
        self.next = self.last() + 1;
    }

    /// Returns the next slot to produce, if this node leads the window and a slot is left.
    fn next_to_produce(&self, production: &ProductionState) -> Option<Slot> {
        let is_open = self.since.is_some() || self.optimistic_parent.is_some();
        let leads = production.is_allowed() && self.is_mine && is_open;
        Some(self.next).filter(|next| leads && self.has(*next) && !production.has_passed(*next))
    }

    fn held_by(&self, production: &ProductionState, slot: Slot) -> AbandonReason {
        if self.existing.contains(&slot) {
            AbandonReason::Exists
        } else if production.is_refused(slot) {
            AbandonReason::Refused
        } else if production.is_claimed(slot) {
            AbandonReason::Late
        } else {
            AbandonReason::Unclaimed
        }
    }

    fn has(&self, slot: Slot) -> bool {
        (self.first..=self.last()).contains(&slot)
    }

    fn last(&self) -> Slot {
        self.first | (NUM_CONSECUTIVE_LEADER_SLOTS - 1)
    }

    /// Returns the parent of the next block, if that parent is frozen.
    fn parent(&self) -> Option<Block> {
        if self.next == self.first {
            return self.ready_parent();
        }
        let before = self.next - 1;
        self.made.get(&before).map(|id| Block { slot: before, id: *id })
    }

    /// Returns the frozen `ParentReady` parent with the lowest slot. The slot of any higher one also has a skip
    /// certificate, so we avoid building on it (agave's parent_ready_tracker.rs: block_production_parent).
    fn ready_parent(&self) -> Option<Block> {
        self.parents.iter().find_map(|(parent, is_frozen)| is_frozen.then_some(*parent))
    }

    fn is_due(&self, slot: Slot, now: MonoTime) -> bool {
        self.end_of(slot).is_some_and(|end| end <= now)
    }

    /// Returns the deadline for ending a slot's block. There is none before `ParentReady`.
    fn end_of(&self, slot: Slot) -> Option<MonoTime> {
        let place = u32::try_from(slot % NUM_CONSECUTIVE_LEADER_SLOTS).expect("invariant: a window is short");
        Some(self.since? + self.slot_time.saturating_mul(place + 1).saturating_sub(BROADCAST_RESERVE))
    }
}

/// The time reserved at the end of a slot to finish the block and broadcast it (block_creation_loop.rs:
/// TIME_TO_COMPLETE_BLOCK_BROADCAST, BLOCK_PRODUCTION_BUFFER).
const BROADCAST_RESERVE: Duration = Duration::from_millis(6 + 50);

#[cfg(test)]
mod tests;

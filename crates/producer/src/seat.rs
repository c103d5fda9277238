//! The leader's seat, under either consensus: whether we may lead, which slots are claimed, which block is in production, who waits for its end.
//!
//! A slot is started only if the promise store moved the watermark to exactly this slot, in this term (failover.md, 4).

use {
    crate::{Effect, Event, Halt, Why},
    std::collections::BTreeSet,
    tandem_types::{Block, Slot, Tick},
};

#[derive(Default)]
pub(crate) struct Seat {
    now: Tick,
    allowed: bool,
    producing: Option<Producing>,
    /// A slot is never started twice and never below one that was started, whatever the cluster says.
    started_max: Option<Slot>,
    claim_pending: Option<Slot>,
    claimed: BTreeSet<Slot>,
    refused: BTreeSet<Slot>,
}

#[derive(Clone, Copy)]
pub(crate) struct Producing {
    pub slot: Slot,
    pub parent: Slot,
    /// Its last shreds are out: there is nothing left to give up.
    pub has_ended: bool,
}

impl Seat {
    pub(crate) fn handle(&mut self, now: Tick, event: &Event, out: &mut Vec<Effect>) {
        self.now = self.now.max(now);
        match *event {
            Event::SlotClaimed { slot } => self.claimed.extend(self.claim_pending.take_if(|pending| *pending == slot)),
            Event::SlotRefused { slot } => {
                self.claim_pending.take_if(|pending| *pending == slot);
                self.claimed.remove(&slot);
                self.refused.insert(slot);
            }
            Event::Frozen(Block { slot, .. }) | Event::Broken { slot } if self.is_producing(slot) => self.leave(out),
            Event::BlockExists { slot } if self.is_producing(slot) => self.abandon(Why::Exists, out),
            Event::Allow if !self.allowed => {
                self.forget_claims();
                self.allowed = true;
            }
            Event::Halt(halt) => self.handle_halt(halt, out),
            Event::Slept => {
                self.forget_claims();
                self.abandon(Why::Slept, out);
            }
            Event::Frozen(_) | Event::Broken { .. } | Event::BlockExists { .. } | Event::Allow | Event::Timer => {}
            Event::ParentReady(_) | Event::Reset(_) | Event::Run(_) | Event::PendingForks(_) => {}
        }
    }

    /// Never goes back.
    pub(crate) fn now(&self) -> Tick {
        self.now
    }

    pub(crate) fn is_allowed(&self) -> bool {
        self.allowed
    }

    pub(crate) fn producing(&self) -> Option<Producing> {
        self.producing
    }

    /// This slot, or a later one, was started.
    pub(crate) fn has_passed(&self, slot: Slot) -> bool {
        Some(slot) <= self.started_max
    }

    pub(crate) fn is_claimed(&self, slot: Slot) -> bool {
        self.claimed.contains(&slot)
    }

    pub(crate) fn is_refused(&self, slot: Slot) -> bool {
        self.refused.contains(&slot)
    }

    pub(crate) fn awaits_claim(&self) -> bool {
        self.claim_pending.is_some()
    }

    /// Asks for the slot, unless that was done. The answer to another claim that is still out counts for nothing then.
    pub(crate) fn claim(&mut self, slot: Slot, out: &mut Vec<Effect>) {
        let is_asked = self.is_claimed(slot) || self.is_refused(slot) || self.claim_pending == Some(slot);
        if self.allowed && !is_asked && !self.has_passed(slot) {
            self.claim_pending = Some(slot);
            out.push(Effect::ClaimSlot { slot });
        }
    }

    pub(crate) fn start(&mut self, slot: Slot, parent: Block, out: &mut Vec<Effect>) {
        assert!(self.allowed && self.producing.is_none(), "one block at a time, and by the role machine's leave");
        assert!(self.claimed.remove(&slot), "a slot is started only on its own claim");
        assert!(!self.has_passed(slot), "slots are started in ascending order");
        assert!(slot > parent.slot, "a block is above its parent");
        self.started_max = Some(slot);
        self.producing = Some(Producing { slot, parent: parent.slot, has_ended: false });
        out.push(Effect::Start { slot, parent });
    }

    /// The time of the block in production is over.
    pub(crate) fn end(&mut self, out: &mut Vec<Effect>) {
        if let Some(producing) = self.producing.as_mut().filter(|producing| !producing.has_ended) {
            producing.has_ended = true;
            out.push(Effect::End { slot: producing.slot });
        }
    }

    /// The block in production, if there is one.
    pub(crate) fn abandon(&mut self, why: Why, out: &mut Vec<Effect>) {
        if let Some(Producing { slot, has_ended: false, .. }) = self.producing {
            out.push(Effect::Abandon { slot, why });
        }
        self.leave(out);
    }

    /// The block in production is no more. Whoever waits for that must not wait in vain.
    pub(crate) fn leave(&mut self, out: &mut Vec<Effect>) {
        if self.producing.take().is_some() && !self.allowed {
            out.push(Effect::Halted);
        }
    }

    /// Nothing is asked of earlier slots any more.
    pub(crate) fn forget_before(&mut self, slot: Slot) {
        self.claimed = self.claimed.split_off(&slot);
        self.refused = self.refused.split_off(&slot);
    }

    fn is_producing(&self, slot: Slot) -> bool {
        self.producing.is_some_and(|producing| producing.slot == slot)
    }

    fn handle_halt(&mut self, halt: Halt, out: &mut Vec<Effect>) {
        self.allowed = false;
        self.forget_claims();
        match (self.producing, halt) {
            (None, Halt::AfterSlot | Halt::Now) => out.push(Effect::Halted),
            (Some(_), Halt::Now) => self.abandon(Why::Halted, out),
            (Some(_), Halt::AfterSlot) => {}
        }
    }

    fn forget_claims(&mut self) {
        self.claim_pending = None;
        self.claimed.clear();
        self.refused.clear();
    }
}

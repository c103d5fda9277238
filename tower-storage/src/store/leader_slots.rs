//! Tracks which leader slots may have a block, so that slots that were claimed and never begun can be given back.

use {
    std::collections::BTreeSet,
    tandem_fence::records::WindowRecord,
    tandem_types::{Slot, Term},
};

/// The leader slots of one term.
#[derive(Clone, Debug)]
pub(super) struct LeaderSlots {
    /// No slot up to this one can be claimed: an earlier owner may have made its block.
    floor: Option<Slot>,
    /// Holds the slots whose `LeaderSlotClaim` was issued in this term and has not been given back.
    issued: BTreeSet<Slot>,
    /// The previous term's owner began no block above this slot.
    given_back_above: Option<Slot>,
}

impl LeaderSlots {
    /// Starts `term` with the window record that its claim has read.
    pub fn new(window: Option<&WindowRecord>, term: Term) -> Self {
        // Only the very next term may use slots that were given back. A store from a backup could otherwise offer them
        // again, after an owner in between has made their blocks.
        let previous = window.filter(|window| window.term.next() == term);
        Self {
            floor: window.map(|window| window.watermark),
            issued: BTreeSet::new(),
            given_back_above: previous.and_then(|window| window.given_back_above),
        }
    }

    /// Returns the highest slot for which a block may exist or may still be signed. Only later slots can be claimed.
    pub fn highest(&self) -> Option<Slot> {
        self.floor.max(self.issued.last().copied())
    }

    /// Makes the slots that the previous owner gave back claimable.
    pub fn reopen_given_back(&mut self) {
        if let Some(above) = self.given_back_above.take() {
            self.floor = self.floor.min(Some(above));
        }
    }

    /// Forbids every slot up to `slot`, whatever is given back.
    pub fn close_through(&mut self, slot: Option<Slot>) {
        self.given_back_above = self.given_back_above.map(|above| above.max(slot.unwrap_or(0)));
        self.floor = self.floor.max(slot);
    }

    /// Notes that the claim of `slot` exists.
    pub fn issue(&mut self, slot: Slot) {
        assert!(self.issued.insert(slot), "a leader slot has at most one claim at a time");
        if self.issued.len() > ISSUED_MAX {
            let oldest = self.issued.pop_first();
            self.close_through(oldest);
        }
    }

    /// Notes that the claim of `slot` was destroyed unused.
    pub fn give_back(&mut self, slot: Slot) {
        self.issued.remove(&slot);
    }
}

/// Older claims count as used. This is far more than an owner claims ahead.
const ISSUED_MAX: usize = 128;

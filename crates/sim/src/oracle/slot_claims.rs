//! Judges leader slot claims by the history of the window record alone.

use {
    std::collections::BTreeMap,
    tandem_fence::records::WindowRecord,
    tandem_types::{InstanceId, Slot, Term},
};

/// The slots that each owner may make blocks for.
#[derive(Default)]
pub struct SlotClaims(BTreeMap<(Term, InstanceId), ClaimedSlots>);

#[derive(Clone, Copy)]
struct ClaimedSlots {
    above: Option<Slot>,
    through: Slot,
    /// The highest slot for which this owner has signed a block.
    signed: Option<Slot>,
}

impl SlotClaims {
    /// Notes that an owner has replaced the record `before` by `window`. Returns what is wrong with that, if anything.
    pub fn written(
        &mut self,
        owner: (Term, InstanceId),
        before: Option<WindowRecord>,
        window: WindowRecord,
    ) -> Result<(), String> {
        if before.is_some_and(|before| window.watermark < before.watermark) {
            return Err(format!("W went down from {before:?} to {window:?}"));
        }
        let above = before.map(|before| match before.given_back_above {
            Some(above) if before.term.next() == owner.0 => above,
            Some(_) | None => before.watermark,
        });
        let claimed = self.0.entry(owner).or_insert(ClaimedSlots { above, through: 0, signed: None });
        claimed.through = window.given_back_above.unwrap_or(window.watermark);
        match claimed.signed.max(claimed.above).filter(|used| *used > claimed.through) {
            Some(used) => Err(format!("slot {used} may have a block, and was given back by {window:?}")),
            None => Ok(()),
        }
    }

    /// Notes that an owner has signed a part of a block. Returns false if the slot is not that owner's.
    pub fn signed(&mut self, owner: (Term, InstanceId), slot: Slot) -> bool {
        self.0.get_mut(&owner).is_some_and(|claimed| {
            claimed.signed = claimed.signed.max(Some(slot));
            claimed.above < Some(slot) && slot <= claimed.through
        })
    }
}

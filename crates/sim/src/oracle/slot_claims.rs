//! Checks that a process signs blocks only for leader slots that its writes to the vote store have reserved.

use {
    std::collections::BTreeMap,
    tandem_fence::records::WindowRecord,
    tandem_types::{InstanceId, Slot, Term},
};

/// The leader slots that each owner of the identity has reserved in the vote store, and so may produce blocks for.
#[derive(Default)]
pub struct SlotClaims(BTreeMap<(Term, InstanceId), ClaimedSlots>);

#[derive(Clone, Copy)]
struct ClaimedSlots {
    above: Option<Slot>,
    through: Slot,
    /// The highest slot for which this owner of the identity has signed a block.
    signed: Option<Slot>,
}

impl SlotClaims {
    /// Notes a change to the leader slots reserved in the vote store. Fails if the highest slot ever reserved goes
    /// down, or if a slot that may already have a block is released for another machine to use.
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

    /// Notes that the identity's owner has signed part of a block. Returns false if it had not reserved the slot.
    pub fn signed(&mut self, owner: (Term, InstanceId), slot: Slot) -> bool {
        self.0.get_mut(&owner).is_some_and(|claimed| {
            claimed.signed = claimed.signed.max(Some(slot));
            claimed.above < Some(slot) && slot <= claimed.through
        })
    }
}

//! Decides which slots get the FEC set checks of SIMD-0504 on insert, and marks a block that fails them as dead.

use {
    super::Blockstore,
    crate::{error::BlockstoreError, report::InsertReport, source::Source},
    tandem_types::Slot,
};

impl Blockstore {
    /// Sets the first slot whose FEC sets are checked by the rules of SIMD-0504 as they are inserted. With `None`, no
    /// set is checked. A block with an invalid set is marked dead, and `InsertReport::invalid_sets` says why.
    pub fn set_strict_from(&mut self, slot: Option<Slot>) {
        self.strict_from = slot;
    }

    /// Returns whether an insert checks completed FEC sets against SIMD-0504. Our own shreds need no check.
    pub(super) fn is_strict(&self, slot: Slot, source: Source) -> bool {
        source != Source::Own && !self.refetched.contains(&slot) && self.strict_from.is_some_and(|from| slot >= from)
    }

    /// Marks the slot dead if an insert found an invalid FEC set. Call it under the slot's lock and before writing the
    /// shreds, so that no reader finds them in a slot that is not marked dead, even after a crash.
    pub(super) fn mark_dead_if_invalid(
        &mut self,
        slot: Slot,
        report: &mut InsertReport,
    ) -> Result<(), BlockstoreError> {
        if !report.invalid_sets.contains_key(&slot) {
            return Ok(());
        }
        if self.shared.facts().dead.contains(&slot) {
            report.invalid_sets.remove(&slot);
            return Ok(());
        }
        self.mark_dead(slot)
    }
}

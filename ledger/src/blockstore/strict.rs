//! The writer's part of SIMD-0504: which slots the rules hold for, and what becomes of a block that breaks one.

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

    /// Returns whether an insert checks the FEC sets that it completes. Our own shredder makes only valid ones.
    pub(super) fn is_strict(&self, slot: Slot, source: Source) -> bool {
        source != Source::Own && !self.refetched.contains(&slot) && self.strict_from.is_some_and(|from| slot >= from)
    }

    /// Marks the slot dead if the insert found an invalid set. A slot that is dead already is not reported again.
    ///
    /// The caller holds the slot's lock and has not written the shreds yet. So neither a reader nor the process that
    /// follows a crash finds the invalid set without the mark.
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

//! Restarts the replay of a block on its new parent when the blockstore finds an UpdateParent marker (SIMD-0337).

use {
    super::ReplayStage,
    tandem_block_processor::{DeadReason, FormFault, StateFault},
    tandem_replay::Event,
    tandem_telemetry::Counter,
    tandem_types::Slot,
};

impl ReplayStage {
    /// Tells the replay machine of the slot's UpdateParent marker, or that the marker makes the block dead. Returns
    /// true if the ledger has a valid marker. Calling it again for the same marker changes nothing.
    pub(super) fn follow_update_parent(&mut self, slot: Slot) -> bool {
        let blockstore = &self.shared.node_state.blockstore;
        let root = self.machine.root();
        let update = blockstore.parent_update(slot);
        let fault = blockstore.check_parent_update(slot).err().filter(|_| !self.has_waiver(slot));
        let dead: DeadReason = match (update, fault) {
            (_, Some(error)) => FormFault::UpdateParent(error).into(),
            (None, None) => return false,
            (Some(update), None) if update.marker.parent < root => {
                StateFault::UpdateParentBelowRoot { parent: update.marker.parent, root }.into()
            }
            (Some(update), None) => {
                self.handle(Event::ParentUpdated { slot, parent: update.marker.parent });
                return true;
            }
        };
        let old_parent = update.map(|update| update.old_parent).or_else(|| Some(blockstore.progress(slot)?.parent));
        if let Some(parent) = old_parent {
            self.handle(Event::Seen { slot, parent });
        }
        if self.machine.is_unfinished(slot) {
            let reason = self.report_dead(slot, dead);
            self.handle(Event::Condemned { slot, reason });
        }
        false
    }

    /// Logs and counts that the replay of a block restarts on `parent` because of an UpdateParent marker.
    pub(super) fn report_restart(&self, slot: Slot, parent: Slot) {
        tracing::info!(slot, parent, "the block has an UpdateParent marker: replay starts at it, on the new parent");
        self.shared.node_state.counters.add(Counter::BlocksWithUpdateParent, 1);
    }
}

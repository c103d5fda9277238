//! Restarts the replay of a block on its new parent when the ledger finds an UpdateParent marker (SIMD-0337).

use {super::ReplayStage, tandem_replay::Event, tandem_state::Dead, tandem_types::Slot};

impl ReplayStage {
    /// Tells the replay machine of the slot's UpdateParent marker, or that the marker makes the block dead. Returns
    /// true if the ledger has a valid marker. Calling it again for the same marker changes nothing.
    pub(super) fn follow_update_parent(&mut self, slot: Slot) -> bool {
        let ledger = &self.shared.views.ledger;
        let root = self.machine.root();
        let (old_parent, dead) = match ledger.parent_update(slot) {
            Ok(None) => return false,
            Ok(Some(update)) if update.marker.parent < root => {
                (Some(update.old_parent), Dead::UpdateParentBelowRoot { parent: update.marker.parent, root })
            }
            Ok(Some(update)) => {
                self.handle(Event::ParentUpdated { slot, parent: update.marker.parent });
                return true;
            }
            Err(error) => (ledger.progress(slot).map(|progress| progress.parent), Dead::UpdateParent(error)),
        };
        if let Some(parent) = old_parent {
            self.handle(Event::Seen { slot, parent });
        }
        if self.machine.is_unfinished(slot) {
            let reason = self.report_dead(slot, &dead);
            self.handle(Event::Condemned { slot, reason });
        }
        false
    }

    /// Logs and counts the restart of a block whose marker the replay machine has accepted.
    pub(super) fn report_restart(&self, slot: Slot, parent: Slot) {
        tracing::info!(slot, parent, "the block has an UpdateParent marker: replay starts at it, on the new parent");
        self.shared.views.counters.add("blocks_with_update_parent", 1);
    }
}

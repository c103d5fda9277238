//! Tells WebSocket and gRPC subscribers of the blocks that are being replayed.

use {
    super::ReplayStage,
    std::{sync::Arc, time::Duration},
    tandem_bank::Bank,
    tandem_chain::{ChainEvent, ReceivedSignatures},
    tandem_types::{MonoTime, Signature, Slot},
    tokio::sync::broadcast,
};

impl ReplayStage {
    pub(super) fn report_created(&self, slot: Slot, parent: Slot) {
        let event = ChainEvent::Created { slot, parent, root: self.machine.root() };
        let _nobody_listens = self.shared.node_state.events.send(event);
    }

    pub(super) fn stream_created(&self, bank: &Bank) {
        if self.forks.captures_writes() {
            let marker = self.shared.node_state.blockstore.parent_update(bank.slot()).map(|update| update.marker);
            let marker = marker.filter(|marker| marker.parent == bank.parent_slot());
            self.shared.stream.created(bank, marker.map(|marker| marker.parent_id));
        }
    }

    /// Sends newly executed entries to the gRPC stream. Returns when to poll again, if more are outstanding.
    pub(super) fn stream_finished(&mut self, now: MonoTime) -> Option<MonoTime> {
        self.building.values_mut().for_each(|building| self.shared.stream.executed(building.take_entries()));
        self.building.values().any(|building| building.has_unstreamed()).then(|| now + STREAM_INTERVAL)
    }
}

/// Tells subscribers the signatures of a block's transactions before they are executed.
pub(super) fn report_arrived(
    subscribers: &broadcast::Sender<Arc<ReceivedSignatures>>,
    slot: Slot,
    signatures: impl FnOnce() -> Vec<Signature>,
) {
    if subscribers.receiver_count() > 0 {
        let _nobody_listens = subscribers.send(Arc::new(ReceivedSignatures { slot, signatures: signatures() }));
    }
}

const STREAM_INTERVAL: Duration = Duration::from_millis(2);

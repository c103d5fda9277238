//! Adds our own leader blocks to the replay stage's forks without replaying them, as the producer has executed them.

use {
    super::{ReplayStage, report_arrived},
    std::sync::Arc,
    tandem_bank::Bank,
    tandem_chain::TransactionRecord,
    tandem_env::exit::Failure,
    tandem_replay::Event,
    tandem_types::Slot,
};

impl ReplayStage {
    pub(super) fn take_own(&mut self, bank: Arc<Bank>, records: Vec<TransactionRecord>) -> Result<(), Failure> {
        let slot = bank.slot();
        let has_place = self.machine.is_producing(slot);
        self.handle(Event::Frozen { slot, hash: bank.hash() });
        if !has_place {
            tracing::warn!(slot, "our block came too late, or another version of it or of its parent took its place");
            self.shared.stream.dead(slot, Some(&bank), "another block has taken its place");
            self.make_room(slot);
            return Ok(());
        }
        let signatures = || records.iter().map(|record| record.info.signature).collect();
        report_arrived(&self.shared.node_state.arrivals, slot, signatures);
        // The producer has streamed the entries.
        self.publish(bank, records, Default::default())
    }

    pub(super) fn drop_own(&mut self, slot: Slot) {
        self.make_room(slot);
        self.handle(Event::Failed { slot, reason: "abandoned by our producer".into() });
    }

    /// Purges the state of an abandoned block of ours, unless another version of the slot is in use.
    fn make_room(&self, slot: Slot) {
        if !self.roots.is_writing(slot) && !self.frozen.contains_key(&slot) && !self.building.contains_key(&slot) {
            self.forks.purge(slot);
        }
    }
}

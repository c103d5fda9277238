//! Reports how long each phase of a block's replay took.

use {super::ReplayStage, tandem_bank::ReplayTimings, tandem_telemetry::Counter, tandem_types::Slot};

impl ReplayStage {
    /// Adds a block's replay timings to the metrics, and logs them at the debug level.
    pub(super) fn report_timings(&mut self, slot: Slot, transactions: usize, timings: &ReplayTimings) {
        let (node_state, misses) = (&self.shared.node_state, self.forks.accounts().rooted().read_cache_stats().misses);
        let cold_reads = misses - std::mem::replace(&mut self.cold_reads, misses);
        let named = timings.named();
        node_state.metrics.replay_parts.iter().zip(named).for_each(|(histogram, (_, time))| histogram.took(time));
        node_state.counters.add(Counter::ReplayCopiedBytes, timings.copied_bytes);
        self.shared.probe.add_work_time(slot, timings.unattended);
        let micros = || named.map(|(name, time)| format!("{name}_us={}", time.as_micros())).join(" ");
        tracing::debug!(slot, transactions, cold_reads, copied_bytes = timings.copied_bytes, "replayed {}", micros());
    }
}

//! The metrics of the scheduler, of the block engine, and of what blocks have earned.

use {crate::node_metrics::Metrics, tandem_status::NodeStatus, tandem_telemetry::Page};

/// Adds the scheduler and earnings metrics to `page`, and those of the block engine and BAM if they are configured.
pub fn add(page: &mut Page, metrics: &Metrics, status: &NodeStatus) {
    let total = metrics.earnings.report().total;
    let sources =
        [("signature_fees", total.signature_fees), ("priority_fees", total.priority_fees), ("tips", total.tips)];
    page.counters_by("earned_lamports", "Income of this machine's finalized blocks, by source", "source", &sources);
    page.counter(
        "builder_share_lamports",
        "The part of those tips that goes to the block builder",
        total.builder_share,
    );
    page.counter("own_block_compute_units", "Compute units in this machine's finalized blocks", total.compute_units);
    let scheduler = &metrics.scheduler;
    page.counters_by("bundles", "Bundles from the block engine, by outcome", "outcome", &scheduler.bundles.all());
    let help = "Transactions that were dropped before their execution, by reason";
    page.counters_by("scheduler_dropped", help, "reason", &scheduler.dropped.all());
    page.gauge("scheduler_waiting", "Ordinary transactions that wait for a block", scheduler.waiting() as i64);
    if let Some(engine) = &status.block_engine {
        page.gauge("block_engine_connected", "1 while this machine is logged in", i64::from(engine.is_connected));
    }
    if let Some(bam) = &status.bam {
        page.gauge("bam_connected", "1 while this machine is logged in to BAM", i64::from(bam.is_connected));
        page.counter("bam_blocks", "This machine's finalized blocks that BAM has filled", total.bam_blocks);
    }
}

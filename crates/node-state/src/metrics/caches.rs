//! Metrics for the caches that fill slowly after start-up, so that their growth is not mistaken for a memory leak.

use {tandem_bank::Bank, tandem_chain::History, tandem_telemetry::Page};

/// Adds gauges for the memory use of the program cache and of the recent blocks that are cached for JSON-RPC.
pub fn add(page: &mut Page, root: &Bank, history: &History) {
    let signed = |bytes: usize| i64::try_from(bytes).unwrap_or(i64::MAX);
    page.gauge("program_cache_bytes", "Memory that compiled programs use", signed(root.program_cache_bytes()));
    let help = "Estimated memory of the recent blocks that are kept for JSON-RPC";
    page.gauge("block_cache_bytes", help, signed(history.bytes()));
}

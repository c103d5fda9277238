//! agave's flags for the sizes of thread pools. They accept any string, because earlier Tandem versions ignored their
//! values, and a command line that worked then must still parse.

use clap::Args;

/// Holds the last value that was given for each flag.
#[derive(Args, Debug, Clone, PartialEq)]
#[command(next_help_heading = "Threads")]
pub struct ThreadArgs {
    /// Threads that replay blocks [default: one for each core, at most 16]
    #[arg(
        long,
        value_name = "COUNT|auto",
        allow_hyphen_values = true,
        overrides_with = "unified_scheduler_handler_threads"
    )]
    pub unified_scheduler_handler_threads: Option<String>,

    /// Threads that execute the transactions of this node's own blocks [default: one for each core, at most 16]
    #[arg(
        long,
        value_name = "COUNT|auto",
        allow_hyphen_values = true,
        overrides_with = "block_production_num_workers"
    )]
    pub block_production_num_workers: Option<String>,

    /// Threads that verify incoming transactions [default: one for each core, at most 16]
    #[arg(long, value_name = "COUNT|auto", allow_hyphen_values = true, overrides_with = "tpu_sigverify_threads")]
    pub tpu_sigverify_threads: Option<String>,

    /// Threads that retransmit shreds [default: one for two cores, at most 8]
    #[arg(long, value_name = "COUNT|auto", allow_hyphen_values = true, overrides_with = "tvu_retransmit_threads")]
    pub tvu_retransmit_threads: Option<String>,

    /// Threads that answer JSON-RPC [default: one less than the cores]
    #[arg(long, value_name = "COUNT|auto", allow_hyphen_values = true, overrides_with = "rpc_threads")]
    pub rpc_threads: Option<String>,
}

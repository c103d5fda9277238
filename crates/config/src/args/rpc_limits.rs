//! agave's flags for raising the JSON-RPC limits. They accept any string, because earlier Tandem versions ignored their
//! values, and a command line that worked then must still parse.

use clap::Args;

/// Holds the last value that was given for each flag.
#[derive(Args, Debug, Clone, PartialEq)]
#[command(next_help_heading = "JSON-RPC limits (a value below the smallest default is ignored)")]
pub struct RpcLimitArgs {
    /// Addresses in one getMultipleAccounts call [default: 100]
    #[arg(long, value_name = "COUNT|auto", allow_hyphen_values = true, overrides_with = "rpc_max_multiple_accounts")]
    pub rpc_max_multiple_accounts: Option<String>,

    /// Size of a request [default: 51200]
    #[arg(long, value_name = "BYTES|auto", allow_hyphen_values = true, overrides_with = "rpc_max_request_body_size")]
    pub rpc_max_request_body_size: Option<String>,

    /// Subscriptions of all connections together [default: 1000000]
    #[arg(
        long,
        value_name = "COUNT|auto",
        allow_hyphen_values = true,
        overrides_with = "rpc_pubsub_max_active_subscriptions"
    )]
    pub rpc_pubsub_max_active_subscriptions: Option<String>,

    /// Memory for notifications that clients have not read yet [default: 134217728]
    #[arg(
        long,
        value_name = "BYTES|auto",
        allow_hyphen_values = true,
        overrides_with = "rpc_pubsub_queue_capacity_bytes"
    )]
    pub rpc_pubsub_queue_capacity_bytes: Option<String>,

    /// Memory for the accounts that running scans have found [default: a 64th of the machine's memory, at least 256]
    #[arg(
        long,
        value_name = "MB|auto",
        allow_hyphen_values = true,
        overrides_with = "accounts_index_scan_results_limit_mb"
    )]
    pub accounts_index_scan_results_limit_mb: Option<String>,
}

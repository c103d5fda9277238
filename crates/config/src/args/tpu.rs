//! agave's flags for receiving and sending transactions. They accept any string, because earlier Tandem versions
//! ignored their values, and a command line that worked then must still parse.

use clap::Args;

/// Holds the limits of the two QUIC ports. The last value of each flag counts.
#[derive(Args, Debug, Clone, PartialEq)]
#[command(next_help_heading = "Receiving and sending transactions")]
pub struct TpuLimitArgs {
    /// New connections that one IP address may open in a minute [default: 8]
    #[arg(long, value_name = "COUNT|auto", allow_hyphen_values = true)]
    pub tpu_max_connections_per_ipaddr_per_minute: Vec<String>,

    /// Open connections of one sender, staked or not
    #[arg(long, value_name = "COUNT|auto", allow_hyphen_values = true)]
    pub tpu_max_connections_per_peer: Vec<String>,

    /// Open connections of one staked sender [default: 16]
    #[arg(long, value_name = "COUNT|auto", allow_hyphen_values = true)]
    pub tpu_max_connections_per_staked_peer: Vec<String>,

    /// Open connections of one unstaked sender [default: 8]
    #[arg(long, value_name = "COUNT|auto", allow_hyphen_values = true)]
    pub tpu_max_connections_per_unstaked_peer: Vec<String>,

    /// Staked connections to the TPU port [default: 2000]
    #[arg(long, value_name = "COUNT|auto", allow_hyphen_values = true)]
    pub tpu_max_staked_connections: Vec<String>,

    /// Unstaked connections to the TPU port [default: 3000]
    #[arg(long, value_name = "COUNT|auto", allow_hyphen_values = true)]
    pub tpu_max_unstaked_connections: Vec<String>,

    /// Staked connections to the forwards port [default: 2000]
    #[arg(long, value_name = "COUNT|auto", allow_hyphen_values = true)]
    pub tpu_max_fwd_staked_connections: Vec<String>,

    /// Unstaked connections to the forwards port. The standby of a pair without a relay needs one [default: 3000]
    #[arg(long, value_name = "COUNT|auto", allow_hyphen_values = true)]
    pub tpu_max_fwd_unstaked_connections: Vec<String>,

    /// Transactions in a millisecond above which senders are throttled by stake [default: 500]
    #[arg(long, value_name = "COUNT|auto", allow_hyphen_values = true)]
    pub tpu_max_streams_per_ms: Vec<String>,
}

/// Says where `sendTransaction` sends.
#[derive(Args, Debug, Clone, PartialEq)]
#[command(next_help_heading = "Receiving and sending transactions")]
pub struct SendArgs {
    /// Send the transactions of JSON-RPC clients to this QUIC port of a staked validator, and not to the leaders
    #[arg(long, value_name = "HOST:PORT", num_args = 1..)]
    pub rpc_send_transaction_tpu_peer: Vec<String>,

    /// With --rpc-send-transaction-tpu-peer, send them to the leaders too
    #[arg(long)]
    pub rpc_send_transaction_also_leader: bool,
}

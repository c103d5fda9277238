//! Flags for downloading the genesis and snapshots at startup.

use {
    super::run::KNOWN_VALIDATORS,
    clap::{ArgGroup, Args},
};

/// Holds the flags for downloading the genesis and snapshots. Their meanings are agave's.
#[derive(Args, Debug, Clone, PartialEq)]
#[command(next_help_heading = "Fetching genesis and snapshots")]
#[command(group(ArgGroup::new(KNOWN_VALIDATORS).multiple(true)))]
pub struct FetchArgs {
    /// Do not fetch the genesis when the ledger folder has none
    #[arg(long)]
    pub no_genesis_fetch: bool,

    /// Do not fetch a snapshot, even if the local one is missing or old
    #[arg(long)]
    pub no_snapshot_fetch: bool,

    /// Accept only snapshots whose hash this validator publishes in gossip; may be given several times
    #[arg(long, value_name = "IDENTITY", alias = "trusted-validator", group = KNOWN_VALIDATORS)]
    pub known_validator: Vec<String>,

    /// Try this server for the genesis and snapshots before the nodes of the cluster; may be given several times
    #[arg(long, value_name = "URL")]
    pub snapshot_url: Vec<String>,

    /// Fetch only from known validators
    #[arg(long, alias = "no-untrusted-rpc", requires = KNOWN_VALIDATORS)]
    pub only_known_rpc: bool,

    /// Fetch a snapshot if the local state is this many slots behind the cluster's newest snapshot
    #[arg(long, value_name = "SLOTS", default_value_t = 2_500)]
    pub maximum_local_snapshot_age: u64,

    /// Switch to another peer if a download is slower than this many bytes per second
    #[arg(long, value_name = "BYTES", default_value_t = 10_485_760)]
    pub minimal_snapshot_download_speed: u64,

    /// Switch peers this many times because of slow downloads; after that, accept an eighth of the minimal speed
    #[arg(long, value_name = "COUNT", default_value_t = 5)]
    pub maximum_snapshot_download_abort: u32,
}

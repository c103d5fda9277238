//! Flags of `validator [run]`.

use {
    super::{AgaveArgs, IndexArgs, LeadingArgs, PublicCluster, SnapshotArgs, StoreArgs},
    clap::{ArgGroup, Args, ValueEnum},
    std::path::PathBuf,
};

/// The group of the flags that name known validators.
pub(super) const KNOWN_VALIDATORS: &str = "known_validators";

#[derive(Args, Debug, Clone, PartialEq)]
pub struct RunArgs {
    /// Take flags from a TOML file (`rpc-port = 8899`), a start script or the unit's flags file. A flag on the command
    /// line wins. `validator config` shows and makes such files
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,

    /// Keypair of this node's identity. With --vote-account this node is the primary and claims the identity once caught up; with
    /// --no-check-vote-account besides it is a secondary, and stays under this one until `set-identity`
    #[arg(short = 'i', long, value_name = "KEYPAIR")]
    pub identity: Option<PathBuf>,

    /// Vote account: address or keypair file. Without it this node never votes and never leads. One that does not exist yet is
    /// waited for; a primary ends with status 5 when it is another identity's
    #[arg(long, value_name = "ADDRESS")]
    pub vote_account: Option<String>,

    /// Keypair that may sign votes besides the identity; may be given several times. A secondary names the primary's
    /// identity keypair here
    #[arg(long = "authorized-voter", value_name = "KEYPAIR")]
    pub authorized_voter: Vec<PathBuf>,

    /// A secondary: --identity is not the one that --vote-account names, and is not claimed without `set-identity`
    #[arg(long)]
    pub no_check_vote_account: bool,

    /// Join a public cluster: sets --entrypoint, --expected-genesis-hash and --known-validator to its published values.
    /// Each of those flags that you give replaces the cluster's value for that flag
    #[arg(long, value_enum, value_name = "NAME", group = KNOWN_VALIDATORS)]
    pub cluster: Option<PublicCluster>,

    /// Gossip address of a node to join the cluster through; may be given several times
    #[arg(short = 'n', long, value_name = "HOST:PORT")]
    pub entrypoint: Vec<String>,

    /// Gossip port [default: the first free port of --dynamic-port-range]
    #[arg(long, value_name = "PORT")]
    pub gossip_port: Option<u16>,

    /// Ports for everything else
    #[arg(long, value_name = "FROM-TO", default_value = "8000-10000")]
    pub dynamic_port_range: String,

    /// Address to bind sockets to. Of several the first is used
    #[arg(long, value_name = "HOST", default_value = "0.0.0.0")]
    pub bind_address: Vec<String>,

    /// Address to announce in gossip [default: --bind-address, or, when that is 0.0.0.0, as an --entrypoint sees this node]
    #[arg(long, value_name = "HOST", alias = "advertised-ip")]
    pub gossip_host: Option<String>,

    /// JSON-RPC port; WebSocket is the next one
    #[arg(long, value_name = "PORT")]
    pub rpc_port: Option<u16>,

    /// Address JSON-RPC listens on [default: 127.0.0.1 with --private-rpc, else --bind-address]
    #[arg(long, value_name = "HOST")]
    pub rpc_bind_address: Option<String>,

    /// Answer only the 12 JSON-RPC methods that agave answers without --full-rpc-api, and offer no WebSocket.
    /// Recommended for a voting node whose JSON-RPC port is public
    #[arg(long)]
    pub minimal_rpc_api: bool,

    /// Answer every JSON-RPC method. This is the default, and it overrides --minimal-rpc-api
    #[arg(long)]
    pub full_rpc_api: bool,

    /// Serve only /metrics (for Prometheus) and /health on this port. It needs no --rpc-port and ignores --private-rpc
    #[arg(long, value_name = "PORT")]
    pub metrics_port: Option<u16>,

    /// Address that --metrics-port listens on [default: --bind-address]
    #[arg(long, value_name = "HOST", requires = "metrics_port")]
    pub metrics_bind_address: Option<String>,

    /// Show the pair in a browser on this port, http://127.0.0.1:PORT/: both machines, the newest votes and blocks, who took over when. It changes nothing
    #[arg(long, value_name = "PORT")]
    pub dashboard_port: Option<u16>,

    /// Address that page listens on. Whoever reaches it can read it
    #[arg(long, value_name = "ADDRESS", default_value = "127.0.0.1", requires = "dashboard_port")]
    pub dashboard_bind_address: std::net::IpAddr,

    /// Do not announce the JSON-RPC port in gossip
    #[arg(long)]
    pub private_rpc: bool,

    /// Offer blockSubscribe over WebSocket: every block, whole, to each who asks
    #[arg(long)]
    pub rpc_pubsub_enable_block_subscription: bool,

    /// Offer voteSubscribe over WebSocket: every vote that is seen, to each who asks
    #[arg(long)]
    pub rpc_pubsub_enable_vote_subscription: bool,

    /// Where the other machine of a pair reaches this one for the genesis and snapshots, with --tower-storage etcd; the port is listened on (TLS)
    /// [default: a free port of --dynamic-port-range, from its end on, at the address that gossip shows]
    #[arg(long, value_name = "HOST:PORT")]
    pub pair_address: Option<String>,

    #[command(flatten)]
    pub public: PublicArgs,

    /// Loopback and private addresses are allowed in gossip (they always are when the node is bound to one)
    #[arg(long)]
    pub allow_private_addr: bool,

    /// Do not ask entrypoints and peers to probe this node's ports. By default the node checks its ports and its
    /// announced address in the background, and reports faults in the log and in `doctor`
    #[arg(long)]
    pub no_port_check: bool,

    /// Refuse to start on another genesis
    #[arg(long, value_name = "HASH")]
    pub expected_genesis_hash: Option<String>,

    /// Refuse to start with another shred version
    #[arg(long, value_name = "VERSION")]
    pub expected_shred_version: Option<u16>,

    #[command(flatten)]
    pub store: StoreArgs,

    /// Allow a file store for an identity that was last used with etcd in this ledger folder: no machine uses that etcd for
    /// it any more, and its tower was brought here
    #[arg(long)]
    pub leave_etcd: bool,

    /// How long a record is retried before the store counts as lost, in milliseconds (an etcd leader change takes 1-2 s)
    #[arg(long, value_name = "MS", default_value_t = 5_000, value_parser = clap::value_parser!(u64).range(100..=600_000))]
    pub etcd_write_timeout: u64,

    /// How long a takeover waits for an owner that lives to release, in milliseconds (one that is silent in the store for 0.6 s
    /// is waited for no longer); with 0 the owner is not even asked
    #[arg(long, value_name = "MS", default_value_t = 2_000, value_parser = clap::value_parser!(u64).range(0..=60_000))]
    pub intent_deadline: u64,

    /// After a restart, with another machine as owner: take the identity back when caught up, or stay standby
    #[arg(long, value_enum, default_value = "preferred")]
    pub failback: Failback,

    /// Whether this node, while it stands by, promotes itself when the owner dies, gives up (SIGTERM included) or loses
    /// its votes or blocks. It needs --tower-storage etcd and the identity's keypair on this machine (a secondary names
    /// it with --authorized-voter). `failover hold on` forbids it for a while
    #[arg(long, value_enum, default_value = "off")]
    pub failover: FailoverMode,

    /// With several standbys: who promotes itself first. 10 does not wait; each step below waits half a second longer
    #[arg(long, value_name = "N", default_value_t = 10, value_parser = clap::value_parser!(u8).range(1..=10))]
    pub failover_priority: u8,

    /// When another machine has taken our identity: end with status 7, or stay and stand by under our own key, ready to be
    /// promoted again with `set-identity`
    #[arg(long, value_enum, default_value = "exit")]
    pub on_identity_loss: OnLoss,

    /// When the store cannot be written for --etcd-write-timeout: end with status 8, or stand by; when it is back and still
    /// names this process, it goes on by itself
    #[arg(long, value_enum, default_value = "exit")]
    pub on_store_loss: OnLoss,

    /// Refuse to vote unless the store already holds votes of this identity
    #[arg(long)]
    pub require_tower: bool,

    /// The first start of an identity that has voted before, with a store that has no tower of it: take the vote account's from the
    /// chain. Nothing is signed for 512 slots then. Not for a store that has lost its tower (see `failover recover`)
    #[arg(long)]
    pub adopt_chain_tower: bool,

    /// Never vote
    #[arg(long)]
    pub no_voting: bool,

    /// Turn the hand-written SIMD code off and use the portable cryptography, which is slower
    #[arg(long)]
    pub portable_crypto: bool,

    /// Keypair of a development faucet: answers requestAirdrop
    #[arg(long, value_name = "KEYPAIR")]
    pub faucet_keypair: Option<PathBuf>,

    /// Write the log to FILE instead of standard error (`-`)
    #[arg(short = 'o', long, value_name = "FILE")]
    pub log: Option<PathBuf>,

    /// Write every vote and own shred that this node releases to FILE, for an independent audit
    #[arg(long, value_name = "FILE")]
    pub release_log: Option<PathBuf>,

    /// Folder with snapshot archives [default: the ledger folder]. The node starts from the newest: a full one, and what goes on top of it;
    /// its own go there too
    #[arg(long, value_name = "DIR")]
    pub snapshots: Option<PathBuf>,

    /// Folder of the rooted accounts [default: accounts, in the ledger folder]. Several share the accounts evenly,
    /// and the first also holds their index
    #[arg(long, value_name = "DIR", value_delimiter = ',')]
    pub accounts: Vec<PathBuf>,

    /// Memory for recently used accounts, as in 8GB or 7.5GiB. Of LOW,HIGH the higher one counts [default: a sixteenth of
    /// the memory, at least 256MiB]
    #[arg(long, value_name = "SIZE", allow_hyphen_values = true)]
    pub accounts_db_read_cache_limit: Vec<String>,

    /// The same as --accounts-db-read-cache-limit in MiB, as agave 2.3 takes it
    #[arg(long, value_name = "MIB", allow_hyphen_values = true)]
    pub accounts_db_read_cache_limit_mb: Vec<String>,

    /// The whole cluster restarts on this slot: neither vote nor make a block before 80 % of the stake are in gossip, and refuse to start from a state
    /// before it
    #[arg(long, value_name = "SLOT")]
    pub wait_for_supermajority: Option<u64>,

    /// Refuse to start when the state of exactly that slot has another bank hash
    #[arg(long, value_name = "HASH", requires = "wait_for_supermajority")]
    pub expected_bank_hash: Option<String>,

    /// Make this file when everything has started
    #[arg(long, value_name = "FILE")]
    pub init_complete_file: Option<PathBuf>,

    /// Keep so many shreds of rooted slots, and no older ones [default without the flag: all; without a number: 200,000,000, about two days]
    #[arg(long, alias = "limit-blockstore-size", value_name = "SHREDS", num_args = 0..=1, default_missing_value = "200000000")]
    pub limit_ledger_size: Option<u64>,

    /// Keep all blocks and transactions on disk, as far back as the ledger, and answer `getBlock`, `getTransaction`, `getSignaturesForAddress` and
    /// `getInflationReward`
    #[arg(long)]
    pub enable_rpc_transaction_history: bool,

    /// Whether to start from snapshot archives
    #[arg(long, value_enum, value_name = "WHEN", default_value_t = UseArchives::WhenNewest)]
    pub use_snapshot_archives_at_startup: UseArchives,

    #[command(flatten)]
    pub fetch: FetchArgs,

    #[command(flatten)]
    pub snapshot: SnapshotArgs,

    #[command(flatten)]
    pub leading: LeadingArgs,

    #[command(flatten)]
    pub index: IndexArgs,

    #[command(flatten)]
    pub agave: AgaveArgs,
}

impl RunArgs {
    /// Returns true if JSON-RPC is limited to agave's minimal set of methods.
    pub fn has_minimal_rpc_api(&self) -> bool {
        self.minimal_rpc_api && !self.full_rpc_api
    }
}

/// For nodes behind a proxy or a balancer: what gossip says instead of this node's own sockets.
#[derive(Args, Debug, Clone, PartialEq)]
#[command(next_help_heading = "Announced addresses (for nodes behind a proxy)")]
pub struct PublicArgs {
    /// Where others find JSON-RPC and WebSocket
    #[arg(long, value_name = "HOST:PORT", conflicts_with = "private_rpc")]
    pub public_rpc_address: Option<String>,

    /// Where others send transactions (QUIC)
    #[arg(long, value_name = "HOST:PORT", alias = "tpu-host-addr")]
    pub public_tpu_address: Option<String>,

    /// Where others forward transactions (QUIC)
    #[arg(long, value_name = "HOST:PORT")]
    pub public_tpu_forwards_address: Option<String>,

    /// Where others send shreds
    #[arg(long, value_name = "HOST:PORT", alias = "tvu-host-addr")]
    pub public_tvu_address: Option<String>,
}

/// What is fetched from the cluster before the start, as agave has it.
#[derive(Args, Debug, Clone, PartialEq)]
#[command(next_help_heading = "Fetching genesis and snapshots (needs --entrypoint)")]
#[command(group(ArgGroup::new(KNOWN_VALIDATORS).multiple(true)))]
pub struct FetchArgs {
    /// Do not fetch the genesis when the ledger folder has none
    #[arg(long)]
    pub no_genesis_fetch: bool,

    /// Do not fetch a snapshot when there is none here, or an old one
    #[arg(long)]
    pub no_snapshot_fetch: bool,

    /// Take only snapshots that this validator has too. May be given more than once
    #[arg(long, value_name = "IDENTITY", alias = "trusted-validator", group = KNOWN_VALIDATORS)]
    pub known_validator: Vec<String>,

    /// Fetch only from known validators
    #[arg(long, alias = "no-untrusted-rpc", requires = KNOWN_VALIDATORS)]
    pub only_known_rpc: bool,

    /// Fetch a newer snapshot when what is here is so many slots behind the cluster's newest
    #[arg(long, value_name = "SLOTS", default_value_t = 2_500)]
    pub maximum_local_snapshot_age: u64,

    /// Leave a peer that sends fewer bytes a second, if there is another
    #[arg(long, value_name = "BYTES", default_value_t = 10_485_760)]
    pub minimal_snapshot_download_speed: u64,

    /// Leave so many slow peers at most
    #[arg(long, value_name = "COUNT", default_value_t = 5)]
    pub maximum_snapshot_download_abort: u32,
}

#[derive(ValueEnum, Clone, Copy, PartialEq, Eq, Debug)]
pub enum UseArchives {
    /// From the newest archive there is
    Always,
    /// From the last run's root, or from the genesis if there is none
    Never,
    /// From the newest archive, unless the last run's root is newer
    WhenNewest,
}

#[derive(ValueEnum, Clone, Copy, PartialEq, Eq, Debug)]
pub enum Failback {
    Preferred,
    Sticky,
}

#[derive(ValueEnum, Clone, Copy, PartialEq, Eq, Debug)]
pub enum OnLoss {
    Exit,
    Standby,
}

#[derive(ValueEnum, Clone, Copy, PartialEq, Eq, Debug)]
pub enum FailoverMode {
    Off,
    Auto,
}

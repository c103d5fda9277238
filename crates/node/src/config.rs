//! How to run a node, as plain data: whoever makes a `Config` has checked it, and everything here trusts it.

pub use {
    crate::{leading::EngineChoice, stages::replay::snapshots::Intervals},
    tandem_accounts::{AccountIndex, IndexedBy, OwnerFilter},
    tandem_bootstrap::{Fetch, Survey},
    tandem_net::QuicServerOptions,
    tandem_rpc::{Limits, PubsubConfig},
    tandem_snapshot::{Compression, Retention},
    tandem_tips::TipConfig,
};

use {
    std::{
        collections::HashMap,
        fmt,
        net::{IpAddr, SocketAddr},
        path::PathBuf,
        time::Duration,
    },
    tandem_etcd::EtcdOptions,
    tandem_notify::Receiver,
    tandem_telemetry::influx::Target,
    tandem_types::{Hash, Keypair, Pubkey, Signer, Slot},
};

/// Sets the sizes of the thread pools.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Threads {
    pub replay: usize,
    /// These execute the transactions of our own blocks.
    pub block_production: usize,
    /// These verify the signatures of transactions that are sent to us.
    pub sigverify: usize,
    pub retransmit: usize,
    pub rpc: usize,
}

impl Default for Threads {
    /// Mainnet's blocks have a parallelism of under 3, and one thread schedules our own, so pools of more than 16
    /// threads only add wake-ups. JSON-RPC leaves one core to the others.
    fn default() -> Self {
        let cores = crate::workers::cores();
        let (replay, block_production, sigverify) = (cores.min(16), cores.min(16), cores.min(16));
        Self { replay, block_production, sigverify, retransmit: (cores / 2).clamp(1, 8), rpc: (cores - 1).max(1) }
    }
}

/// How to run the validator.
#[derive(Debug)]
pub struct Config {
    /// The commit that this program was built from, or `None` if it was built without git.
    pub commit: Option<&'static str>,
    /// Holds the flags of this start, which `validator reload` compares with the configuration file.
    pub flags: tandem_admin::reload::FlagValues,
    /// The folder of the incremental snapshot archives, if the operator has named one.
    pub incremental_archives: Option<PathBuf>,
    /// Absolute.
    pub ledger: PathBuf,
    /// Where snapshot archives are; `None`: the node starts from its genesis.
    pub snapshots: Option<PathBuf>,
    /// Where this node's own archives go, and those that it offers to others are.
    pub archives: PathBuf,
    /// `None`: it writes none.
    pub write_snapshots: Option<WriteSnapshots>,
    /// Start from an archive also where the last run's state is newer.
    pub always_from_archives: bool,
    /// Folder of the rooted accounts.
    pub accounts: PathBuf,
    /// The accounts' log is spread over these folders too.
    pub other_accounts: Vec<PathBuf>,
    /// The size of the accounts read cache.
    pub read_cache_bytes: u64,
    /// The size of the accounts write cache.
    pub write_cache_bytes: u64,
    pub threads: Threads,
    /// What JSON-RPC finds accounts by.
    pub account_index: AccountIndex,
    /// Data shreds of rooted slots that the ledger keeps; `None`: all.
    pub ledger_shreds_max: Option<u64>,
    /// Blocks and their transactions are kept on disk, as far back as the ledger, and answered.
    pub transaction_history: bool,
    pub fetch: Fetch,
    pub keys: Keys,
    /// Without one this node never votes and never leads.
    pub vote_account: Option<Pubkey>,
    /// Refuse to start unless `keys.identity` is the identity of the vote account.
    pub check_vote_account: bool,
    /// False: follow the cluster, never vote.
    pub voting: bool,
    pub network: Network,
    /// Is `None` on a node without the Yellowstone gRPC stream.
    pub grpc: Option<Grpc>,
    pub leading: Leading,
    pub tpu: Tpu,
    pub expected_genesis_hash: Option<Hash>,
    pub expected_shred_version: Option<u16>,
    /// The slot that the whole cluster was restarted at, and its bank hash.
    pub restarted_at: Option<(Slot, Option<Hash>)>,
    /// Made when everything has started.
    pub init_complete_file: Option<PathBuf>,
    pub tower_storage: TowerStorage,
    /// Go from etcd to a file store, in a ledger folder that knows of the etcd.
    pub leave_etcd: bool,
    pub roles: Roles,
    /// `--failover auto`, with its priority.
    pub auto: Option<u8>,
    /// Use the portable implementations of all cryptography instead of the hand-written SIMD code.
    pub portable_crypto: bool,
    /// Is true if the process may execute its command line again, to start from a newer snapshot.
    pub may_restart: bool,
    /// The unknown feature gates that may activate, and the rules that are bound to them.
    pub features: tandem_types::FeatureSettings,
    pub log: Option<PathBuf>,
    pub release_log: Option<PathBuf>,
    /// Where points go, as agave's do.
    pub influx: Option<Target>,
    /// The receivers of notifications.
    pub notify: Vec<Receiver>,
    /// What to tell the operator once there is a log.
    pub warnings: Vec<String>,
}

/// Holds the settings of the Yellowstone gRPC server.
#[derive(Clone, Debug)]
pub struct Grpc {
    pub address: SocketAddr,
    /// The files of the certificate chain and of its key.
    pub tls: Option<[PathBuf; 2]>,
    pub settings: tandem_grpc::Settings,
}

/// Holds the settings of block production.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Leading {
    /// An engine and BAM are set only together with `tips`.
    pub engine: Option<EngineChoice>,
    pub bam: Option<EngineChoice>,
    pub ignores_multicast_routes: bool,
    pub tips: Option<TipConfig>,
    /// An engine that asks for a larger share of the tips is not used.
    pub builder_percent_max: u64,
    pub own_shred_receivers: Vec<SocketAddr>,
    pub retransmit_shred_receivers: Vec<SocketAddr>,
    /// `None` lets the block's own time decide, and zero turns pacing off.
    pub pacing_fill_time: Option<Duration>,
    /// The transaction ports treat these nodes as if they had this stake.
    pub stake_overrides: HashMap<Pubkey, u64>,
}

/// Holds the limits of the two transaction ports, and says where the transactions of JSON-RPC clients go.
#[derive(Clone, Debug)]
pub struct Tpu {
    pub port: QuicServerOptions,
    pub forwards_port: QuicServerOptions,
    /// Every transaction of a JSON-RPC client goes to these TPUs.
    pub peers: Vec<SocketAddr>,
    /// Is true if `sendTransaction` also sends each transaction to the next leaders.
    pub sends_to_leaders: bool,
}

/// When and how the running node writes snapshots.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct WriteSnapshots {
    pub intervals: Intervals,
    pub retention: Retention,
    pub compression: Compression,
    /// Of their writer, on top of what it has anyway.
    pub niceness: i8,
    /// The owner of a pair leaves most snapshots to a standby that has caught up.
    pub on_standby: bool,
}

/// Every secret that was given. Shown as public keys only.
pub struct Keys {
    pub identity: Keypair,
    pub authorized_voters: Vec<Keypair>,
    pub faucet: Option<Keypair>,
}

/// What an operator decides about roles.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Roles {
    /// Name of this node in the store: two nodes on one computer differ, two runs of one node do not.
    pub host: String,
    pub failback: tandem_role::Failback,
    pub on_restart: tandem_role::OnRestart,
    pub on_identity_loss: tandem_role::OnLoss,
    pub on_store_loss: tandem_role::OnLoss,
    pub require_tower: bool,
    pub adopt_chain_tower: bool,
    /// `--do-not-require-vote-history`. Unlike `adopt_chain_tower`, it still uses a file in the ledger folder.
    pub is_history_optional: bool,
    pub intent_deadline: Duration,
    /// How long a record is retried before the store counts as lost.
    pub write_timeout: Duration,
}

impl fmt::Debug for Keys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let voters: Vec<Pubkey> = self.authorized_voters.iter().map(Signer::pubkey).collect();
        f.debug_struct("Keys")
            .field("identity", &self.identity.pubkey())
            .field("authorized_voters", &voters)
            .field("faucet", &self.faucet.as_ref().map(Signer::pubkey))
            .finish()
    }
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Network {
    /// Sockets are bound to it.
    pub bind: IpAddr,
    /// Announced in gossip. `None`: ask an entrypoint how it sees us (there is one then).
    pub announce: Option<IpAddr>,
    /// `None`: the first free one of `ports`.
    pub gossip_port: Option<u16>,
    pub ports: PortRange,
    pub entrypoints: Vec<SocketAddr>,
    /// JSON-RPC; WebSocket is on the next port.
    pub rpc: Option<SocketAddr>,
    /// Is true if JSON-RPC has only agave's minimal set of methods, and no WebSocket.
    pub minimal_rpc_api: bool,
    /// The address that serves only /metrics and /health.
    pub metrics: Option<SocketAddr>,
    /// The pair in a browser.
    pub dashboard: Option<SocketAddr>,
    /// Whether gossip tells others where JSON-RPC is.
    pub announce_rpc: bool,
    pub pubsub: PubsubConfig,
    pub rpc_limits: Limits,
    pub allow_private_addresses: bool,
    /// Is true if the node asks other nodes to probe its ports.
    pub check_ports: bool,
    pub public: Public,
    /// Where the other machine of the pair reaches this one for files; the port is listened on. `None`: a free one of `ports`, at the announced address.
    pub pair: Option<SocketAddr>,
}

impl Network {
    /// Returns the port of WebSocket subscriptions, if the node offers them.
    pub fn websocket_port(&self) -> Option<u16> {
        self.rpc.filter(|_| !self.minimal_rpc_api)?.port().checked_add(1)
    }
}

/// With the minimal API, this file of the ledger folder holds the URL path under which JSON-RPC has every method.
/// Like the admin socket, it is open only to the validator's user.
pub const OPERATOR_RPC_PATH_FILE: &str = "operator-rpc-path";

/// What gossip says instead of the sockets' own addresses.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Public {
    /// JSON-RPC and WebSocket both.
    pub rpc: Option<SocketAddr>,
    pub tpu: Option<SocketAddr>,
    pub tpu_forwards: Option<SocketAddr>,
    pub tvu: Option<SocketAddr>,
}

/// Both ends belong to it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PortRange {
    pub first: u16,
    pub last: u16,
}

/// Where promises are kept.
#[derive(Clone, Debug)]
pub enum TowerStorage {
    File {
        dir: PathBuf,
    },
    Etcd {
        options: EtcdOptions,
        /// Keep agave 2.3's flat keys in step too.
        mirror_agave_keys: bool,
    },
}

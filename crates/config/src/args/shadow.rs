//! Flags of `validator shadow`.

use {
    super::{Cli, FetchArgs, OutputFormat, PublicCluster, RunArgs, duration, run::KNOWN_VALIDATORS},
    clap::{Args, Parser},
    std::{num::NonZeroU64, path::PathBuf, time::Duration},
};

#[derive(Args, Debug)]
#[command(after_help = "Examples:
  validator shadow --cluster testnet --slots 10000
  validator shadow --cluster mainnet-beta --dir /mnt/nvme/shadow --duration 6h
  validator shadow --entrypoint 127.0.0.1:8001 --slots 1000 --output json

Progress goes to standard error. The report goes to standard output, and to report.txt and report.json in --dir.

Exit status:
   0  every compared slot matched, and as many were compared as you asked for
   1  the node failed
   2  the command line is wrong
   5  refused: too little disk or memory, a folder that is not a shadow folder, or the wrong cluster
   6  stalled: no node answered, or finalized blocks stopped coming
  11  the cluster has a feature gate that this version lacks
  12  a difference was found; the files for a bug report are in --dir
  13  incomplete: the run ended before --slots slots, or before any slot, had been compared")]
pub struct ShadowArgs {
    /// The public cluster to follow. Sets --entrypoint, --expected-genesis-hash and --known-validator unless given
    #[arg(long, value_enum, value_name = "NAME", group = KNOWN_VALIDATORS, required_unless_present = "entrypoint")]
    pub cluster: Option<PublicCluster>,

    /// Gossip address of a node of the cluster; may be given several times
    #[arg(short = 'n', long, value_name = "HOST:PORT")]
    pub entrypoint: Vec<String>,

    /// End after this many slots were compared. Skipped slots have no block and do not count [default: no limit]
    #[arg(long, value_name = "N")]
    pub slots: Option<NonZeroU64>,

    /// End this long after the snapshot was loaded, for example 90s, 30m, 6h or 2d [default: no limit]
    #[arg(long, value_name = "TIME", value_parser = duration::positive)]
    pub duration: Option<Duration>,

    /// End with status 6 when no slot could be compared for this long
    #[arg(long, value_name = "TIME", value_parser = duration::positive, default_value = "5m")]
    pub stall_timeout: Duration,

    /// Folder for the snapshot, the ledger, the log and the report. It must be new, empty, or from an earlier shadow
    /// run, which is then continued [default: shadow-NAME with --cluster, otherwise shadow]
    #[arg(long, value_name = "DIR")]
    pub dir: Option<PathBuf>,

    /// JSON-RPC to ask for the feature gates [default: the cluster's public endpoint; with --entrypoint, a node that
    /// is found in gossip]
    #[arg(short = 'u', long, value_name = "URL")]
    pub url: Option<String>,

    /// Start even if the disk or the memory seems too small
    #[arg(long)]
    pub ignore_resource_checks: bool,

    /// Keep at most this many shreds of rooted slots
    #[arg(long, value_name = "SHREDS", default_value_t = 50_000_000)]
    pub limit_ledger_size: u64,

    /// Turn the hand-written SIMD code off and use the portable cryptography, which is slower
    #[arg(long)]
    pub portable_crypto: bool,

    #[command(flatten)]
    pub features: super::FeatureFlags,

    #[command(flatten)]
    pub format: OutputFormat,

    #[command(flatten)]
    pub network: ShadowNetworkArgs,

    #[command(flatten)]
    pub fetch: FetchArgs,
}

#[derive(Args, Debug)]
#[command(next_help_heading = "Network")]
pub struct ShadowNetworkArgs {
    /// Ports to use, which the cluster must be able to reach. The default avoids those of a validator on this machine
    #[arg(long, value_name = "FROM-TO", default_value = "12000-12030")]
    pub dynamic_port_range: String,

    /// Gossip port [default: the first free port of --dynamic-port-range]
    #[arg(long, value_name = "PORT")]
    pub gossip_port: Option<u16>,

    /// Address to bind sockets to
    #[arg(long, value_name = "HOST", default_value = "0.0.0.0")]
    pub bind_address: String,

    /// Address to announce in gossip [default: --bind-address, or the address that an entrypoint sees]
    #[arg(long, value_name = "HOST")]
    pub gossip_host: Option<String>,

    /// Accept loopback and private addresses in gossip
    #[arg(long)]
    pub allow_private_addr: bool,

    /// Refuse to follow a cluster with another genesis
    #[arg(long, value_name = "HASH")]
    pub expected_genesis_hash: Option<String>,

    /// Refuse to follow a cluster with another shred version
    #[arg(long, value_name = "VERSION")]
    pub expected_shred_version: Option<u16>,
}

impl ShadowArgs {
    /// Returns the flags of the non-voting node that `validator shadow` runs, without keys, etcd or folders.
    pub fn node_args(&self) -> RunArgs {
        let network = &self.network;
        let mut args = RunArgs {
            cluster: self.cluster,
            entrypoint: self.entrypoint.clone(),
            gossip_port: network.gossip_port,
            dynamic_port_range: network.dynamic_port_range.clone(),
            bind_address: vec![network.bind_address.clone()],
            gossip_host: network.gossip_host.clone(),
            allow_private_addr: network.allow_private_addr,
            expected_genesis_hash: network.expected_genesis_hash.clone(),
            expected_shred_version: network.expected_shred_version,
            no_voting: true,
            features: self.features.clone(),
            portable_crypto: self.portable_crypto,
            limit_ledger_size: Some(self.limit_ledger_size),
            fetch: self.fetch.clone(),
            ..Cli::parse_from(["validator"]).run
        };
        args.snapshot.no_snapshots = true;
        args
    }

    /// Returns the RPC URL to query for feature gates: `--url`, or else the public one unless `--entrypoint` is set.
    pub fn rpc_url(&self) -> Option<&str> {
        let public = self.cluster.filter(|_| self.entrypoint.is_empty()).map(|cluster| cluster.settings().rpc_url);
        self.url.as_deref().or(public)
    }

    /// Returns the working folder of `validator shadow`.
    pub fn folder(&self) -> PathBuf {
        let default = || self.cluster.map_or("shadow".into(), |cluster| format!("shadow-{}", cluster.settings().name));
        self.dir.clone().unwrap_or_else(|| default().into())
    }
}

#[cfg(test)]
mod tests {
    use {
        super::*,
        crate::args::{Command, TowerStorageKind},
    };

    fn parse(line: &str) -> Option<ShadowArgs> {
        match Cli::try_parse_from(line.split_whitespace()).ok()?.command {
            Some(Command::Shadow(args)) => Some(*args),
            _other => None,
        }
    }

    #[test]
    fn a_cluster_or_an_entrypoint_is_required_and_keys_are_not_accepted() {
        for flags in ["", "-n a:1 --slots 0", "-n a:1 --identity k.json", "-n a:1 --tower-storage etcd"] {
            assert!(parse(&format!("validator shadow {flags}")).is_none(), "{flags}");
        }
    }

    #[test]
    fn the_flags_of_a_validator_before_the_command_do_not_reach_the_node() {
        let before = "--identity k.json --vote-account V --tower-storage etcd --accounts /mnt/a --snapshots /mnt/s";
        let node = parse(&format!("validator {before} shadow -n a:1 --portable-crypto")).unwrap().node_args();
        assert_eq!((node.identity, node.vote_account, node.snapshots), (None, None, None));
        assert_eq!(node.store.tower_storage, TowerStorageKind::File);
        assert!(node.accounts.is_empty() && node.no_voting && node.portable_crypto);
    }

    #[test]
    fn a_cluster_name_chooses_the_folder_and_the_rpc_url() {
        let args = parse("validator shadow --cluster testnet --only-known-rpc").unwrap();
        assert_eq!((args.folder(), args.rpc_url()), ("shadow-testnet".into(), Some("https://api.testnet.solana.com")));
        assert_eq!(args.node_args().with_cluster_defaults().entrypoint.len(), 3);
        assert_eq!(parse("validator shadow --cluster testnet -n a:1").unwrap().rpc_url(), None);
    }
}

//! The command line. Flags have agave's names where agave has them; they are checked once, here.

mod agave;
mod audit;
mod certs;
mod cluster;
mod config;
mod doctor;
mod failover;
mod features;
mod genesis;
mod index;
mod leading;
mod ledger;
mod operate;
mod pair;
mod run;
mod shadow;
mod snapshots;
mod store;
mod tower;

#[cfg(test)]
mod tests;

use {
    clap::{Args, CommandFactory, Parser, Subcommand},
    std::{ffi::OsString, path::PathBuf, sync::LazyLock},
    tandem_types::AGAVE_RELEASE,
};

pub use {
    agave::{AgaveArgs, Fate},
    audit::AuditArgs,
    certs::{CertsCommand, CertsInitArgs, CertsRenewArgs, CertsShowArgs},
    cluster::PublicCluster,
    config::{ConfigCommand, ConvertArgs},
    doctor::DoctorArgs,
    failover::{
        FailoverCommand, FailoverTarget, HistoryArgs, HoldArgs, HoldWish, PlanArgs, RecoverArgs, RehearseArgs,
        RunHandoverArgs, StatusArgs,
    },
    features::FeaturesArgs,
    genesis::GenesisArgs,
    index::{IndexArgs, Indexed},
    leading::{BlockEngineArgs, BlocksArgs, LeadingArgs},
    ledger::{
        CheckAccountsArgs, CheckSnapshotArgs, CreateSnapshotArgs, GenesisHashArgs, LedgerCommand, PurgeArgs,
        ReplayArgs, SlotArgs, SlotsArgs, VerifyArgs,
    },
    operate::{AuthorizedVoterCommand, ExitArgs, MonitorArgs, Monitoring, OutputFormat, SetIdentityArgs, WaitArgs},
    pair::{PairCommand, PairInitArgs},
    run::{Failback, FailoverMode, FetchArgs, OnLoss, PublicArgs, RunArgs, UseArchives},
    shadow::ShadowArgs,
    snapshots::{ArchiveFormat, SnapshotArgs},
    store::{StoreArgs, TowerStorageKind},
    tower::{
        TowerCommand, TowerDiffArgs, TowerExportArgs, TowerFormat, TowerImportArgs, TowerPlaceArgs, TowerShowArgs,
        TowerVerifyArgs,
    },
};

/// The version of this program, its commit, and the release of agave whose rules it has.
pub fn version() -> &'static str {
    static VERSION: LazyLock<String> = LazyLock::new(|| {
        let (version, commit) = (env!("CARGO_PKG_VERSION"), env!("TANDEM_COMMIT"));
        let feature_set = tandem_genesis::AgaveRelease::default().feature_set();
        format!("{version} (commit {commit}, follows agave {AGAVE_RELEASE}, feature set {feature_set})")
    });
    &VERSION
}

/// Returns the commit that this program was built from, or `None` if it was built without git.
pub fn commit() -> Option<&'static str> {
    Some(env!("TANDEM_COMMIT")).filter(|commit| *commit != "unknown")
}

const CONFIG_HELP: &str = "The validator's flags in a TOML file (`rpc-port = 8899`), a start script or the unit's flags \
    file. Every command takes the settings that apply to it, and a flag on the command line wins. With no --config, no \
    --ledger and no ./ledger, commands use the configuration in /etc/tandem, or the file that TANDEM_CONFIG names";

/// A Solana-compatible validator with failover built in: one identity on two machines, its votes and leader slots
/// recorded in etcd before they are signed, so that the two can never contradict each other.
#[derive(Parser, Debug)]
#[command(
    name = "validator",
    version = version(),
    mut_arg("config", |arg| arg.global(true).help(CONFIG_HELP)),
    after_help = "Without a command the validator runs. Try a whole cluster on this machine with: validator dev\n\
                  Exit status: 0 done, 1 failed, 2 usage, 5 refused, 6 timed out, 7 fenced (another machine has the \
                  identity), 8 store lost, 9 tower missing, 10 a twin with another store, 11 the cluster has rules that this \
                  version lacks."
)]
pub struct Cli {
    /// Folder of the ledger; the admin socket is <LEDGER>/admin.rpc
    #[arg(short = 'l', long, value_name = "DIR", env = "TANDEM_LEDGER", default_value = "ledger", global = true)]
    pub ledger: PathBuf,

    #[command(flatten)]
    pub run: RunArgs,

    #[command(subcommand)]
    pub command: Option<Command>,
}

impl Cli {
    /// What to run the validator with, when that is what was asked for. `Err`: flags before the word `run`, which would
    /// otherwise be silently forgotten.
    pub fn run_args(&self) -> Result<Option<&RunArgs>, clap::Error> {
        // `--config` is global, so it may stand on either side of the word.
        let no_flags = || RunArgs { config: self.run.config.clone(), ..Cli::parse_from(["validator"]).run };
        match &self.command {
            None => Ok(Some(&self.run)),
            Some(Command::Run(_)) if self.run != no_flags() => Err(Cli::command().error(
                clap::error::ErrorKind::ArgumentConflict,
                "flags of the validator go after the word `run`, or leave the word out",
            )),
            Some(Command::Run(args)) => Ok(Some(args)),
            Some(_) => Ok(None),
        }
    }
}

/// Passed on as they are.
#[derive(Args, Debug)]
pub struct LabArgs {
    #[arg(trailing_var_arg = true, allow_hyphen_values = true, value_name = "FLAGS")]
    pub flags: Vec<OsString>,
}

#[derive(Subcommand, Debug)]
pub enum Command {
    /// Run the validator (what happens without a command)
    Run(Box<RunArgs>),
    /// Make a development genesis
    Genesis(GenesisArgs),
    /// Run a whole cluster on this machine: certificates, three etcd members, two voters, a primary and a secondary
    ///
    /// The playground is a program of its own, tandem-lab, beside this one: `validator dev --help` has its flags.
    #[command(disable_help_flag = true)]
    Dev(LabArgs),
    /// Take over an identity on a running validator (or, with another key, step down to it)
    SetIdentity(SetIdentityArgs),
    /// Wait for a good moment to hand over or restart
    WaitForRestartWindow(WaitArgs),
    /// Stop a running validator at a good moment; it releases its identity first
    Exit(ExitArgs),
    /// Show the gossip contact of a running validator
    ContactInfo(OutputFormat),
    /// Change the authorized voters of a running validator
    AuthorizedVoter {
        #[command(subcommand)]
        command: AuthorizedVoterCommand,
    },
    /// Change what a running validator logs (RUST_LOG syntax)
    SetLogFilter {
        /// For example `info` or `tandem_vote=debug,info`
        filter: String,
    },
    /// Show, export, import, verify or compare an identity's vote history (its tower under Tower BFT)
    #[command(visible_aliases = ["promises", "tower"])]
    VoteHistory {
        #[command(subcommand)]
        command: Box<TowerCommand>,
    },
    /// The file of `--config`: what it says and where each flag comes from; made from a start script
    Config {
        #[command(subcommand)]
        command: ConfigCommand,
    },
    /// Set up two machines and their etcd in three commands, and look at them as one
    Pair {
        #[command(subcommand)]
        command: PairCommand,
    },
    /// Certificates for etcd and the validators of a pair: make, renew, show
    Certs {
        #[command(subcommand)]
        command: CertsCommand,
    },
    /// Check everything a failover needs: keys, certificates, etcd, ports, the tower, the chain
    Doctor(Box<DoctorArgs>),
    /// The features of a cluster, active and waiting, and whether this version can follow it
    Features(FeaturesArgs),
    /// Follow a cluster without voting, and compare every bank hash with the one that the cluster finalized
    ///
    /// Runs a node under a throwaway key in a folder of its own. It checks feature gates, disk and memory, downloads a
    /// snapshot and replays the cluster's blocks. It ends with a report after --slots or --duration, on Ctrl-C, or at
    /// the first difference. It never reads or writes another validator's ledger, keys or etcd, and ignores --ledger.
    Shadow(Box<ShadowArgs>),
    /// Judge what was released for conflicting votes, lockout violations and duplicate blocks
    Audit(AuditArgs),
    /// Break a cluster on this machine again and again, and report what stayed SAFE and LIVE (ci/faults)
    #[command(hide = true, disable_help_flag = true)]
    FaultTests(LabArgs),
    /// Look at ledgers, and compare our banks with agave's
    Ledger {
        #[command(subcommand)]
        command: LedgerCommand,
    },
    /// Make what the validator needs to start, and end (it does so at its first start by itself)
    #[command(hide = true)]
    Init,
    #[command(hide = true, disable_help_flag = true)]
    Plugin(LabArgs),
    #[command(hide = true, disable_help_flag = true)]
    RepairWhitelist(LabArgs),
    #[command(hide = true, disable_help_flag = true)]
    RepairShredFromPeer(LabArgs),
    #[command(hide = true, disable_help_flag = true)]
    ManageBlockProduction(LabArgs),
    #[command(hide = true, disable_help_flag = true)]
    SetEventFilter(LabArgs),
    #[command(hide = true, disable_help_flag = true)]
    SetPublicAddress(LabArgs),
    #[command(hide = true, disable_help_flag = true)]
    SetRelayerConfig(LabArgs),
    /// Show what each block of this machine has earned in an epoch
    Blocks(BlocksArgs),
    /// Choose another block engine, or none, on a running validator
    SetBlockEngineConfig(BlockEngineArgs),
    /// Accepted with a warning: this version does not speak BAM
    #[command(hide = true)]
    SetBamConfig {
        #[arg(long, value_name = "URL", num_args = 0..=1)]
        bam_url: Option<String>,
    },
    /// Change who gets a copy of a running validator's own shreds
    SetShredReceiverAddress {
        /// Addresses with commas between them. An empty value names none
        #[arg(long, value_name = "HOST:PORT", required = true)]
        shred_receiver_address: Vec<String>,
    },
    /// Change who gets a copy of the shreds that a running validator retransmits
    SetShredRetransmitReceiverAddress {
        /// Addresses with commas between them. An empty value names none
        #[arg(long, value_name = "HOST:PORT", required = true)]
        shred_retransmit_receiver_address: Vec<String>,
    },
    /// Replace the stakes by which a running validator's transaction ports admit some nodes
    StakedNodesOverrides {
        /// YAML file whose `staked_map_id` maps identities to lamports
        file: PathBuf,
    },
    /// Watch the pair: a screen in a terminal, elsewhere one plain line now, then one a second
    Monitor(MonitorArgs),
    /// Print what Prometheus and Grafana need to watch a pair of this version
    Monitoring {
        #[arg(value_enum)]
        print: Monitoring,
    },
    /// Print what a shell needs to complete the words of this program: `source <(validator completions bash)`
    Completions { shell: clap_complete::Shell },
    /// Write a page for `man` for each command into a folder
    #[command(hide = true)]
    Manual { folder: PathBuf },
    /// Look at the pair, plan, rehearse and run a handover, forbid automatic failover, recover
    Failover {
        #[command(subcommand)]
        command: FailoverCommand,
    },
}

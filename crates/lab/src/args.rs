//! The flags of `validator dev` and of the fault tests.

use {
    crate::{
        distance::DistanceArgs,
        harness::{ClusterSpec, Stake, finalized::CountArgs},
    },
    clap::{Args, Parser, Subcommand},
    std::{path::PathBuf, time::Duration},
};

/// Whole clusters on this machine: to try things on, to show the handovers, to break.
#[derive(Parser, Debug)]
#[command(name = "tandem-lab", version)]
pub struct Cli {
    #[command(subcommand)]
    pub command: Command,
}

#[derive(Subcommand, Debug)]
pub enum Command {
    /// Run a whole cluster on this machine: certificates, three etcd members, two voters, a primary and a secondary
    Dev(DevArgs),
    /// Break a cluster on this machine again and again, and report what stayed SAFE and LIVE (ci/faults)
    FaultTests(FaultTestsArgs),
    /// Measure what the distance between two cities costs a pair, counted from the finalized chain
    Distance(DistanceArgs),
    /// Count a validator's lost leader slots and rewards from a slot until now, on another node's finalized chain
    #[command(hide = true)]
    Count(CountArgs),
}

#[derive(Args, Debug)]
pub struct DevArgs {
    /// Play and narrate the handovers, check everything both machines released, report, and end
    #[arg(long)]
    pub failover_demo: bool,

    /// The cluster votes by Tower BFT, and not by Alpenglow as public ones do
    #[arg(long, conflicts_with = "alpenglow")]
    pub tower_bft: bool,

    /// The cluster votes by Alpenglow: so it does unless told otherwise
    #[arg(long)]
    pub alpenglow: bool,

    /// Put etcd's members in three cities with this round trip between them, in milliseconds (0 to 500). The primary
    /// and the secondary are each beside one member
    #[arg(long, value_name = "MS", value_parser = clap::value_parser!(u64).range(0..=500))]
    pub store_latency: Option<u64>,

    /// Run a block engine that sends bundles with tips to the pair. The tip programs are stand-ins
    #[arg(long, conflicts_with_all = ["failover_demo", "handovers", "kills", "tower_bft"])]
    pub block_engine: bool,

    /// With --block-engine, use epochs of 8,192 slots instead of 64
    #[arg(long, requires = "block_engine")]
    pub long_epochs: bool,

    /// Write the report as JSON to FILE
    #[arg(long, value_name = "FILE")]
    pub json: Option<PathBuf>,

    /// Folder to work in [default: a temporary one, removed at the end]
    #[arg(long, value_name = "DIR")]
    pub dir: Option<PathBuf>,

    /// First port to use
    #[arg(long, value_name = "PORT", default_value_t = 18000, value_parser = clap::value_parser!(u16).range(1024..=65_000))]
    pub base_port: u16,

    /// Transfers a second during the demonstration
    #[arg(long, value_name = "N", default_value_t = 50, value_parser = clap::value_parser!(u32).range(1..=2_000))]
    pub transfers_per_second: u32,

    /// Hand the identity over N times, back and forth between the two running nodes, without a restart; report and end
    #[arg(long, value_name = "N", conflicts_with = "failover_demo", value_parser = clap::value_parser!(u32).range(1..))]
    pub handovers: Option<u32>,

    /// So many of the --handovers are from an owner that is stopped (SIGSTOP) before and woken up after
    #[arg(long, value_name = "N", default_value_t = 0, requires = "handovers")]
    pub stops: u32,

    /// The owner is not asked to let go: the --handovers show how soon it notices
    #[arg(long, requires = "handovers")]
    pub unasked: bool,

    /// Kill the primary N times at random moments, under load, and start it again; report and end
    #[arg(long, value_name = "N", conflicts_with_all = ["failover_demo", "handovers"], value_parser = clap::value_parser!(u32).range(1..))]
    pub kills: Option<u32>,

    /// Planned handovers to measure after the demonstration (for the benchmark)
    #[arg(long, value_name = "N", default_value_t = 0)]
    pub planned_handovers: u32,
}

impl DevArgs {
    /// Returns the cluster of `validator dev`: a failover pair, and two validators that finalize blocks without it.
    pub fn cluster(&self, program: PathBuf) -> ClusterSpec {
        let spec = ClusterSpec::new(program).slow_slots();
        if self.block_engine {
            let spec = spec.two_voters_and_a_pair(crate::distance::STAKES).tip_programs();
            return if self.long_epochs { spec } else { spec.epoch_slots(64) };
        }
        let spec = spec.two_voters_and_a_pair([40, 40, 20].map(Stake::percent));
        if self.tower_bft { spec.tower_bft() } else { spec }
    }

    /// Returns the round trip between the members of etcd, which is zero without `--store-latency`.
    pub fn store_round_trip(&self) -> Duration {
        Duration::from_millis(self.store_latency.unwrap_or(0))
    }
}

#[derive(Args, Debug)]
#[command(
    after_help = "Runs real validators and a real three-member etcd with mutual TLS, breaks things, and judges what was released. As \
                        root every machine gets a network namespace of its own, and the wire is captured; otherwise the scenarios \
                        that need it are skipped, with a line that says so. Exit status 1 when anything was not SAFE, or not LIVE \
                        where that is promised."
)]
pub struct FaultTestsArgs {
    /// How often each scenario is repeated
    #[arg(long, value_name = "N", default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub rounds: u32,

    /// Only these scenarios (see --list); may be given several times, or with commas
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    pub only: Vec<String>,

    /// Run the cluster with Alpenglow consensus (the default)
    #[arg(long)]
    pub alpenglow: bool,

    /// Run the cluster with Tower BFT consensus
    #[arg(long, conflicts_with = "alpenglow")]
    pub tower_bft: bool,

    /// Put 80 ms of round trip between etcd's members, and begin each round with etcd's leader beside the standby
    #[arg(long)]
    pub two_cities: bool,

    /// Whoever has no ledger begins from a snapshot that the cluster has made, and not from the genesis
    #[arg(long)]
    pub from_snapshot: bool,

    /// Name the scenarios and end
    #[arg(long)]
    pub list: bool,

    /// Write the table as JSON to FILE
    #[arg(long, value_name = "FILE")]
    pub json: Option<PathBuf>,

    /// The etcd to use, with etcdctl beside it
    #[arg(long, value_name = "PATH", default_value = "etcd")]
    pub etcd: PathBuf,

    /// Folder to work in [default: a temporary one, removed at the end]
    #[arg(long, value_name = "DIR")]
    pub dir: Option<PathBuf>,

    /// First port to use
    #[arg(long, value_name = "PORT", default_value_t = 17000, value_parser = clap::value_parser!(u16).range(1024..=65_000))]
    pub base_port: u16,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<Cli, clap::Error> {
        Cli::try_parse_from(std::iter::once("tandem-lab").chain(line.split_whitespace()))
    }

    #[test]
    fn nonsense_is_refused() {
        for line in ["dev --base-port 80", "dev --stops 3", "dev --alpenglow --tower-bft", "fault-tests --rounds 0", ""]
        {
            assert_eq!(parse(line).expect_err(line).exit_code(), 2, "{line}");
        }
    }

    #[test]
    fn distance_and_consensus_flags_are_checked() {
        for line in ["dev --store-latency 501", "dev --store-latency far", "fault-tests --alpenglow --tower-bft"] {
            assert_eq!(parse(line).expect_err(line).exit_code(), 2, "{line}");
        }
        for line in ["dev --store-latency 80 --kills 2", "fault-tests --alpenglow --two-cities"] {
            parse(line).expect(line);
        }
    }

    #[test]
    fn a_cluster_votes_by_alpenglow_unless_told_otherwise() {
        let is_alpenglow = |line| match parse(line).expect(line).command {
            Command::Dev(args) => args.cluster(PathBuf::new()).is_alpenglow(),
            Command::FaultTests(_) | Command::Distance(_) | Command::Count(_) => panic!("{line}"),
        };
        assert!(["dev", "dev --alpenglow", "dev --block-engine --long-epochs"].into_iter().all(is_alpenglow));
        assert!(!is_alpenglow("dev --tower-bft"));
    }

    /// Every `validator dev …` command line shown in the user documentation is accepted by the argument parser.
    #[test]
    fn what_the_book_shows_can_be_typed() {
        let pages = [
            include_str!("../../../docs/book/src/playground.md"),
            include_str!("../../../docs/reference/playground.md"),
        ];
        let lines = pages.iter().flat_map(|page| page.lines()).filter_map(|line| line.strip_prefix("validator "));
        let lines: Vec<&str> = lines.filter(|line| line.starts_with("dev")).collect();
        lines.iter().for_each(|line| drop(parse(line).unwrap_or_else(|error| panic!("{line}: {error}"))));
        assert!(lines.len() >= 3, "only {} lines were found", lines.len());
    }
}

//! `tandem-lab distance`: measures how many votes and blocks a failover pair loses when its machines are in distant
//! cities. Losses are counted in the finalized chain. The method is described in docs/performance.md.

mod failover;
mod handovers;
mod machines;
mod pauses;
mod report;
mod steady;
mod testbed;

pub(crate) use testbed::STAKES;
use {
    crate::{interrupt, program},
    clap::{Args, builder::PossibleValuesParser},
    pauses::Incident,
    report::{Measurement, Report, Row},
    std::{path::PathBuf, time::Instant},
    steady::EtcdLeader,
    tandem_env::exit::Failure,
    testbed::{Setup, Testbed},
};

/// The flags of the benchmark.
#[derive(Args, Debug)]
#[command(after_help = "Runs real validators with slots of 200 ms and a three-member etcd. Use a release build on a \
                        quiet machine; all rows take tens of minutes. The row `loss` and the rows from `noise` on need root, and `handover-agave` \
                        needs the agave binaries; without them these rows are skipped. The exit status is 1 when a row \
                        could not be measured or the audit found a conflict, but not when an aim was missed.")]
pub struct DistanceArgs {
    /// Run only these rows; may be given several times, or with commas. `80-standby` has a round trip of 80 ms and
    /// etcd's leader beside the standby
    #[arg(long, value_name = "ROW", value_delimiter = ',')]
    #[arg(value_parser = PossibleValuesParser::new(ROWS.map(|(name, _)| name)))]
    pub only: Vec<String>,

    /// Leader windows of the pair to count in each row without a handover
    #[arg(long, value_name = "N", default_value_t = 50, value_parser = clap::value_parser!(u16).range(1..=500))]
    pub windows: u16,

    /// Handovers, kills or disturbances in each row, and for each pause that a row reports [default: 20, but 50
    /// disturbances, 10 cuts of the link, and 8 for `mixed`]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub rounds: Option<u32>,

    /// The validator binary of an earlier version, for the row `mixed`
    #[arg(long, value_name = "PATH")]
    pub old_validator: Option<PathBuf>,

    /// Write the results as JSON to FILE, again after each row
    #[arg(long, value_name = "FILE")]
    pub json: Option<PathBuf>,

    /// Keep the logs and ledgers in this empty folder [default: temporary folders, removed after use]
    #[arg(long, value_name = "DIR")]
    pub dir: Option<PathBuf>,
}

/// One experiment of the distance benchmark. Each `u64` is the round trip between etcd's members in milliseconds.
#[derive(Clone, Copy)]
enum Case {
    Steady(u64, EtcdLeader),
    VotePath,
    Handovers(u64),
    /// Measures how long voting pauses. Fields: etcd's round trip (ms), the incidents to cause, the target pause (ms).
    Pauses(u64, &'static [Incident], u32),
    /// Cuts the power, in turn, of the voting machine and of a third machine that runs only etcd's leader.
    LeaderAway(u64, u32),
    BrokenLinks(u64),
    Disturbances,
    Loss,
    AgaveHandovers,
    Mixed,
}

/// The benchmark's experiments by name. Neighbouring ones with the same setup share one cluster.
const ROWS: [(&str, Case); 27] = [
    ("0-owner", Case::Steady(0, EtcdLeader::Owner)),
    ("0-standby", Case::Steady(0, EtcdLeader::Standby)),
    ("vote-path", Case::VotePath),
    ("40-owner", Case::Steady(40, EtcdLeader::Owner)),
    ("40-standby", Case::Steady(40, EtcdLeader::Standby)),
    ("80-owner", Case::Steady(80, EtcdLeader::Owner)),
    ("80-standby", Case::Steady(80, EtcdLeader::Standby)),
    ("160-owner", Case::Steady(160, EtcdLeader::Owner)),
    ("160-standby", Case::Steady(160, EtcdLeader::Standby)),
    ("handover-80", Case::Handovers(80)),
    ("disturbances", Case::Disturbances),
    ("loss", Case::Loss),
    ("handover-agave", Case::AgaveHandovers),
    ("mixed", Case::Mixed),
    ("noise", Case::Pauses(0, &[Incident::Nothing], 20)),
    ("set-identity-0", Case::Pauses(0, HANDOVERS, 20)),
    ("kill-0", Case::Pauses(0, KILLS, 250)),
    ("power-0", Case::Pauses(0, POWER_CUTS, 1_000)),
    ("firewall-0", Case::Pauses(0, &[Incident::VotesDropped], 4_000)),
    ("link-0", Case::BrokenLinks(0)),
    ("set-identity-80", Case::Pauses(80, HANDOVERS, 400)),
    ("kill-80", Case::Pauses(80, KILLS, 900)),
    ("power-80", Case::Pauses(80, POWER_CUTS, 2_000)),
    ("firewall-80", Case::Pauses(80, &[Incident::VotesDropped], 5_000)),
    ("link-80", Case::BrokenLinks(80)),
    ("leader-away-0", Case::LeaderAway(0, 1_000)),
    ("leader-away-80", Case::LeaderAway(80, 2_000)),
];

const HANDOVERS: &[Incident] = &[Incident::Handover, Incident::HandoverInOwnWindow];
const KILLS: &[Incident] = &[Incident::Kill, Incident::Kill, Incident::KillAfterHandover];
/// The order of the power cuts in own leader windows. Two of three hit the voting machine and etcd's leader.
const POWER_CUTS: &[Incident] = {
    use Incident::{OwnerLosesPower as Owner, StandbyLosesPower as Standby, ThirdLosesPower as Third};
    &[Owner, Owner, Standby, Owner, Owner, Third]
};

/// Runs the chosen experiments and prints a table of results. One that fails does not stop the others.
pub fn run(args: &DistanceArgs) -> Result<(), Failure> {
    check(args)?;
    interrupt::catch_signals();
    let mut report = Report::new(program::path()?);
    report.write(args.json.as_deref())?;
    let mut testbed = None;
    for (name, case) in ROWS.into_iter().filter(|(name, _)| args.only.is_empty() || args.is_named(name)) {
        println!("== {name}");
        let started = Instant::now();
        let measured = measure(name, case, args, &mut testbed);
        if measured.is_err() {
            testbed = None;
        }
        let row = Row::new(name, case.aim(), measured, started.elapsed());
        println!("{}", row.text());
        report.rows.push(row);
        report.write(args.json.as_deref())?;
        if interrupt::interrupted() {
            break;
        }
    }
    drop(testbed);
    print!("\n{}", report.text());
    interrupt::check()?;
    report.verdict()
}

fn check(args: &DistanceArgs) -> Result<(), Failure> {
    match &args.old_validator {
        Some(path) if !path.is_file() => {
            return Err(Failure::usage(format!("--old-validator {}: there is no such file", path.display())));
        }
        None if args.is_named("mixed") => return Err(Failure::usage("the row `mixed` needs --old-validator PATH")),
        Some(_) | None => {}
    }
    args.dir.as_deref().map_or(Ok(()), |dir| crate::Folder::open(Some(dir)).map(drop))
}

fn measure(name: &str, case: Case, args: &DistanceArgs, testbed: &mut Option<Testbed>) -> Result<Measurement, Failure> {
    let setup = case.setup();
    if let Some(reason) = setup.missing_requirement(args) {
        return Ok(Measurement::skipped(reason));
    }
    // A cluster with another setup is stopped before the next one starts.
    let reusable = testbed.take().filter(|bed| bed.setup == setup);
    let bed = testbed.insert(reusable.map_or_else(|| Testbed::start(setup, name, args), Ok)?);
    let (windows, rounds) = (usize::from(args.windows), |default| args.rounds.unwrap_or(default));
    let measurement = match case {
        Case::Steady(round_trip_ms, leader) => steady::at_distance(bed, round_trip_ms, leader, windows),
        Case::VotePath => steady::vote_path(bed, windows),
        Case::Handovers(round_trip_ms) => handovers::planned(bed, round_trip_ms, rounds(20)),
        Case::Pauses(_, incidents, aim_ms) => pauses::measure(bed, incidents, rounds(20), aim_ms.into()),
        Case::LeaderAway(_, aim_ms) => {
            pauses::measure(bed, &[Incident::OwnerLosesPower, Incident::ThirdLosesPower], rounds(20), aim_ms.into())
        }
        Case::BrokenLinks(_) => failover::broken_links(bed, rounds(10)),
        Case::Disturbances => failover::disturbances(bed, rounds(50)),
        Case::Loss => steady::with_loss(bed, windows),
        Case::AgaveHandovers => handovers::planned(bed, 0, rounds(20)),
        Case::Mixed => handovers::between_versions(bed, rounds(8)),
    }?;
    Ok(measurement.with_audit(bed.audit()?))
}

impl DistanceArgs {
    fn is_named(&self, row: &str) -> bool {
        self.only.iter().any(|name| name == row)
    }
}

impl Case {
    fn setup(self) -> Setup {
        match self {
            Self::Steady(..) | Self::VotePath | Self::Handovers(_) => Setup::Manual,
            Self::Disturbances => Setup::Automatic,
            Self::Pauses(round_trip_ms, ..) | Self::BrokenLinks(round_trip_ms) => {
                Setup::Machines { round_trip_ms, leader_follows_owner: true }
            }
            Self::LeaderAway(round_trip_ms, _) => Setup::Machines { round_trip_ms, leader_follows_owner: false },
            Self::Loss => Setup::Namespaces,
            Self::AgaveHandovers => Setup::Agave,
            Self::Mixed => Setup::Mixed,
        }
    }

    fn aim(self) -> String {
        match self {
            Self::Steady(..) => format!("{} % of leader slots and rewards", steady::AIM_PERCENT),
            Self::Loss => format!("{} % of leader slots and rewards", steady::AIM_PERCENT_WITH_LOSS),
            Self::VotePath => format!("p50 {} us, p99 {} us", steady::AIM_P50_US, steady::AIM_P99_US),
            Self::Handovers(_) | Self::AgaveHandovers => "0 leader slots, 1 reward on average".to_owned(),
            Self::Pauses(.., aim_ms) | Self::LeaderAway(_, aim_ms) => format!("a pause of {aim_ms} ms at p90"),
            Self::Disturbances | Self::BrokenLinks(_) => "0 promotions".to_owned(),
            Self::Mixed => "rewarded after every handover".to_owned(),
        }
    }
}

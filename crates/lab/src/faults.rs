//! Implements `validator fault-tests` on real processes. Each scenario injects a fault repeatedly, audits the votes and
//! shreds that were sent, and measures the downtime.

mod consensus;
mod lab;
mod round;
mod scenarios;
mod setup;
mod table;
mod two_cities;

use {
    super::{Folder, interrupt},
    crate::args::FaultTestsArgs,
    lab::Lab,
    round::Round,
    scenarios::{Requirement, SCENARIOS, Scenario},
    serde_json::json,
    setup::Setup,
    std::{
        fs,
        path::Path,
        process::Command,
        time::{Duration, Instant},
    },
    table::Row,
    tandem_env::exit::Failure,
};

/// Runs or lists the fault scenarios. Fails if one was unsafe or did not recover.
pub fn run(args: &FaultTestsArgs) -> Result<(), Failure> {
    if args.list {
        let of_pair = SCENARIOS.iter().map(|scenario| (scenario.name, scenario.what));
        for (name, what) in of_pair.chain(consensus::SCENARIOS.iter().map(|scenario| (scenario.name, scenario.what))) {
            println!("{name:<24} {what}");
        }
        return Ok(());
    }
    let chosen = chosen(&args.only)?;
    interrupt::catch_signals();
    let folder = Folder::open(args.dir.as_deref())?;
    let started = Instant::now();
    let mut labs = Labs { folder: &folder.path, args, made: 0, current: None };
    let mut rows = Vec::new();
    let mut ended = Ok(());
    for scenario in chosen {
        let mut row = Row::new(scenario, store_round_trip(args));
        ended = play(scenario, &mut row, &mut labs, started);
        if row.rounds > 0 || row.skipped.is_some() {
            rows.push(row);
        }
        report(&rows, false, args)?;
        if ended.is_err() {
            break;
        }
    }
    drop(labs);
    let ended = ended.and_then(|()| consensus::play(args, &folder.path, &mut rows, started));
    report(&rows, ended.is_ok(), args)?;
    print!("\n{}", table::text(&rows));
    // An interrupted run still prints its results so far.
    ended?;
    if rows.iter().all(Row::good) {
        return Ok(());
    }
    let bad: Vec<&str> = rows.iter().filter(|row| !row.good()).map(|row| row.scenario).collect();
    Err(Failure::failed(format!("scenarios failed: {}", bad.join(", "))))
}

fn store_round_trip(args: &FaultTestsArgs) -> Duration {
    if args.two_cities { two_cities::ROUND_TRIP } else { Duration::ZERO }
}

/// Writes the JSON report. It is called after each scenario, so that an aborted run keeps its results.
fn report(rows: &[Row], complete: bool, args: &FaultTestsArgs) -> Result<(), Failure> {
    let Some(path) = &args.json else { return Ok(()) };
    let etcd = version(&args.etcd);
    let json = json!({
        "etcd": etcd,
        "store_round_trip_ms": store_round_trip(args).as_millis() as u64,
        "scenarios": rows,
        "complete": complete,
        "good": rows.iter().all(Row::good),
    });
    let text = serde_json::to_string_pretty(&json).map_err(Failure::failed)?;
    fs::write(path, text + "\n").map_err(|error| Failure::failed(format!("--json {}: {error}", path.display())))
}

fn version(program: &Path) -> String {
    let mut command = Command::new(program);
    command.arg("--version");
    super::harness::process::output(command, Duration::from_secs(5))
        .map(|text| text.lines().next().unwrap_or_default().to_owned())
        .unwrap_or_else(|failure| failure.to_string())
}

fn chosen(only: &[String]) -> Result<Vec<&'static Scenario>, Failure> {
    if only.is_empty() {
        return Ok(SCENARIOS.iter().collect());
    }
    only.iter()
        .filter(|name| consensus::SCENARIOS.iter().all(|scenario| scenario.name != *name))
        .map(|name| {
            SCENARIOS.iter().find(|scenario| scenario.name == name).ok_or_else(|| {
                Failure::usage(format!("--only {name}: there is no such scenario"))
                    .remedy("validator fault-tests --list names them")
            })
        })
        .collect()
}

/// The cluster that the fault scenarios share. It is replaced only when it cannot be restored after a fault.
struct Labs<'a> {
    folder: &'a Path,
    args: &'a FaultTestsArgs,
    made: u32,
    current: Option<Lab>,
}

impl Labs<'_> {
    fn ready(&mut self, setup: Setup) -> Result<&mut Lab, Failure> {
        if self.current.as_ref().is_some_and(|lab| lab.setup != setup) {
            self.current = None;
        }
        if let Some(lab) = &mut self.current
            && let Err(failure) = lab.ready()
        {
            interrupt::check()?;
            println!("the cluster cannot be restored, so a new one is started: {failure}");
            self.current = None;
        }
        if self.current.is_none() {
            self.made += 1;
            let dir = self.folder.join(format!("lab{}", self.made));
            self.current = Some(Lab::start(&dir, self.args, setup)?);
        }
        let lab = self.current.as_mut().ok_or_else(|| Failure::failed("no machines"))?;
        lab.ready()?;
        Ok(lab)
    }
}

/// Runs a scenario's rounds. An error aborts all fault tests, but `row` keeps the results of finished rounds.
fn play(scenario: &'static Scenario, row: &mut Row, labs: &mut Labs<'_>, started: Instant) -> Result<(), Failure> {
    let mut rounds = Vec::new();
    let ended = play_rounds(scenario, row, &mut rounds, labs, started);
    row.close(&rounds);
    ended
}

fn play_rounds(
    scenario: &'static Scenario,
    row: &mut Row,
    rounds: &mut Vec<Round>,
    labs: &mut Labs<'_>,
    started: Instant,
) -> Result<(), Failure> {
    let wanted = if scenario.needs.contains(&Requirement::Minutes) { 1 } else { labs.args.rounds };
    for number in 1..=wanted {
        if scenario.needs.contains(&Requirement::NewCluster) {
            labs.current = None;
        }
        let lab = labs.ready(scenario.setup)?;
        if let Some(reason) = scenario.needs.iter().find_map(|need| need.missing(lab)) {
            println!("SKIPPED {}: {reason}", scenario.name);
            row.skipped = Some(reason);
            return Ok(());
        }
        println!("[{:>5.0} s] {} {number} of {}", started.elapsed().as_secs_f64(), scenario.name, wanted);
        let result = (scenario.run)(lab).and_then(|round| lab.began_from_snapshots().map(|()| round));
        interrupt::check()?;
        row.rounds += 1;
        match result {
            Ok(round) => {
                row.live += 1;
                rounds.push(round);
            }
            Err(failure) => {
                println!("  FAILED: {failure}");
                row.failures.push(format!("round {number}: {failure}"));
            }
        }
        row.judge(&lab.audit()?);
        if scenario.ruins {
            labs.current = None;
        }
        if !row.safe {
            // The audit would find the same conflict again in every later round on this cluster.
            labs.current = None;
            break;
        }
    }
    Ok(())
}

impl Requirement {
    /// Returns the reason why this machine does not meet the requirement, if it does not.
    fn missing(self, lab: &Lab) -> Option<String> {
        match self {
            Self::Network if lab.network.is_none() => {
                Some("network namespaces need root, iproute2 and nftables".into())
            }
            Self::Network | Self::Minutes | Self::NewCluster => None,
            Self::Program(program) => {
                let mut command = Command::new(program);
                command.arg("--version");
                let found = super::harness::process::output(command, Duration::from_secs(5)).is_ok();
                (!found).then(|| format!("no {program} in PATH"))
            }
            Self::SmallDisk => {
                (!lab.has_small_disk()).then(|| "a small file system for the primary's ledger needs root".into())
            }
        }
    }
}

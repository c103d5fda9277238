//! Kills the primary repeatedly at random moments under load. Its ledger must stay intact, and its restarts must not
//! get slower. The other three nodes keep running, and their disk and memory use must level off.

use {
    super::{
        harness::{
            Node, active,
            cities::handover_delay,
            cluster::{Cluster, PRIMARY, VOTER_A},
            process,
        },
        interrupt,
        kills_report::{KillsReport, Restart, Usage, UsageSample},
        load::{Load, Work},
    },
    crate::args::DevArgs,
    serde_json::Value,
    std::{
        fs,
        os::unix::fs::MetadataExt,
        path::Path,
        time::{Duration, Instant},
    },
    tandem_env::{exit::Failure, random_seed},
    tandem_types::Slot,
};

struct Kills<'a> {
    cluster: &'a mut Cluster,
    started: Instant,
    restarts: Vec<Restart>,
    looks: Vec<UsageSample>,
    /// The primary's root on disk after the latest kill.
    root: Slot,
    /// The extra time that claiming the identity in etcd may take because of `--store-latency`.
    store_delay: Duration,
}

/// Runs the kill test on a running cluster of four nodes. Failures go into the report.
pub fn play(cluster: &mut Cluster, args: &DevArgs, kills: u32, started: Instant) -> KillsReport {
    let store_delay = handover_delay(args.store_round_trip());
    let mut run = Kills { cluster, started, restarts: Vec::new(), looks: Vec::new(), root: 0, store_delay };
    run.print(&format!("airdrop, then {} transfers and program calls a second", args.transfers_per_second));
    let load = Load::start_with(run.cluster.rpc(VOTER_A), args.transfers_per_second, Work::WithPrograms);
    let gone = match &load {
        Ok(_) => run.go(kills),
        Err(failure) => Err(Failure::failed(failure)),
    };
    let mut failures = Vec::new();
    if let Err(failure) = gone {
        run.print(&format!("FAILED: {failure}"));
        failures.push(failure.to_string());
    }
    let wait_max = if failures.is_empty() { FINALIZE_TIME_MAX } else { Duration::ZERO };
    run.print("waiting until every transaction is finalized");
    let transfers = load.map(|load| load.finish(wait_max, |_, _| {})).unwrap_or_default();
    let audit = run.cluster.audit().unwrap_or_else(|failure| {
        failures.push(failure.to_string());
        Default::default()
    });
    let Kills { restarts, looks, .. } = run;
    let seconds = started.elapsed().as_secs_f64();
    let mut report =
        KillsReport { asked_for: kills, restarts, looks, transfers, audit, seconds, failures, ..Default::default() };
    report.judge();
    report
}

impl Kills<'_> {
    fn go(&mut self, kills: u32) -> Result<(), Failure> {
        self.print("waiting for the primary's first root: a kill before it costs nothing");
        self.cluster.wait_for(PRIMARY, "rooted a block", STEP_TIME_MAX, |status| status.root > 0)?;
        interrupt::pause(ROOT_TO_DISK)?;
        let every = (kills / 20).max(1);
        let mut is_noted = true;
        for round in 1..=kills {
            // Every fourth start is cut short by the next kill.
            let in_the_start = round % 4 == 0;
            if !in_the_start && round > 1 {
                interrupt::pause(random_time(RUN_TIME_MAX))?;
            }
            self.kill_and_start()?;
            is_noted = !in_the_start;
            if in_the_start {
                interrupt::pause(random_time(START_TIME_MAX))?;
                continue;
            }
            self.note_restart()?;
            if round % every == 0 {
                self.sample(round);
            }
        }
        if !is_noted {
            self.note_restart()?;
        }
        self.sample(kills);
        Ok(())
    }

    fn kill_and_start(&mut self) -> Result<(), Failure> {
        self.cluster.kill(PRIMARY);
        let mut check = self.cluster.command(PRIMARY);
        check.args(["ledger", "check-accounts", "--output", "json"]);
        let found = process::output(check, STEP_TIME_MAX)?;
        let found: Value = serde_json::from_str(&found).map_err(Failure::failed)?;
        let root = found["slot"].as_u64().unwrap_or_default();
        if root < self.root {
            return Err(Failure::failed(format!("the primary's root went back from slot {} to {root}", self.root)));
        }
        self.root = root;
        self.cluster.start(PRIMARY)
    }

    /// Waits until the restarted primary has caught up and taken its identity back, and records how long each took.
    fn note_restart(&mut self) -> Result<(), Failure> {
        let started = Instant::now();
        let ms = || started.elapsed().as_secs_f64() * 1e3;
        let status = self.cluster.wait_for(PRIMARY, "caught up", STEP_TIME_MAX, |status| status.caught_up)?;
        let caught_up_ms = ms();
        self.cluster.wait_for(PRIMARY, "reclaimed its identity", STEP_TIME_MAX + self.store_delay, active)?;
        self.restarts.push(Restart { root: self.root, tip: status.tip, caught_up_ms, active_ms: ms() });
        Ok(())
    }

    fn sample(&mut self, after: u32) {
        let slot = self.cluster.status(VOTER_A).map(|status| status.tip).unwrap_or_default();
        let nodes = self.cluster.nodes.iter().filter_map(|node| Some((node.name.clone(), usage(node)?))).collect();
        let sample = UsageSample { after, slot, seconds: self.started.elapsed().as_secs_f64(), nodes };
        self.print(&sample.text());
        self.looks.push(sample);
    }

    fn print(&self, what: &str) {
        println!("[{:>5.1} s] {what}", self.started.elapsed().as_secs_f64());
    }
}

fn usage(node: &Node) -> Option<Usage> {
    let (_, rss_mb) = process::usage(node.process.as_ref()?.pid())?;
    Some(Usage { rss_mb, disk_mb: bytes_below(&node.ledger) >> 20 })
}

/// Returns the disk space of all files below `folder`. A file that is deleted meanwhile counts as 0.
fn bytes_below(folder: &Path) -> u64 {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    let size = |entry: fs::DirEntry| match entry.metadata() {
        Ok(metadata) if metadata.is_dir() => bytes_below(&entry.path()),
        Ok(metadata) => metadata.blocks() * 512,
        Err(_) => 0,
    };
    entries.map(size).sum()
}

fn random_time(max: Duration) -> Duration {
    max.mul_f64(f64::from(random_seed()[0]) / 255.0)
}

/// The timeout for a restarted node to catch up, and for verifying its accounts after a kill.
const STEP_TIME_MAX: Duration = Duration::from_secs(120);
/// The time that a new root may take to reach the disk.
const ROOT_TO_DISK: Duration = Duration::from_secs(5);
const RUN_TIME_MAX: Duration = Duration::from_secs(10);
const START_TIME_MAX: Duration = Duration::from_millis(2_500);
/// The longest wait for pending transactions at the end of a successful run.
const FINALIZE_TIME_MAX: Duration = Duration::from_secs(150);

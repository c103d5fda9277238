//! Runs clusters of real processes on this machine: the playground (`validator dev`), the failover demo, the fault
//! tests, and the harness for the tests of other crates. It observes validators only from the outside.
//!
//! Read `harness/spec.rs` first, then `faults/scenarios.rs`.

#![cfg_attr(test, allow(clippy::unwrap_used))]

#[macro_use]
extern crate tandem_env;

pub mod args;

pub mod block_engine;
mod demo;
pub mod distance;
pub mod evidence;
pub mod faults;
pub mod harness;
mod interactive;
mod interrupt;
mod kills;
mod kills_report;
pub mod load;
mod measure;
pub mod peer;
mod program;
mod report;
mod sampler;
mod soak;
mod soak_report;
mod spread;

use {
    crate::args::DevArgs,
    block_engine::{server::Engine, tip_programs},
    harness::{
        Cluster, Store,
        cluster::{PRIMARY, SECONDARY},
        ports::check_ports,
    },
    kills_report::KillsReport,
    report::Report,
    soak_report::SoakReport,
    std::{
        fs,
        path::{Path, PathBuf},
        time::{Duration, Instant},
    },
    tandem_env::exit::Failure,
};

/// Runs `validator dev`: the playground, or the demo or soak test that `args` selects.
pub fn run(args: &DevArgs) -> Result<(), Failure> {
    interrupt::catch_signals();
    let folder = Folder::open(args.dir.as_deref())?;
    if args.failover_demo {
        return demonstrate(&folder.path, args);
    }
    if let Some(handovers) = args.handovers {
        return soak(&folder.path, args, handovers);
    }
    if let Some(kills) = args.kills {
        return run_kills(&folder.path, args, kills);
    }
    let mut playground = Playground::start(&folder.path, args)?;
    if args.store_latency.is_some() {
        interactive::print_store_hints(playground.cluster.etcd(), args.store_round_trip())?;
    }
    interactive::print_hints(&playground.cluster);
    if playground.engine.is_some() {
        interactive::print_engine_hints(&playground.cluster);
    }
    interactive::watch(&mut playground.cluster, playground.engine.as_ref());
    Ok(())
}

/// Runs the failover demo, and fails unless it passes. A cluster that does not start also gets a report.
fn demonstrate(folder: &Path, args: &DevArgs) -> Result<(), Failure> {
    let started = Instant::now();
    let report = match Playground::start(folder, args) {
        Ok(mut playground) => demo::play(&mut playground.cluster, args, started),
        Err(failure) => Report::of_failure(&failure, started.elapsed().as_secs_f64()),
    };
    print!("\n{}", report.text());
    write_json(args, &report)?;
    if report.passed() {
        return Ok(());
    }
    Err(Failure::failed(format!("the demonstration failed: {}", report.failures.join("; "))))
}

/// Runs many handovers without a restart, prints the report, and fails unless it passes.
fn soak(folder: &Path, args: &DevArgs, handovers: u32) -> Result<(), Failure> {
    let started = Instant::now();
    let report = match Playground::start(folder, args) {
        Ok(mut playground) => soak::play(&mut playground.cluster, args, handovers, started),
        Err(failure) => SoakReport::of_failure(&failure, started.elapsed().as_secs_f64()),
    };
    print!("\n{}", report.text());
    write_json(args, &report)?;
    if report.failures.is_empty() {
        return Ok(());
    }
    Err(Failure::failed(format!("the handovers failed: {}", report.failures.join("; "))))
}

/// Kills and restarts the primary many times, prints the report, and fails unless it passes.
fn run_kills(folder: &Path, args: &DevArgs, kills: u32) -> Result<(), Failure> {
    let started = Instant::now();
    let report = match Playground::start(folder, args) {
        Ok(mut playground) => kills::play(&mut playground.cluster, args, kills, started),
        Err(failure) => KillsReport::of_failure(&failure, started.elapsed().as_secs_f64()),
    };
    print!("\n{}", report.text());
    write_json(args, &report)?;
    if report.failures.is_empty() {
        return Ok(());
    }
    Err(Failure::failed(format!("the kills did harm: {}", report.failures.join("; "))))
}

fn write_json(args: &DevArgs, report: &impl serde::Serialize) -> Result<(), Failure> {
    let Some(path) = &args.json else { return Ok(()) };
    let json = serde_json::to_string_pretty(report).map_err(Failure::failed)?;
    fs::write(path, json + "\n").map_err(|error| Failure::failed(format!("--json {}: {error}", path.display())))
}

/// Returns the extra flags that the primary and the secondary need for the test that `args` selects.
fn pair_flags(args: &DevArgs) -> String {
    let stands_by = args.handovers.map(|_| "--on-identity-loss standby --on-store-loss standby");
    Vec::from_iter(stands_by.into_iter().chain(args.unasked.then_some("--intent-deadline 0"))).join(" ")
}

/// The local cluster that `validator dev` runs, and its mock block engine if it has one.
struct Playground {
    cluster: Cluster,
    engine: Option<Engine>,
}

impl Playground {
    fn start(folder: &Path, args: &DevArgs) -> Result<Self, Failure> {
        check_ports(args.base_port, 4)?;
        println!("making certificates and a three-member etcd with --client-cert-auth in {}", folder.display());
        println!("making keys and a genesis: two voters with 80 % of the stake, and the pair");
        let engine = args.block_engine.then(Engine::start).transpose()?;
        let engine_flags = Vec::from_iter(engine.iter().flat_map(|engine| tip_programs::validator_flags(&engine.url)));
        let store = if args.store_latency.is_some() { Store::Cities(args.store_round_trip()) } else { Store::Etcd(3) };
        let spec = args.cluster(program::path()?).pair_flags(&pair_flags(args)).pair_flags(&engine_flags.join(" "));
        let mut cluster = spec.store(store).in_folder(folder).base_port(args.base_port).prepare()?;
        if args.kills.is_some() {
            // This is the smallest ledger: the last rooted slots always stay.
            for node in &mut cluster.nodes {
                node.changes.insert("--limit-ledger-size", Some("1".to_owned()));
            }
        }
        for index in [PRIMARY, SECONDARY] {
            let node = &mut cluster.nodes[index];
            node.changes.insert("--dashboard-port", Some(node.ports.dashboard.to_string()));
            node.changes.insert("--grpc-port", Some(node.ports.grpc.to_string()));
            node.changes.insert("--grpc-memory", Some("128MiB".to_owned()));
        }
        cluster.start_all()?;
        println!("{:<10} {}", "etcd", cluster.etcd().endpoints.join(" "));
        for node in &cluster.nodes {
            println!("{:<10} {}  ledger {}", node.name, node.url(), node.ledger.display());
        }
        Ok(Self { cluster, engine })
    }
}

/// The cluster's folder: one that the user named, which is kept, or a temporary one, which is removed on drop.
struct Folder {
    path: PathBuf,
    _temporary: Option<tempfile::TempDir>,
}

impl Folder {
    fn open(wanted: Option<&Path>) -> Result<Self, Failure> {
        let Some(path) = wanted else {
            let temporary = tempfile::Builder::new().prefix("tandem-dev-").tempdir().map_err(|error| {
                Failure::failed(format!("making a temporary folder: {error}")).remedy("give one with --dir")
            })?;
            return Ok(Self { path: temporary.path().to_owned(), _temporary: Some(temporary) });
        };
        let failure = |error: std::io::Error| Failure::usage(format!("--dir {}: {error}", path.display()));
        fs::create_dir_all(path).map_err(failure)?;
        if fs::read_dir(path).map_err(failure)?.next().is_some() {
            return Err(Failure::usage(format!("--dir {} is not empty", path.display()))
                .remedy("the playground begins with a new genesis: give a new folder"));
        }
        Ok(Self { path: fs::canonicalize(path).map_err(failure)?, _temporary: None })
    }
}

const REPORT_EVERY: Duration = Duration::from_secs(5);

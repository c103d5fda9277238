//! Runs a pair beside agave 4.4.0 for 100 epochs of 32 slots, or for `$TANDEM_TEST_EPOCHS`.
//!
//! The pair hands over in each epoch and writes snapshots, while transfers run, stake moves, and programs are deployed
//! and closed. The primary restarts every ten epochs. The secondary never does, so that a leak can show.
#![allow(clippy::unwrap_used)]

#[path = "soak/activity.rs"]
mod activity;
#[path = "soak/resources.rs"]
mod resources;

use {
    activity::Activity,
    resources::Resources,
    std::{
        collections::{BTreeMap, BTreeSet},
        env, fs,
        path::{Path, PathBuf},
        process::Command,
        time::{Duration, Instant},
    },
    tandem_env::exit::Status,
    tandem_lab::{
        evidence,
        harness::{
            Genesis, Ports, Process, Signal, active,
            agave::Agave,
            cluster::{Cluster, PRIMARY, Plan, SECONDARY, VOTER_A},
            etcd::Etcd,
            standing_by,
        },
        load::Load,
    },
    tandem_witness::{Judge, read_log},
};

const EPOCH_SLOTS: u64 = 32;
const LIMIT: Duration = Duration::from_secs(120);
const PAIR_FLAGS: &str = "--on-identity-loss standby --failback sticky --limit-ledger-size 20000 \
                          --full-snapshot-interval-slots 200 --snapshot-interval-slots 50";

#[test]
#[ignore = "it takes a quarter of an hour; `ci/beside-agave soak` runs it"]
fn a_pair_runs_beside_agave_for_many_epochs() {
    let Some(agave) = Agave::unpack().unwrap() else { return println!("skipped: there is no ../shared/peer") };
    let epochs: u64 = env::var("TANDEM_TEST_EPOCHS").map_or(100, |epochs| epochs.parse().unwrap());
    let (dir, ports, etcd) = (tempfile::tempdir().unwrap().keep(), Ports::take(5).unwrap(), Etcd::alone(3).unwrap());
    println!("a failure leaves the logs in {}", dir.display());
    let mut cluster = start_cluster(&dir, &ports, &etcd);
    let load = Load::start(cluster.rpc(SECONDARY), 20).unwrap();
    let activity = Activity::start(agave.folder(), &cluster);
    // Leader slots are counted on agave's finalized chain.
    let (chain, mut resources) = (cluster.observer(VOTER_A), Resources::default());
    let first = chain.finalized_slot().unwrap() / EPOCH_SLOTS + 1;
    let (mut leader_slots, mut handover_epochs, mut restarts) = (Vec::new(), BTreeSet::new(), 0);
    for round in 0..epochs {
        let (slot, standby) = ((first + round) * EPOCH_SLOTS, if round % 2 == 0 { SECONDARY } else { PRIMARY });
        leader_slots.extend(chain.leader_slots(slot..slot + EPOCH_SLOTS).unwrap());
        chain.wait_until_finalized(slot + round % 7).unwrap();
        cluster.wait_for(standby, "caught up", LIMIT, standing_by).unwrap();
        assert!(!activity.has_failed());
        let began = Instant::now();
        cluster.take_over(standby).unwrap();
        println!("epoch {}: {}", first + round, resources.sample(&cluster.nodes[SECONDARY], began.elapsed()));
        handover_epochs.insert(chain.finalized_slot().unwrap() / EPOCH_SLOTS);
        if round % 10 == 4 {
            restart_primary(&mut cluster, restarts % 2 == 0);
            restarts += 1;
        }
    }
    let (work, last) = (activity.finish(), (first + epochs) * EPOCH_SLOTS);
    let transfers = load.finish(LIMIT, |_, _| {});
    chain.wait_until_finalized(last).unwrap();
    let blocks: BTreeSet<u64> = chain.rpc.call("getBlocks", serde_json::json!([1, last])).unwrap();
    let skipped = Vec::from_iter(leader_slots.iter().filter(|slot| !blocks.contains(slot)));
    let made = leader_slots.len() - skipped.len();
    println!("{epochs} handovers in {} different epochs, {restarts} restarts, {work}", handover_epochs.len());
    println!("agave has finalized blocks in {made} of the pair's {} leader slots", leader_slots.len());
    println!("skipped leader slots: {skipped:?}");

    let (mut judge, expected) = (Judge::default(), bank_hashes(&dir.join("agave.log")));
    for index in [PRIMARY, SECONDARY] {
        cluster.wait_for(index, "rooted the last epoch", LIMIT, |status| status.root >= last).unwrap();
        let node = &cluster.nodes[index];
        judge.add_machine(read_log(&node.release_log).unwrap());
        let hashes = bank_hashes(&dir.join(format!("{}.log", node.name)));
        let differing = Vec::from_iter(blocks.iter().filter(|slot| hashes.get(slot) != Some(&expected[slot])));
        assert!(differing.is_empty(), "the {} lacks agave's bank hash in the slots {differing:?}", node.name);
        let has_snapshot = |file: fs::DirEntry| file.file_name().to_string_lossy().starts_with("snapshot-");
        assert!(fs::read_dir(&node.ledger).unwrap().flatten().any(has_snapshot), "{} has no snapshot", node.name);
    }
    let audit = judge.verdict();
    println!("{}", evidence::lines(&audit, &transfers).join("\n"));
    let problems = [evidence::breaches(&audit, &transfers), resources.report_growth()].concat();
    println!("both machines have agave's bank hash in all {} finalized blocks", blocks.len());
    assert!(problems.is_empty() && made * 10 >= leader_slots.len() * 9, "{problems:?}");
    drop(cluster);
    fs::remove_dir_all(dir).unwrap();
}

fn start_cluster(dir: &Path, ports: &Ports, etcd: &Etcd) -> Cluster {
    let beside = || Path::new(env!("CARGO_BIN_EXE_tandem-lab")).with_file_name("validator");
    let plan = Plan {
        program: env::var_os("TANDEM_VALIDATOR").map_or_else(beside, PathBuf::from),
        dir: dir.to_owned(),
        base_port: ports.first(),
        pair_flags: etcd.flags().into_iter().chain(PAIR_FLAGS.split(' ').map(str::to_owned)).collect(),
        places: Vec::new(),
        genesis: Genesis::FastSlots,
        makes_snapshots: false,
    };
    let mut cluster = Cluster::prepare(plan).unwrap();
    // The gate would refuse to deploy programs that are older than SBPF v3.
    let gate = "B8JJXCy5amZyWG9r7EnUYLwzXSXTxG7GZ1qZ1qggo83g";
    let flags = ["--slots-per-epoch", &EPOCH_SLOTS.to_string(), "--deactivate-feature", gate];
    cluster.start_agave(&flags.map(str::to_owned)).unwrap();
    start(&mut cluster, PRIMARY);
    start(&mut cluster, SECONDARY);
    cluster.wait_for(PRIMARY, "become ACTIVE", LIMIT, active).unwrap();
    cluster.wait_for(SECONDARY, "caught up", LIMIT, standing_by).unwrap();
    cluster
}

/// Starts a machine of the pair with a log line for each frozen bank.
fn start(cluster: &mut Cluster, index: usize) {
    let mut command = Command::new(&cluster.program);
    command.args(cluster.flags(index)).env("RUST_LOG", "info,tandem_bank::freeze=debug");
    let node = &mut cluster.nodes[index];
    node.process = Some(Process::spawn(&node.name, command, &cluster.dir.join(format!("{}.log", node.name))).unwrap());
}

fn restart_primary(cluster: &mut Cluster, is_killed: bool) {
    if is_killed {
        cluster.kill(PRIMARY);
    } else {
        cluster.signal(PRIMARY, Signal::TERM);
        cluster.gone(PRIMARY, &[Status::Done], LIMIT).unwrap();
    }
    start(cluster, PRIMARY);
}

/// Returns the last bank hash of each slot in the log of either client.
fn bank_hashes(log: &Path) -> BTreeMap<u64, String> {
    let read = |line: &str| {
        let words = line.split_once("bank frozen")?.1.split([' ', ':', '=']);
        let mut values = words.filter(|word| !["", "slot", "hash"].contains(word));
        Some((values.next()?.parse().ok()?, values.next()?.to_owned()))
    };
    fs::read_to_string(log).unwrap().lines().filter_map(read).collect()
}

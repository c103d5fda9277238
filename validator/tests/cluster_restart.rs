//! A whole cluster of Alpenglow is stopped and begins anew with a hard fork: nobody votes before four fifths of the stake are there, and then the pair votes
//! as well, though it had spoken of the same slots before, and though its record is lost.

use {
    serde_json::Value,
    std::{fs, path::Path, process::Command, thread, time::Duration},
    tandem_admin::status::NodeStatus,
    tandem_env::exit::Status,
    tandem_lab::harness::{
        Genesis, Ports, Signal, active,
        cluster::{self, Cluster, PRIMARY, SECONDARY, VOTER_A, VOTER_B},
        etcd::{self, Etcd},
        process, standing_by, until,
    },
    tandem_witness::{Judge, read_log},
};

const PATIENCE: Duration = Duration::from_secs(120);
const ALL: [usize; 4] = [VOTER_A, VOTER_B, PRIMARY, SECONDARY];

#[test]
fn a_cluster_begins_anew_after_a_hard_fork() {
    if !etcd::is_installed("a_cluster_begins_anew_after_a_hard_fork") {
        return;
    }
    let (folder, ports) = (tempfile::tempdir().expect("a folder"), Ports::take(5).expect("free ports"));
    let (_etcd, mut cluster) = running(folder.path(), &ports, Genesis::Alpenglow);
    // As in many a start script. The new chain has no record: that of the one before has to do.
    cluster.nodes[PRIMARY].changes.insert("--require-tower", None);
    for round in 1..=2 {
        println!("restart {round}");
        restart(&mut cluster);
    }
    assert_no_contradiction(&cluster);
}

/// The primary has lost its disk as well; the secondary remembers the store of before.
#[test]
fn a_restart_is_the_way_out_where_the_cluster_waits_for_a_lost_record() {
    if !etcd::is_installed("a_restart_is_the_way_out_where_the_cluster_waits_for_a_lost_record") {
        return;
    }
    let (folder, ports) = (tempfile::tempdir().expect("a folder"), Ports::take(5).expect("free ports"));
    let (mut etcd, mut cluster) = running(folder.path(), &ports, Genesis::WeightyAlpenglow);
    cluster.wait_for(SECONDARY, "seen final blocks", PATIENCE, |status| status.root > 12).expect("a chain");
    cluster.kill(PRIMARY);
    stop(&mut cluster, &[SECONDARY]);
    etcd.lose_all().expect("an empty store");
    cluster.empty_ledger(PRIMARY).expect("an empty disk");
    cluster.start(PRIMARY).expect("it starts");
    until("the way out is named", PATIENCE, &mut [], || {
        let said = process::run(recover(&cluster, PRIMARY), PATIENCE).map_err(|failure| failure.to_string())?.stdout;
        let said = String::from_utf8_lossy(&said).into_owned();
        if said.contains("create-snapshot --hard-fork") { Ok(()) } else { Err(said) }
    })
    .expect("advice");

    stop(&mut cluster, &[PRIMARY, VOTER_B, VOTER_A]);
    let fork = agree_on_fork(&mut cluster, &[VOTER_A, VOTER_B, SECONDARY]);
    ALL.into_iter().for_each(|index| cluster.start(index).expect("it starts"));
    votes_after(&mut cluster, PRIMARY, fork);

    cluster.wait_for(SECONDARY, "doubted the new store", PATIENCE, |status| status.quarantine.is_some()).expect("I6");
    let mut vouch = recover(&cluster, SECONDARY);
    vouch.arg("--accept-store");
    process::output(vouch, PATIENCE).expect("the new store is believed");
    let root = cluster.wait_for(SECONDARY, "caught up", PATIENCE, standing_by).expect("a standby").root;
    cluster.take_over(SECONDARY).expect("a handover");
    votes_after(&mut cluster, SECONDARY, root);
    assert_no_contradiction(&cluster);
}

/// A cluster in which the pair has voted.
fn running(dir: &Path, ports: &Ports, genesis: Genesis) -> (Etcd, Cluster) {
    let etcd = Etcd::start(etcd::Plan { members: 1, ..etcd::Plan::new(dir, ports.first(), None) }).expect("etcd runs");
    let mut cluster = Cluster::prepare(cluster::Plan {
        program: env!("CARGO_BIN_EXE_validator").into(),
        dir: dir.to_owned(),
        base_port: ports.first(),
        pair_flags: etcd.flags(),
        places: Vec::new(),
        genesis,
        makes_snapshots: false,
    })
    .expect("a cluster");
    cluster.start_all().expect("it runs");
    // Who claims when the first block has just become final is ACTIVE, and leaves out two windows: it would have nothing to say alone.
    cluster.wait_for(PRIMARY, "voted", PATIENCE, |status| status.last_vote.is_some()).expect("a first vote");
    (etcd, cluster)
}

fn restart(cluster: &mut Cluster) {
    stop(cluster, &[VOTER_B, VOTER_A]);
    // Without them nothing more becomes final, and the pair skips what is left of the window.
    let skips = |status: &NodeStatus| status.last_vote > Some(status.root);
    cluster.wait_for(PRIMARY, "voted on alone", PATIENCE, skips).expect("skipped slots");
    stop(cluster, &[PRIMARY, SECONDARY]);
    let fork = agree_on_fork(cluster, &ALL);

    cluster.start(VOTER_A).expect("it starts");
    let waits = |status: &NodeStatus| status.awaited_stake.is_some_and(|stake| stake.percent > 39.0);
    cluster.wait_for(VOTER_A, "counted itself", PATIENCE, waits).expect("two fifths of the stake");
    thread::sleep(Duration::from_secs(3));
    let alone = cluster.status(VOTER_A).expect("it runs");
    assert!(!active(&alone) && (alone.tip, alone.root) == (fork, fork), "it began alone: {alone:?}");

    for index in [VOTER_B, PRIMARY, SECONDARY] {
        cluster.start(index).expect("it starts");
    }
    for index in [VOTER_A, VOTER_B, PRIMARY] {
        votes_after(cluster, index, fork);
    }
    cluster.wait_for(SECONDARY, "caught up", PATIENCE, standing_by).expect("a standby");
    let standing = |status: &NodeStatus| {
        status.last_vote > Some(fork)
            && status.standing.as_ref().is_some_and(|standing| standing.recent.in_certificate > 0)
    };
    cluster.wait_for(PRIMARY, "votes that count", PATIENCE, standing).expect("the pair's votes");
}

fn votes_after(cluster: &mut Cluster, index: usize, slot: u64) {
    let goes_on = |status: &NodeStatus| active(status) && status.root > slot + 4 && status.last_vote > Some(slot);
    cluster.wait_for(index, "voted in the new chain", PATIENCE, goes_on).expect("final blocks");
}

fn assert_no_contradiction(cluster: &Cluster) {
    let mut judge = Judge::default();
    for index in [PRIMARY, SECONDARY] {
        judge.add_machine(read_log(&cluster.nodes[index].release_log).expect("a release log"));
    }
    let verdict = judge.verdict();
    assert!(verdict.clean() && verdict.votes_checked > 20, "{verdict:?}");
}

fn recover(cluster: &Cluster, index: usize) -> Command {
    let mut command = cluster.command(index);
    command.args(["failover", "recover"]);
    command
}

fn stop(cluster: &mut Cluster, nodes: &[usize]) {
    for index in nodes {
        cluster.signal(*index, Signal::TERM);
        cluster.gone(*index, &[Status::Done], PATIENCE).expect("it ends");
    }
}

/// All have stopped. They get the snapshot and the flags of a hard fork at the newest block that one of `asked` knows as final; its slot.
fn agree_on_fork(cluster: &mut Cluster, asked: &[usize]) -> u64 {
    let (fork, newest) = asked.iter().map(|index| (last_root(cluster, *index), *index)).max().expect("somebody");
    let flags = snapshot_of(cluster, newest, fork);
    for index in ALL {
        cluster.nodes[index].changes.extend(flags.iter().map(|(flag, value)| (*flag, Some(value.clone()))));
    }
    fork
}

/// The newest block that a stopped machine knows as final.
fn last_root(cluster: &Cluster, index: usize) -> u64 {
    let mut command = cluster.command(index);
    command.args(["ledger", "check-accounts", "--output", "json"]);
    let said = process::output(command, PATIENCE).expect("its accounts");
    serde_json::from_str::<Value>(&said).expect("JSON")["slot"].as_u64().expect("a slot")
}

/// Made from one stopped machine, and brought to all. The flags that it names.
fn snapshot_of(cluster: &Cluster, from: usize, fork: u64) -> Vec<(&'static str, String)> {
    let made = cluster.dir.join(format!("restart-{fork}"));
    let mut command = cluster.command(from);
    command.args(["ledger", "create-snapshot", "--output", "json", "--hard-fork"]).arg(fork.to_string());
    command.arg("--to").arg(&made);
    let said = process::output(command, PATIENCE).expect("a snapshot");
    let said: Value = serde_json::from_str(&said).expect("JSON");
    assert_eq!(said["slot"], fork, "{said}");
    let archive = Path::new(said["archive"].as_str().expect("a path"));
    for index in ALL {
        let ledger = &cluster.nodes[index].ledger;
        fs::copy(archive, ledger.join(archive.file_name().expect("a name"))).expect("copied");
    }
    vec![
        ("--wait-for-supermajority", fork.to_string()),
        ("--expected-shred-version", said["shred_version"].to_string()),
        ("--expected-bank-hash", said["bank_hash"].as_str().expect("a hash").to_owned()),
    ]
}

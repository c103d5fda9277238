//! `validator shadow` against clusters on this machine. No test here may name a public cluster.
#![allow(clippy::unwrap_used)]

#[path = "shadow/agave.rs"]
mod agave;
#[path = "shadow/cluster.rs"]
mod cluster;

use {
    cluster::{Cluster, Fault, GOSSIP_PORT, RPC_PORT},
    std::fs,
    tandem_lab::harness::{Bench, Signal},
};

const REFUSED: i32 = 5;
const STALLED: i32 = 6;
const INCOMPLETE: i32 = 13;

fn bench() -> Bench {
    Bench::new(env!("CARGO_BIN_EXE_validator"))
}

/// Starts one Tandem validator with all the stake, and waits for its first snapshot.
fn tandem_cluster(consensus: &str) -> Cluster {
    let bench = bench();
    bench.make_genesis("ledger", consensus);
    let (gossip, rpc) = (bench.port(GOSSIP_PORT), bench.port(RPC_PORT));
    let snapshots = "--no-incremental-snapshots --snapshot-interval-slots 10 --maximum-full-snapshots-to-retain 1000";
    let node = bench.start(&format!("--gossip-port {gossip} --rpc-port {rpc} {snapshots}"));
    Cluster::with_snapshot(bench, node, "ledger", "f.json")
}

#[test]
fn under_alpenglow_equal_hashes_pass_and_a_planted_difference_or_a_stall_does_not() {
    let mut cluster = tandem_cluster("--alpenglow");
    assert_eq!(cluster.follow("first", 20)["consensus"], "alpenglow");

    // A second run in the same folder continues from its ledger. Without a limit, Ctrl-C is the normal end.
    let mut shadow = cluster.start_shadow("first", "");
    shadow.wait_until("a slot has matched", || cluster.shadow_has_matched("first"));
    shadow.signal(Signal::INT);
    let report = cluster.report("first", &mut shadow, 0);
    assert_eq!((&report["result"], &report["ended_by"]), (&"match".into(), &"interrupt".into()));

    let difference = cluster.find_planted_difference("first", Fault::FeeRates);
    assert!(difference["evidence"].as_str().unwrap().contains("finalization certificate"), "{difference}");
    cluster.find_planted_difference("first", Fault::Blockhashes);

    // The slots that matched before the cluster stopped do not make the run a success.
    let mut shadow = cluster.start_shadow("stall", "--stall-timeout 15s");
    shadow.wait_until("a slot has matched", || cluster.shadow_has_matched("stall"));
    cluster.node.kill();
    let report = cluster.report("stall", &mut shadow, STALLED);
    assert!(report["slots_compared"].as_u64() > Some(0) && report["differences"] == 0, "{report}");
}

#[test]
fn under_tower_bft_equal_hashes_pass_and_a_planted_difference_does_not() {
    let mut cluster = tandem_cluster("--tower-bft");
    assert_eq!(cluster.follow("first", 10)["consensus"], "tower-bft");
    let difference = cluster.find_planted_difference("first", Fault::FeeRates);
    assert!(difference["evidence"].as_str().unwrap().starts_with("votes of"), "{difference}");
    cluster.find_planted_difference("first", Fault::Blockhashes);
}

#[test]
fn a_run_without_a_cluster_is_no_success_and_leaves_a_validators_ledger_alone() {
    let bench = bench();
    bench.make_genesis("ledger", "--alpenglow");
    let files = || fs::read_dir(bench.path("ledger")).unwrap().count();
    let before = files();
    // The entrypoint is one of this test's own ports, on which nothing listens.
    let shadow = format!("-l @ledger shadow {}", cluster::network_flags(&bench));
    bench.fails(&format!("{shadow} --dir @ledger"), REFUSED, &["--dir", "not empty"]);

    let text = bench.fails(&format!("{shadow} --stall-timeout 1s"), STALLED, &["no node answered", "is not used"]);
    assert!(text.contains("Slots compared       0"), "{text}");
    assert_eq!(fs::read_to_string(bench.path("shadow/report.txt")).unwrap(), text);

    let mut run = bench.spawn("output", bench.command(&shadow));
    run.wait_until("it has begun", || fs::read_to_string(bench.path("output")).unwrap().contains("working in"));
    run.signal(Signal::INT);
    assert_eq!(run.ends(cluster::PATIENCE), Some(INCOMPLETE), "{}", run.log());
    assert_eq!(files(), before);
}

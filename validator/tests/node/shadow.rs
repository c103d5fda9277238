//! Tests `validator shadow` against local clusters. These tests must never connect to a public cluster.

mod runs;

use {
    runs::{Fault, Runs},
    std::fs,
    tandem_lab::harness::{Bench, ClusterSpec, LIMIT, NodeSpec, Signal, Stake},
};

const REFUSED: i32 = 5;
const STALLED: i32 = 6;
const INCOMPLETE: i32 = 13;

fn bench() -> Bench {
    Bench::new(env!("CARGO_BIN_EXE_validator"))
}

fn spec() -> ClusterSpec {
    ClusterSpec::new(env!("CARGO_BIN_EXE_validator"))
}

/// Returns a Tandem validator that has all the stake and writes a snapshot every ten slots.
fn tandem() -> NodeSpec {
    let snapshots = "--no-incremental-snapshots --snapshot-interval-slots 10 --maximum-full-snapshots-to-retain 1000";
    NodeSpec::voter("voter", Stake::percent(100)).flags(snapshots)
}

#[test]
fn under_alpenglow_equal_hashes_pass_and_a_planted_difference_or_a_stall_does_not() {
    let mut runs = Runs::start(spec().node(tandem()));
    assert_eq!(runs.follow("first", 20)["consensus"], "alpenglow");

    // A second run in the same folder continues from its ledger. Without a limit, Ctrl-C is the normal end.
    let mut shadow = runs.start_shadow("first", "");
    shadow.wait_until("a slot has matched", || runs.shadow_has_matched("first"));
    shadow.signal(Signal::INT);
    let report = runs.report("first", &mut shadow, 0);
    assert_eq!((&report["result"], &report["ended_by"]), (&"match".into(), &"interrupt".into()));

    let difference = runs.find_planted_difference("first", Fault::FeeRates);
    assert!(difference["evidence"].as_str().unwrap().contains("finalization certificate"), "{difference}");
    runs.find_planted_difference("first", Fault::Blockhashes);

    // The slots that matched before the cluster stopped do not make the run a success.
    let mut shadow = runs.start_shadow("stall", "--stall-timeout 15s");
    shadow.wait_until("a slot has matched", || runs.shadow_has_matched("stall"));
    runs.cluster.kill(0);
    let report = runs.report("stall", &mut shadow, STALLED);
    assert!(report["slots_compared"].as_u64() > Some(0) && report["differences"] == 0, "{report}");
    runs.cluster.finish().unwrap();
}

#[test]
fn under_tower_bft_equal_hashes_pass_and_a_planted_difference_does_not() {
    let mut runs = Runs::start(spec().tower_bft().node(tandem()));
    assert_eq!(runs.follow("first", 10)["consensus"], "tower-bft");
    let difference = runs.find_planted_difference("first", Fault::FeeRates);
    assert!(difference["evidence"].as_str().unwrap().starts_with("votes of"), "{difference}");
    runs.find_planted_difference("first", Fault::Blockhashes);
    runs.cluster.finish().unwrap();
}

#[test]
fn a_new_gate_is_passed_and_is_named_if_a_difference_follows() {
    let idle = agave_feature_set::disable_turbine_fanout_experiments::ID;
    let rent = agave_feature_set::set_lamports_per_byte_to_6333::ID;
    // Anybody can create a pending account, which no validator then activates.
    let pending = [idle, rent, tandem_types::Pubkey::new_unique()];
    let spec = spec().epoch_slots(32).inactive_gates(&[idle, rent]).node(tandem());
    let runs =
        Runs::start(pending.into_iter().fold(spec, |it, id| it.account(id, solana_sdk_ids::feature::ID, &[0; 9])));
    let flags = "--no-snapshot-fetch --slots 40 --forget-feature-for-tests";
    runs.report("idle", &mut runs.start_shadow("idle", &format!("{flags} {idle}")), 0);
    let report = runs.report("rent", &mut runs.start_shadow("rent", &format!("{flags} {rent}")), runs::DIFFERENCE);
    assert!(report["difference"]["latest_gates"].to_string().contains(&rent.to_string()), "{report}");
    runs.cluster.finish().unwrap();
}

#[test]
fn a_run_without_a_cluster_is_no_success_and_leaves_a_validators_ledger_alone() {
    let bench = bench();
    bench.make_genesis("ledger", "");
    let files = || fs::read_dir(bench.path("ledger")).unwrap().count();
    let before = files();
    // The entrypoint is one of this test's own ports, on which nothing listens.
    let shadow = format!("-l @ledger shadow {}", runs::network_flags(&bench, ([127, 0, 0, 1], bench.port(0)).into()));
    bench.fails(&format!("{shadow} --dir @ledger"), REFUSED, &["--dir", "not empty"]);

    let text = bench.fails(&format!("{shadow} --stall-timeout 1s"), STALLED, &["no node answered", "is not used"]);
    assert!(text.contains("Slots compared       0"), "{text}");
    assert_eq!(fs::read_to_string(bench.path("shadow/report.txt")).unwrap(), text);

    let mut run = bench.spawn("output", bench.command(&shadow));
    run.wait_until("it has begun", || fs::read_to_string(bench.path("output")).unwrap().contains("working in"));
    run.signal(Signal::INT);
    assert_eq!(run.ends(LIMIT), Some(INCOMPLETE), "{}", run.log());
    assert_eq!(files(), before);
}

mod long {
    use super::*;

    /// `validator shadow` must match agave's bank hashes for `$TANDEM_TEST_SLOTS` slots, and detect a wrong one.
    #[test]
    fn agave_is_followed_without_a_difference_and_a_planted_one_is_reported_needs_agave() {
        let slots = std::env::var("TANDEM_TEST_SLOTS").map_or(1_000, |slots| slots.parse().unwrap());
        let agave = NodeSpec::voter("agave", Stake::percent(100)).agave();
        let agave = agave.flags("--full-snapshot-interval-slots 50 --snapshot-interval-slots 25");
        let mut runs = Runs::start(spec().epoch_slots(256).node(agave));
        assert_eq!(runs.follow("long", slots)["consensus"], "alpenglow");
        // The check of the planted difference needs a snapshot that is less than 512 slots old.
        runs.follow("planted", 1);
        runs.find_planted_difference("planted", Fault::FeeRates);
        runs.cluster.finish().unwrap();
    }
}

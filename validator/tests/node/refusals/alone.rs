//! Tests that a cluster's only leader resumes block production by itself after it was interrupted.

use super::*;

fn tip(bench: &Bench) -> Option<u64> {
    bench.status().map(|status| status.tip)
}

fn goes_on(bench: &Bench, node: &mut Process, blocks: u64) {
    let before = tip(bench).unwrap();
    node.wait_until("its tip moves on", || tip(bench) > Some(before + blocks));
}

#[test]
fn under_tower_bft_a_lone_leader_that_was_stopped_makes_its_next_slots() {
    let bench = empty_bench();
    // An epoch takes 6.4 s.
    bench.make_genesis("ledger", "--tower-bft --slots-per-epoch 32");
    let mut node = bench.start("");
    node.wait_until("it makes blocks", || tip(&bench) > Some(5));
    // The first pause exceeds a step's time limit. The second crosses an epoch boundary, which ends a leader run.
    for seconds in [3, 7] {
        node.signal(Signal::STOP);
        thread::sleep(Duration::from_secs(seconds));
        node.signal(Signal::CONT);
        goes_on(&bench, &mut node, 6);
    }
    assert!(node.log().contains("claimed leader slots are given up"), "it was noticed:\n{}", node.log());
    let voted = last_vote(&bench);
    node.kill();
    // The blocks after the abandoned slots must be valid, so the restarted node replays them and votes.
    let mut node = bench.start("");
    node.wait_until("it votes again", || last_vote(&bench) > voted);
    goes_on(&bench, &mut node, 6);
    assert!(!node.log().contains("block is dead"), "{}", node.log());
}

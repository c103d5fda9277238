//! Tests lost votes in a cluster with two other leaders, where one of them can have many windows in a row.

use super::*;

/// Returns the owner's condition after these windows. Each letter is a leader, and is lowercase if it omits our votes.
fn condition_after(windows: &str) -> Condition {
    let Model { mut monitor, mut votes, now, .. } = Model::new(10);
    let (first, mut chain) = (now / SLOT_MS + 1, ChainStatus::default());
    for (slot, letter) in (first..).zip(windows.bytes().flat_map(|letter| [letter; 4])) {
        let (leader, has_vote) = ([letter.to_ascii_uppercase(); 32].into(), letter.is_ascii_uppercase());
        let block = BlockSample { slot, leader, has_vote, is_alpenglow: true, can_count: true, ..Default::default() };
        let block = BlockSample { is_rewarded: Some(has_vote), ..block };
        monitor.note_block(&block);
        votes.note(block);
        (chain.tip, chain.slots_behind) = (slot, 0);
    }
    monitor.update(at(now), &chain, &votes, Duration::ZERO);
    assert!(!votes.summary(0).are_lost, "one leader's word blames no machine");
    monitor.observe(at(now)).unwrap().condition
}

#[test]
fn the_standby_does_not_wait_for_the_second_leader() {
    assert_eq!(condition_after("ABABABABbb"), Condition::LosesVotes);
    for windows in ["ABABABABb", "ABCABCABbb", "AAAAAAAAbb"] {
        assert_eq!(condition_after(windows), Condition::Works, "{windows}");
    }
}

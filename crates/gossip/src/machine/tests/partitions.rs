//! Tests that the two sides of a partition find each other again.

use super::*;

/// Returns a five-node network just after nodes 3 and 4 were partitioned for `seconds`. Node 0 is the entrypoint.
fn partitioned(seconds: u64, stakes: &[(usize, u64)], entrypoint_is_up: bool) -> Net {
    let mut net = Net::new(5);
    net.stakes(stakes);
    net.run(10_000);
    assert_eq!(net.nodes[3].gossip.unreachable_stake_percent(), 0.0);
    (net.nodes[0].up, net.cut_off) = (entrypoint_is_up, vec![addr_of(3), addr_of(4)]);
    net.run(seconds * 1_000);
    assert_eq!(net.peers(3), 1);
    net.cut_off.clear();
    net
}

#[test]
fn staked_nodes_meet_again_within_two_seconds_with_or_without_the_entrypoint() {
    // After half an hour, the addresses must also be verified again.
    for (seconds, entrypoint_is_up) in [(65, true), (65, false), (1_800, false)] {
        let mut net = partitioned(seconds, &[(1, 34), (2, 23), (3, 22), (4, 21)], entrypoint_is_up);
        let unreachable = |net: &Net| [1, 3].map(|at| net.nodes[at].gossip.unreachable_stake_percent());
        assert_eq!(unreachable(&net), [43.0, 57.0]);
        net.run(2_000);
        assert_eq!(unreachable(&net), [0.0, 0.0], "after {seconds} s");
        assert!((1..5).all(|at| net.peers(at) >= 3), "after {seconds} s");
    }
}

#[test]
fn unstaked_nodes_find_back_to_a_staked_entrypoint() {
    let mut net = partitioned(65, &[(0, 100)], true);
    net.run(10_000);
    assert_eq!((net.peers(0), net.peers(3)), (4, 4));
}

#[test]
fn many_dead_nodes_cost_a_few_packets_a_second() {
    let mut net = Net::new(21);
    net.stakes(&Vec::from_iter((0..21).map(|at| (at, 100))));
    net.run(3_000);
    net.nodes[1..].iter_mut().for_each(|node| node.up = false);
    net.run(70_000);
    let before = net.sent;
    net.run(10_000);
    assert_eq!(net.sent - before, 10 * crate::config::SILENT_CALLS_PER_SECOND as u64);
}

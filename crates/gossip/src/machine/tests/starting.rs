//! Tests how quickly a node joins a running cluster.

use super::*;

/// A starting node waits for the cluster's latest votes, so gossip must deliver them quickly.
#[test]
fn who_joins_knows_the_last_votes_at_once() {
    for seed in 0..10 {
        let mut net = Net::seeded(5, seed);
        net.run(8_000);
        (1..=4).for_each(|voter| net.vote(voter, 70));
        net.run(1_000);
        let joiner = net.join(SHRED_VERSION);
        net.run(400);
        for voter in 1..=4 {
            assert!(net.votes_seen(joiner).contains(&(net.pubkey(voter), 70)), "seed {seed}, node {voter}");
        }
    }
}

//! Tests recovery from a network partition that outlasts gossip's peer timeout (`TANDEM_TEST_PARTITION_SECONDS`).

use {
    crate::{PRIMARY, SECONDARY, VOTER_A, VOTER_B, problem, two_voters_and_pair},
    serde_json::{Value, json},
    std::{
        thread,
        time::{Duration, Instant},
    },
    tandem_env::exit::Failure,
    tandem_lab::harness::{Hosts, Store, active, network::Cut},
    tandem_status::{NodeStatus, problem::ProblemKind},
};

const VOTERS: [&str; 3] = [VOTER_A, VOTER_B, PRIMARY];

fn is_partitioned(status: &NodeStatus) -> bool {
    problem(status, ProblemKind::StakeUnreachable).is_some()
}

/// After a long partition, both halves of the stake must find each other again without any live gossip entrypoint.
#[test]
fn blocks_are_finalized_again_after_a_long_partition_without_an_entrypoint_needs_root() -> Result<(), Failure> {
    let seconds = std::env::var("TANDEM_TEST_PARTITION_SECONDS").map_or(65, |seconds| seconds.parse().unwrap());
    let mut cluster = two_voters_and_pair([50, 5, 45]).store(Store::None).hosts(Hosts::Namespaces).prepare()?;
    for node in [VOTER_B, PRIMARY] {
        cluster.node_mut(node).entrypoint = Some(cluster.node(SECONDARY).gossip());
    }
    [VOTER_A, SECONDARY, VOTER_B, PRIMARY].into_iter().try_for_each(|node| cluster.start(node))?;
    for node in VOTERS {
        cluster.wait(node, "finalized blocks", |status| active(status) && status.root > 8)?;
    }
    cluster.kill(SECONDARY);

    for other in [VOTER_B, PRIMARY] {
        cluster.network().cut(cluster.index(VOTER_A), cluster.index(other), Cut::Dropped)?;
    }
    thread::sleep(Duration::from_secs(seconds));
    let statuses = VOTERS.map(|node| cluster.status(node).unwrap());
    assert!(statuses.iter().all(is_partitioned), "{statuses:?}");
    assert!(cluster.rpc(PRIMARY).call::<Value>("getHealth", json!([])).is_err());

    let highest = statuses.iter().map(|status| status.tip).max().unwrap();
    cluster.network().heal()?;
    let healed_at = Instant::now();
    for node in VOTERS {
        cluster.wait(node, "finalized a new block", |status| status.root > highest)?;
    }
    let took = healed_at.elapsed();
    println!("after a partition of {seconds} s, every node has finalized a new block within {took:.1?}");
    for node in VOTERS {
        cluster.wait(node, "ended the problem", |status| !is_partitioned(status))?;
    }
    assert!(took < Duration::from_secs(30));
    cluster.finish()
}

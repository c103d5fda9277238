//! Cuts a cluster into halves for longer than gossip keeps its peers. `TANDEM_TEST_PARTITION_SECONDS` sets how long.

use {
    super::{network_of, validator},
    serde_json::{Value, json},
    std::{
        net::SocketAddr,
        thread,
        time::{Duration, Instant},
    },
    tandem_admin::{problem::ProblemKind, status::NodeStatus},
    tandem_lab::harness::{
        Genesis, Ports, active,
        cluster::{Cluster, PRIMARY, Plan, SECONDARY, VOTER_A, VOTER_B},
        network::Cut,
    },
};

const LIMIT: Duration = Duration::from_secs(120);
const VOTERS: [usize; 3] = [VOTER_A, VOTER_B, PRIMARY];

fn is_partitioned(status: &NodeStatus) -> bool {
    status.problems.iter().any(|problem| problem.kind == ProblemKind::StakeUnreachable.name())
}

/// The first voter has half of the stake and no entrypoint. The entrypoint of the other two is gone.
#[test]
fn blocks_are_finalized_again_after_a_long_partition_without_an_entrypoint() {
    let Some(network) = network_of(&["voter-a", "voter-b", "primary", "secondary"]) else { return };
    let seconds = std::env::var("TANDEM_TEST_PARTITION_SECONDS").map_or(65, |seconds| seconds.parse().unwrap());
    let (folder, ports) = (tempfile::tempdir().unwrap(), Ports::take(5).unwrap());
    let mut cluster = Cluster::prepare(Plan {
        program: validator(),
        dir: folder.path().to_owned(),
        base_port: ports.first(),
        pair_flags: Vec::new(),
        places: (0..4).map(|host| Some(network.place(host))).collect(),
        genesis: Genesis::WeightyAlpenglow,
        makes_snapshots: false,
    })
    .unwrap();
    let entrypoint = SocketAddr::from((cluster.nodes[SECONDARY].place.ip, cluster.nodes[SECONDARY].ports.gossip));
    for node in [VOTER_B, PRIMARY] {
        cluster.nodes[node].changes.insert("--entrypoint", Some(entrypoint.to_string()));
    }
    for node in [VOTER_A, SECONDARY, VOTER_B, PRIMARY] {
        cluster.start(node).unwrap();
    }
    for node in VOTERS {
        cluster.wait_for(node, "finalized blocks", LIMIT, |status| active(status) && status.root > 8).unwrap();
    }

    cluster.kill(SECONDARY);
    for other in [VOTER_B, PRIMARY] {
        network.cut(VOTER_A, other, Cut::Dropped).unwrap();
    }
    thread::sleep(Duration::from_secs(seconds));
    let statuses = VOTERS.map(|node| cluster.status(node).unwrap());
    assert!(statuses.iter().all(is_partitioned), "{statuses:?}");
    assert!(cluster.rpc(PRIMARY).call::<Value>("getHealth", json!([])).is_err());
    let highest = statuses.iter().map(|status| status.tip).max().unwrap();

    network.heal().unwrap();
    let healed_at = Instant::now();
    for node in VOTERS {
        cluster.wait_for(node, "finalized a new block", LIMIT, |status| status.root > highest).unwrap();
    }
    let took = healed_at.elapsed();
    println!("after a partition of {seconds} s, every node has finalized a new block within {took:.1?}");
    for node in VOTERS {
        cluster.wait_for(node, "ended the problem", LIMIT, |status| !is_partitioned(status)).unwrap();
    }
    assert!(took < Duration::from_secs(30));
}

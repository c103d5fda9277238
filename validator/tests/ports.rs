//! Runs an Alpenglow cluster in network namespaces, and checks that a node names the ports that a firewall closes.

#![allow(clippy::unwrap_used)]

use {
    serde_json::Value,
    std::{fs, time::Duration},
    tandem_admin::{problem::ProblemKind, status::NodeStatus},
    tandem_lab::harness::{
        Genesis,
        cluster::{Cluster, PRIMARY, Plan, SECONDARY, VOTER_A},
        network::{Firewall, Network},
        process, until,
    },
};

const LIMIT: Duration = Duration::from_secs(120);

/// The UDP ports that must be open besides gossip, by their distance from the gossip port in an empty namespace.
const PORTS: [(u16, &str); 7] = [
    (1, "shreds"),
    (2, "repair requests"),
    (3, "repair responses"),
    (4, "vote transactions"),
    (6, "transactions"),
    (7, "forwarded transactions"),
    (9, "Alpenglow votes"),
];

fn problem(status: &NodeStatus, kind: ProblemKind) -> Option<&str> {
    status.problems.iter().find(|problem| problem.kind == kind.name()).map(|problem| problem.what.as_str())
}

fn wait_for_problem(cluster: &mut Cluster, kind: ProblemKind) -> String {
    let status = cluster.wait_for(SECONDARY, kind.name(), LIMIT, |status| problem(status, kind).is_some()).unwrap();
    problem(&status, kind).unwrap().to_owned()
}

/// Waits until `doctor` gives its finding on the port check this verdict and mentions `text` in it.
fn wait_for_doctor(cluster: &Cluster, node: usize, verdict: &str, text: &str) {
    until("doctor reports the port check", LIMIT, &mut [], || {
        let mut command = cluster.command(node);
        command.args(["doctor", "--output", "json"]);
        let report: Value = serde_json::from_slice(&process::run(command, LIMIT).unwrap().stdout).unwrap();
        let findings = report["findings"].as_array().unwrap();
        let finding = findings.iter().find(|finding| finding["subject"] == "port check").ok_or("no finding")?;
        let is_expected = finding["verdict"] == verdict && finding.to_string().contains(text);
        is_expected.then_some(()).ok_or_else(|| finding.to_string())
    })
    .unwrap();
}

#[test]
fn a_standby_names_its_closed_ports_and_a_wrong_address() {
    if !Network::is_available() {
        println!("SKIPPED a_standby_names_its_closed_ports_and_a_wrong_address: it needs root, iproute2 and nftables");
        return;
    }
    let network = Network::create(&["voter-a", "voter-b", "primary", "secondary"]).unwrap();
    let folder = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::prepare(Plan {
        program: env!("CARGO_BIN_EXE_validator").into(),
        dir: folder.path().to_owned(),
        base_port: 20_000,
        pair_flags: Vec::new(),
        places: (0..4).map(|host| Some(network.place(host))).collect(),
        genesis: Genesis::Alpenglow,
        makes_snapshots: false,
    })
    .unwrap();
    let (gossip, rpc) = (cluster.nodes[SECONDARY].ports.gossip, cluster.nodes[SECONDARY].ports.rpc);

    // The standby catches up behind a stateful firewall, because repair responses count as established traffic.
    network.firewall(SECONDARY, Firewall::AllowOnly { udp: vec![gossip], tcp: vec![gossip, rpc] }).unwrap();
    cluster.start_all().unwrap();
    let closed = wait_for_problem(&mut cluster, ProblemKind::PortUnreachable);
    for (offset, purpose) in PORTS {
        assert!(closed.contains(&format!("UDP {} ({purpose})", gossip + offset)), "{purpose}: {closed}");
    }
    assert!(!closed.contains("(gossip)"), "{closed}");
    wait_for_doctor(&cluster, SECONDARY, "warn", &format!("cannot connect to TCP {} (WebSocket)", rpc + 1));
    assert!(fs::read_to_string(folder.path().join("secondary.log")).unwrap().contains(&closed));

    // Voters check their ports too. The entrypoint has no entrypoint of its own, and asks its gossip peers.
    wait_for_doctor(&cluster, VOTER_A, "ok", "8 UDP ports");
    wait_for_doctor(&cluster, PRIMARY, "ok", "8 UDP ports");

    network.firewall(SECONDARY, Firewall::Open).unwrap();
    let is_reachable = |status: &NodeStatus| problem(status, ProblemKind::PortUnreachable).is_none();
    cluster.wait_for(SECONDARY, "found its ports open", LIMIT, is_reachable).unwrap();

    let primary = network.place(PRIMARY).ip;
    cluster.kill(SECONDARY);
    cluster.nodes[SECONDARY].changes.insert("--gossip-host", Some(primary.to_string()));
    cluster.start(SECONDARY).unwrap();
    let wrong = wait_for_problem(&mut cluster, ProblemKind::WrongAddress);
    assert!(wrong.contains(&format!("announces {primary}")), "{wrong}");
    assert!(wrong.contains(&format!("sees it at {}", network.place(SECONDARY).ip)), "{wrong}");
    assert_eq!(problem(&cluster.status(PRIMARY).unwrap(), ProblemKind::WrongAddress), None);

    cluster.kill(SECONDARY);
    cluster.nodes[SECONDARY].changes.insert("--no-port-check", None);
    cluster.start(SECONDARY).unwrap();
    wait_for_doctor(&cluster, SECONDARY, "warn", "--no-port-check");
}

//! Runs an Alpenglow cluster in network namespaces, and checks that a node names the ports that a firewall closes.

use {
    crate::{PRIMARY, SECONDARY, VOTER_A, problem, voter_and_pair},
    serde_json::Value,
    tandem_lab::harness::{Cluster, Hosts, LIMIT, Store, network::Firewall, process, until},
    tandem_status::{NodeStatus, problem::ProblemKind},
};

/// The UDP ports that a firewall must allow besides gossip, each as its offset from the gossip port and its name.
const PORTS: [(u16, &str); 7] = [
    (1, "shreds"),
    (2, "repair requests"),
    (3, "repair responses"),
    (4, "vote transactions"),
    (6, "transactions"),
    (7, "forwarded transactions"),
    (9, "Alpenglow votes"),
];

fn wait_for_problem(cluster: &mut Cluster, kind: ProblemKind) -> String {
    let status = cluster.wait_for(SECONDARY, kind.name(), LIMIT, |status| problem(status, kind).is_some()).unwrap();
    problem(&status, kind).unwrap().to_owned()
}

/// Waits until `validator doctor` reports its port reachability check with this `verdict` and with `text`.
fn wait_for_doctor(cluster: &Cluster, node: &str, verdict: &str, text: &str) {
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
fn a_standby_names_its_closed_ports_and_a_wrong_address_needs_root() {
    let mut cluster = voter_and_pair().store(Store::None).hosts(Hosts::Namespaces).prepare().unwrap();
    let (host, ports) = (cluster.index(SECONDARY), cluster.node(SECONDARY).ports);
    let (gossip, rpc) = (ports.gossip, ports.rpc);

    // The standby catches up behind a stateful firewall, because repair responses count as established traffic.
    cluster.network().firewall(host, Firewall::AllowOnly { udp: vec![gossip], tcp: vec![gossip, rpc] }).unwrap();
    cluster.start_all().unwrap();
    let closed = wait_for_problem(&mut cluster, ProblemKind::PortUnreachable);
    for (offset, purpose) in PORTS {
        assert!(closed.contains(&format!("UDP {} ({purpose})", gossip + offset)), "{purpose}: {closed}");
    }
    assert!(!closed.contains("(gossip)"), "{closed}");
    wait_for_doctor(&cluster, SECONDARY, "warn", &format!("cannot connect to TCP {} (WebSocket)", rpc + 1));
    assert!(cluster.node(SECONDARY).read_log().contains(&closed));

    // Voters check their ports too. The entrypoint has no entrypoint of its own, and asks its gossip peers.
    wait_for_doctor(&cluster, VOTER_A, "ok", "8 UDP ports");
    wait_for_doctor(&cluster, PRIMARY, "ok", "8 UDP ports");

    cluster.network().firewall(host, Firewall::Open).unwrap();
    let is_reachable = |status: &NodeStatus| problem(status, ProblemKind::PortUnreachable).is_none();
    cluster.wait_for(SECONDARY, "found its ports open", LIMIT, is_reachable).unwrap();

    let primary = cluster.node(PRIMARY).place.ip;
    cluster.kill(SECONDARY);
    cluster.node_mut(SECONDARY).changes.insert("--gossip-host", Some(primary.to_string()));
    cluster.start(SECONDARY).unwrap();
    let wrong = wait_for_problem(&mut cluster, ProblemKind::WrongAddress);
    assert!(wrong.contains(&format!("announces {primary}")), "{wrong}");
    assert!(wrong.contains(&format!("sees it at {}", cluster.node(SECONDARY).place.ip)), "{wrong}");
    assert_eq!(problem(&cluster.status(PRIMARY).unwrap(), ProblemKind::WrongAddress), None);

    cluster.kill(SECONDARY);
    cluster.node_mut(SECONDARY).changes.insert("--no-port-check", None);
    cluster.start(SECONDARY).unwrap();
    wait_for_doctor(&cluster, SECONDARY, "warn", "--no-port-check");
    cluster.finish().unwrap();
}

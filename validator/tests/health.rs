//! Breaks a real pair under Alpenglow in four ways. Each time the health verdict must turn red on every surface of both
//! machines, and green again after the repair.

#![allow(clippy::unwrap_used)]

use {
    serde_json::Value,
    std::{
        io::{Read, Write},
        net::{SocketAddr, TcpStream},
        thread,
        time::{Duration, Instant},
    },
    tandem_admin::{pair::Level, status::NodeStatus},
    tandem_lab::harness::{
        Genesis, Place, Ports,
        cluster::{Cluster, PRIMARY, Plan, SECONDARY, VOTER_A, VOTER_B},
        etcd::{self, Etcd},
        network::{Firewall, Network},
        pki::Pki,
        process, until,
    },
};

const LIMIT: Duration = Duration::from_secs(120);
/// The verdict is red within 10 s, which is this many slots. Slots are counted because a busy machine stretches them.
const RED_WITHIN_SLOTS: u64 = 25;
/// A fault that was shown too late is tried again, because a busy machine can delay any single attempt.
const ATTEMPTS: usize = 3;
const BOTH: &[usize] = &[PRIMARY, SECONDARY];

struct Pair {
    cluster: Cluster,
    network: Option<Network>,
}

struct Fault {
    name: &'static str,
    /// The check that turns red, and a part of its text.
    check: &'static str,
    phrase: &'static str,
    /// The machines that keep running.
    witnesses: &'static [usize],
    needs_network: bool,
    apply: fn(&mut Pair),
    repair: fn(&mut Pair),
}

const FAULTS: [Fault; 4] = [
    Fault {
        name: "a hold",
        check: "standby",
        phrase: "automatic failover is on hold",
        witnesses: BOTH,
        needs_network: false,
        apply: |pair| assert_eq!(pair.run(PRIMARY, "failover hold on").0, 0),
        repair: |pair| assert_eq!(pair.run(PRIMARY, "failover hold off").0, 0),
    },
    Fault {
        name: "a closed port",
        check: "standby",
        phrase: "(transactions)",
        witnesses: BOTH,
        needs_network: true,
        apply: |pair| {
            let udp = vec![pair.cluster.nodes[SECONDARY].ports.gossip + TRANSACTION_PORT];
            pair.network().firewall(SECONDARY, Firewall::Drop { udp, tcp: Vec::new() }).unwrap();
        },
        repair: |pair| pair.network().firewall(SECONDARY, Firewall::Open).unwrap(),
    },
    Fault {
        name: "dropped votes",
        check: "voting",
        phrase: "votes do not land",
        witnesses: BOTH,
        needs_network: true,
        apply: |pair| {
            for voter in [VOTER_A, VOTER_B] {
                let port = pair.cluster.nodes[voter].ports.gossip + VOTE_PORT;
                pair.network().drop_udp_from(PRIMARY, voter, port).unwrap();
            }
        },
        repair: |pair| pair.network().heal().unwrap(),
    },
    Fault {
        name: "a dead standby",
        check: "standby",
        phrase: "no standby since",
        witnesses: &[PRIMARY],
        needs_network: false,
        apply: |pair| pair.cluster.kill(SECONDARY),
        repair: |pair| pair.cluster.start(SECONDARY).unwrap(),
    },
];

/// These ports lie this far above the gossip port in an empty network namespace.
const TRANSACTION_PORT: u16 = 6;
const VOTE_PORT: u16 = 9;

#[test]
fn each_fault_turns_every_surface_red_within_ten_seconds() {
    if !etcd::is_installed("each_fault_turns_every_surface_red_within_ten_seconds") {
        return;
    }
    let hosts = ["voter-a", "voter-b", "primary", "secondary", "etcd"];
    let network = Network::is_available().then(|| Network::create(&hosts).unwrap());
    let place = |host| network.as_ref().map_or_else(Place::here, |network| network.place(host));
    let (folder, ports) = (tempfile::tempdir().unwrap(), Ports::take(5).unwrap());
    let pki = Pki::create_for(&folder.path().join("certs"), &[place(4).ip]).unwrap();
    let store = etcd::Plan::new(folder.path(), ports.first(), Some(pki.into()));
    let etcd = Etcd::start(etcd::Plan { members: 1, places: vec![place(4)], ..store }).unwrap();
    let mut cluster = Cluster::prepare(Plan {
        program: env!("CARGO_BIN_EXE_validator").into(),
        dir: folder.path().to_owned(),
        base_port: ports.first(),
        pair_flags: etcd.flags(),
        places: (0..4).map(|host| Some(place(host))).collect(),
        genesis: Genesis::Alpenglow,
        makes_snapshots: false,
    })
    .unwrap();
    for machine in BOTH {
        let node = &mut cluster.nodes[*machine];
        node.changes.insert("--dashboard-port", Some(node.ports.dashboard.to_string()));
        node.changes.insert("--dashboard-bind-address", Some(node.place.ip.to_string()));
        // A pause of etcd on a busy machine must not end the owner.
        node.changes.insert("--etcd-write-timeout", Some("20000".to_owned()));
    }
    cluster.start_all().unwrap();
    let mut pair = Pair { cluster, network };
    pair.wait_for_green();
    pair.both_machines_show_versions_and_a_plan();
    for fault in &FAULTS {
        if fault.needs_network && pair.network.is_none() {
            println!("SKIPPED {}: it needs root, iproute2 and nftables", fault.name);
            continue;
        }
        let is_in_time = (0..ATTEMPTS).any(|_| pair.try_fault(fault));
        assert!(is_in_time, "{} never turned the verdict red within {RED_WITHIN_SLOTS} slots", fault.name);
    }
    pair.a_planned_handover_raises_no_alarm();
}

impl Pair {
    /// Applies and repairs a fault. Returns whether the verdict was red in time.
    fn try_fault(&mut self, fault: &Fault) -> bool {
        let tip = |pair: &Self| pair.cluster.status(VOTER_A).unwrap().tip;
        (fault.apply)(self);
        let (started, first_slot) = (Instant::now(), tip(self));
        let is_red = |status: &NodeStatus| {
            let mut checks = status.health.checks.iter();
            checks.any(|it| it.name == fault.check && it.level == Level::Bad && it.text.contains(fault.phrase))
        };
        for machine in fault.witnesses {
            self.cluster.wait_for(*machine, fault.phrase, LIMIT, is_red).unwrap();
        }
        let (verdict_after, slots) = (started.elapsed(), tip(self) - first_slot);
        self.wait_for_surfaces(fault.witnesses, fault.check, Level::Bad, fault.phrase);
        let surfaces_after = started.elapsed();
        (fault.repair)(self);
        let repaired = Instant::now();
        self.wait_for_green();
        println!(
            "{}: red after {verdict_after:.1?} ({slots} slots), seen on every surface after {surfaces_after:.1?}, \
             green on every surface {:.1?} after the repair",
            fault.name,
            repaired.elapsed()
        );
        slots <= RED_WITHIN_SLOTS
    }

    fn wait_for_green(&mut self) {
        for machine in BOTH {
            until("the verdict is green", LIMIT, &mut [], || {
                let health = self.cluster.status(*machine).map_err(|failure| failure.to_string())?.health;
                (health.level == Level::Fine).then_some(()).ok_or_else(|| health.headline().text)
            })
            .unwrap();
        }
        self.wait_for_surfaces(BOTH, "voting", Level::Fine, "primary votes, last for slot");
    }

    /// Waits until each surface shows `level` for the whole verdict and for `check`, with `phrase` in its text.
    fn wait_for_surfaces(&self, machines: &[usize], check: &str, level: Level, phrase: &str) {
        let (name, word, number, verdict) = match level {
            Level::Fine => ("fine", "ok", 0, "ok"),
            Level::Warn => ("warn", "WARNING", 1, "warn"),
            Level::Bad => ("bad", "CRITICAL", 2, "fail"),
        };
        let has_check = |text: &str| {
            let health = &serde_json::from_str::<Value>(text).unwrap_or_default()["health"];
            let mut checks = health["checks"].as_array().into_iter().flatten();
            let is_it = |it: &Value| it["name"] == check && it["level"] == name && it.to_string().contains(phrase);
            health["level"] == name && checks.any(is_it)
        };
        let has_finding = |status: i32, text: &str| {
            let report = serde_json::from_str::<Value>(text).unwrap_or_default();
            let mut findings = report["findings"].as_array().into_iter().flatten();
            let is_it =
                |it: &Value| it["subject"] == check && it["verdict"] == verdict && it.to_string().contains(phrase);
            findings.any(is_it) && status == i32::from(level == Level::Bad)
        };
        let shows = |machine: usize, surface: &str| {
            let node = &self.cluster.nodes[machine];
            let (status, text) = match surface {
                "/metrics" => (0, get(node.rpc_address, surface)),
                "/pair.json" => (0, get(SocketAddr::new(node.place.ip, node.ports.dashboard), surface)),
                command => self.run(machine, command),
            };
            let is_shown = match surface {
                "/metrics" => {
                    [format!("tandem_health {number}"), format!("tandem_health_check{{check=\"{check}\"}} {number}")]
                        .iter()
                        .all(|series| text.lines().any(|line| line == series))
                }
                "monitor --once" => status == 0 && text.contains(&format!("HEALTH {word}: ")) && text.contains(phrase),
                "/pair.json" | "monitor --once --output json" => has_check(&text),
                _ => has_finding(status, &text),
            };
            is_shown.then_some(()).ok_or(text)
        };
        // `pair check` and `doctor` take seconds, so all surfaces are asked at once.
        thread::scope(|scope| {
            for (machine, surface) in machines.iter().flat_map(|machine| SURFACES.map(|surface| (*machine, surface))) {
                let (what, shows) = (format!("{surface} shows {check} as {name}"), &shows);
                scope.spawn(move || until(&what, LIMIT, &mut [], || shows(machine, surface)).unwrap());
            }
        });
    }

    fn both_machines_show_versions_and_a_plan(&self) {
        let commit = self.cluster.status(PRIMARY).unwrap().commit;
        let build = tandem_admin::pair::describe_build(Some(env!("CARGO_PKG_VERSION")), commit.as_deref());
        let version = self.run(PRIMARY, "--version").1;
        assert!(version.contains(commit.as_deref().unwrap_or("unknown")), "{version} is not from {commit:?}");
        for machine in BOTH {
            let (_, status) = self.run(*machine, "failover status");
            let machines = status.lines().filter(|line| line.starts_with("machine") && line.contains(&build));
            assert_eq!(machines.count(), 2, "{status}");
        }
        // The secondary has the identity's keypair as its --authorized-voter.
        let (_, plan) = self.run(SECONDARY, "failover plan");
        assert!(plan.contains("  1. ") && !plan.contains("not on this node"), "{plan}");
    }

    fn a_planned_handover_raises_no_alarm(&mut self) {
        until("the secondary takes over", LIMIT, &mut [], || {
            self.cluster.take_over(SECONDARY).map_err(|failure| failure.to_string())
        })
        .unwrap();
        let has_no_alarm = |status: &NodeStatus| {
            assert_ne!(status.health.level, Level::Bad, "{:#?}", status.health);
            let headline = status.health.headline().text;
            headline.starts_with("secondary votes, last for slot") && headline.contains("primary has exited")
        };
        self.cluster.wait_for(SECONDARY, "seen the primary exit", LIMIT, has_no_alarm).unwrap();
        let (status, report) = self.run(SECONDARY, "doctor");
        assert_eq!(status, 0, "{report}");
    }

    fn network(&self) -> &Network {
        self.network.as_ref().unwrap()
    }

    /// Runs an operator's command on a machine, and returns its exit status and output.
    fn run(&self, machine: usize, line: &str) -> (i32, String) {
        let node = &self.cluster.nodes[machine];
        let mut command = node.place.command(&self.cluster.program);
        command.arg("--ledger").arg(&node.ledger).args(line.split(' '));
        let ended = process::run(command, LIMIT).unwrap();
        (ended.status.code().unwrap_or(-1), String::from_utf8_lossy(&ended.stdout).into_owned())
    }
}

const SURFACES: [&str; 6] = [
    "monitor --once",
    "monitor --once --output json",
    "/pair.json",
    "/metrics",
    "doctor --output json",
    "pair check --output json",
];

/// Returns the body of a page, or the error as text.
fn get(address: SocketAddr, path: &str) -> String {
    let fetch = || -> std::io::Result<String> {
        let (mut stream, mut response) = (TcpStream::connect(address)?, String::new());
        stream.set_read_timeout(Some(LIMIT))?;
        stream.write_all(format!("GET {path} HTTP/1.0\r\nhost: {address}\r\n\r\n").as_bytes())?;
        stream.read_to_string(&mut response)?;
        Ok(response.split_once("\r\n\r\n").map_or(response.as_str(), |(_, body)| body).to_owned())
    };
    fetch().unwrap_or_else(|error| error.to_string())
}

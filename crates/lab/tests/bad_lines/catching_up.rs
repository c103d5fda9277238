//! Measures how soon Tandem and agave 4.4.0 catch up with an agave leader over the same lossy line, in the same run.

use {
    super::{network_of, validator},
    serde_json::json,
    std::{
        fs,
        process::Command,
        thread,
        time::{Duration, Instant},
    },
    tandem_admin::rpc_client::RpcClient,
    tandem_lab::harness::{
        Ports, Process,
        agave::{Agave, GenesisPlan},
        network::{Cut, Line},
        ports::NodePorts,
        process, until,
    },
};

const LIMIT: Duration = Duration::from_secs(240);
const HOSTS: [&str; 3] = ["leader", "agave", "tandem"];
const SLOTS_BEHIND: u64 = 80;
/// A node has caught up when it is at most this many slots behind the leader.
const SLOTS_NEAR: u64 = 8;

fn slot_of(rpc: &RpcClient) -> Option<u64> {
    rpc.call("getSlot", json!([{ "commitment": "processed" }])).ok()
}

#[test]
#[ignore = "a measurement of several minutes; docs/performance.md has the command"]
fn tandem_catches_up_beside_agave() {
    let Some(agave) = Agave::unpack().unwrap() else { return println!("skipped: there is no ../shared/peer") };
    let Some(network) = network_of(&HOSTS) else { return };
    let (folder, reserved) = (tempfile::tempdir().unwrap(), Ports::take(2).unwrap());
    let (path, ports) = (|name: &str| folder.path().join(name), NodePorts::of(reserved.first(), 0));
    let validators = &[("leader", 96_000_000_000_000), ("agave", 2_000_000_000_000), ("tandem", 2_000_000_000_000)];
    let plan = GenesisPlan { validators, inactive_gates: &[agave_feature_set::alpenglow_fast_leader_handover::ID] };
    agave.make_genesis_with_warmup(&plan, &path("keys"), &path("leader")).unwrap();
    let mut copy = Command::new("cp");
    copy.arg("-r").arg(path("leader")).arg(path("agave"));
    process::output(copy, LIMIT).unwrap();
    fs::create_dir(path("tandem")).unwrap();
    fs::copy(path("leader/genesis.bin"), path("tandem/genesis.bin")).unwrap();

    let rpc = [0, 1, 2].map(|host| RpcClient::new((network.place(host).ip, ports.rpc).into()));
    let spawn = |host: usize, command| Process::spawn(HOSTS[host], command, &path(&format!("{}.log", HOSTS[host])));
    let agave_at = |host| agave.validator(&network.place(host), HOSTS[host], &path("keys"), &path(HOSTS[host]), ports);
    let mut leader = spawn(0, agave_at(0)).unwrap();
    until("the leader answers", LIMIT, &mut [&mut leader], || slot_of(&rpc[0]).ok_or_else(String::new)).unwrap();
    let (mut theirs, mut ours) = (agave_at(1), network.place(2).command(validator()));
    let flags = format!(
        "--ledger tandem --identity keys/tandem-identity.json --vote-account keys/tandem-vote.json --no-snapshot-fetch \
         --allow-private-addr --bind-address {} --gossip-port {} --rpc-port {}",
        network.place(2).ip,
        ports.gossip,
        ports.rpc
    );
    ours.current_dir(folder.path()).args(flags.split(' '));
    for command in [&mut theirs, &mut ours] {
        command.arg("--entrypoint").arg(format!("{}:{}", network.place(0).ip, ports.gossip));
    }
    let (mut theirs, mut ours) = (spawn(1, theirs).unwrap(), spawn(2, ours).unwrap());
    let mut watched = [&mut leader, &mut theirs, &mut ours];
    let is_near = |host: usize, tip: u64| slot_of(&rpc[host]).is_some_and(|slot| slot + SLOTS_NEAR >= tip);

    println!("| loss each way | agave | Tandem |");
    for percent in [0, 5, 10, 15] {
        let set_lines = |loss| {
            for (from, to) in [(0, 1), (1, 0), (0, 2), (2, 0), (1, 2), (2, 1)] {
                network.set_line(from, to, Line { delay: Duration::from_millis(75), loss, ..Line::default() }).unwrap();
            }
        };
        set_lines(0.0);
        let both_follow = || slot_of(&rpc[0]).filter(|tip| *tip > 100 && is_near(1, *tip) && is_near(2, *tip));
        let from = until("both follow", LIMIT, &mut watched, || both_follow().ok_or_else(String::new)).unwrap();
        for host in [1, 2] {
            network.cut(0, host, Cut::Dropped).unwrap();
        }
        set_lines(f64::from(percent) / 100.0);
        while slot_of(&rpc[0]).unwrap() < from + SLOTS_BEHIND {
            thread::sleep(Duration::from_millis(100));
        }
        network.heal().unwrap();
        let (healed_at, mut took) = (Instant::now(), [None, None]);
        while took.contains(&None) && healed_at.elapsed() < Duration::from_secs(60) {
            thread::sleep(Duration::from_millis(100));
            let tip = slot_of(&rpc[0]).unwrap();
            for (host, took) in (1..).zip(&mut took) {
                *took = took.or_else(|| is_near(host, tip).then(|| healed_at.elapsed()));
            }
        }
        let [theirs, ours] = took.map(|took| took.map_or("over 60 s".to_owned(), |took| format!("{took:.1?}")));
        println!("| {percent} % | {theirs} | {ours} |");
        assert!(took[1].is_some());
    }
}

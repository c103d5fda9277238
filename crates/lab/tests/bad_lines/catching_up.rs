//! Measures how soon Tandem and agave 4.4.0 catch up with the same cluster over the same lossy lines.
//!
//! One validator of each client has nearly half of the stake, and both serve repair. The followers that are measured
//! run one after the other, so that they compete neither for these peers nor for the processor.
//! `TANDEM_TEST_CASES=empty:0,full:15` chooses the missed blocks and the loss in percent; later blocks are empty.
//! `TANDEM_TEST_CLIENTS=tandem` measures one client only.

use {
    super::{filler::fill_blocks, network_of, validator},
    serde_json::json,
    std::{
        env, fs,
        path::PathBuf,
        process::Command,
        thread,
        time::{Duration, Instant},
    },
    tandem_admin::rpc_client::RpcClient,
    tandem_lab::harness::{
        Ports, Process,
        agave::{Agave, GenesisPlan},
        network::{Cut, Line, Network},
        ports::NodePorts,
        process, until,
    },
    tempfile::TempDir,
};

const LIMIT: Duration = Duration::from_secs(240);
const CASES: &str = "empty:0,empty:5,empty:10,empty:15,full:0,full:5,full:10,full:15";
const HOSTS: [&str; 3] = ["agave", "tandem", "follower"];
const FOLLOWER: usize = 2;
const SLOTS_BEHIND: u64 = 80;
/// A node has caught up when it is at most this many slots behind the cluster.
const SLOTS_NEAR: u64 = 8;

#[test]
#[ignore = "it takes ten minutes; `ci/beside-agave catching-up` runs it"]
fn tandem_catches_up_beside_agave() {
    let Some(agave) = Agave::unpack().unwrap() else { return println!("skipped: there is no ../shared/peer") };
    println!("| client | transactions a block | loss | first block after | caught up after | processor |");
    for client in env::var("TANDEM_TEST_CLIENTS").as_deref().unwrap_or("tandem,agave").split(',') {
        let Some(network) = network_of(&HOSTS) else { return };
        let mut cluster = Cluster::start(&agave, network, client);
        for case in env::var("TANDEM_TEST_CASES").as_deref().unwrap_or(CASES).split(',') {
            let (blocks, percent) = case.split_once(':').unwrap();
            let transactions = cluster.leave_behind(blocks == "full");
            let times = cluster.catch_up(percent.parse::<f64>().unwrap() / 100.0);
            let cells = [times.first_block, times.caught_up, Some(times.processor)]
                .map(|time| time.map_or("over 60 s".to_owned(), |time| format!("{:.1} s", time.as_secs_f64())));
            println!("| {client} | {} | {percent} % | {} |", transactions / SLOTS_BEHIND, cells.join(" | "));
            assert!(times.caught_up.is_some() || client == "agave");
        }
    }
}

/// Shows where the follower's time went after the line was restored.
#[derive(Default)]
struct Times {
    first_block: Option<Duration>,
    caught_up: Option<Duration>,
    processor: Duration,
}

struct Cluster {
    processes: Vec<Process>,
    network: Network,
    folder: TempDir,
    ports: NodePorts,
    _reserved: Ports,
}

impl Cluster {
    fn start(agave: &Agave, network: Network, client: &str) -> Self {
        let (folder, _reserved) = (tempfile::tempdir().unwrap(), Ports::take(2).unwrap());
        let ports = NodePorts::of(_reserved.first(), 0);
        let mut cluster = Self { processes: Vec::new(), network, folder, ports, _reserved };
        let stakes = Vec::from_iter(HOSTS.into_iter().zip([495, 495, 10].map(|share| share * 100_000_000_000)));
        let inactive_gates = &[agave_feature_set::alpenglow_fast_leader_handover::ID];
        let plan = GenesisPlan { validators: &stakes, inactive_gates };
        agave.make_genesis_with(&[], &plan, &cluster.path("keys"), &cluster.path("genesis")).unwrap();
        for (host, client) in ["agave", "tandem", client].into_iter().enumerate() {
            let mut command = if client == "agave" { cluster.agave(agave, host) } else { cluster.tandem(host) };
            if host > 0 {
                command.arg("--entrypoint").arg(format!("{}:{}", cluster.network.place(0).ip, ports.gossip));
            }
            let mut process = Process::spawn(HOSTS[host], command, &cluster.path(&format!("{host}.log"))).unwrap();
            until("the node answers", LIMIT, &mut [&mut process], || cluster.slot(host).ok_or_else(String::new))
                .unwrap();
            cluster.processes.push(process);
        }
        cluster
    }

    fn agave(&self, agave: &Agave, host: usize) -> Command {
        let (mut copy, ledger) = (Command::new("cp"), self.path(HOSTS[host]));
        copy.arg("-r").arg(self.path("genesis")).arg(&ledger);
        process::output(copy, LIMIT).unwrap();
        agave.validator(&self.network.place(host), HOSTS[host], &self.path("keys"), &ledger, self.ports)
    }

    fn tandem(&self, host: usize) -> Command {
        let (name, place) = (HOSTS[host], self.network.place(host));
        fs::create_dir(self.path(name)).unwrap();
        fs::copy(self.path("genesis/genesis.bin"), self.path(name).join("genesis.bin")).unwrap();
        let flags = format!(
            "--ledger {name} --identity keys/{name}-identity.json --vote-account keys/{name}-vote.json \
             --no-snapshot-fetch --allow-private-addr --bind-address {} --gossip-port {} --rpc-port {}",
            place.ip, self.ports.gossip, self.ports.rpc
        );
        let mut command = place.command(validator());
        command.current_dir(self.folder.path()).args(flags.split(' '));
        command
    }

    /// Cuts the follower off for 80 slots, and returns how many transactions it has missed.
    fn leave_behind(&mut self, has_full_blocks: bool) -> u64 {
        self.set_loss(0.0);
        let mut processes = std::mem::take(&mut self.processes);
        // Slots take 200 ms from slot 32 on.
        let tip = || self.slot(1).filter(|tip| *tip > 40 && self.is_near()).ok_or_else(String::new);
        let from = until("the follower follows", LIMIT, &mut Vec::from_iter(&mut processes), tip).unwrap();
        self.processes = processes;
        (0..FOLLOWER).for_each(|host| self.network.cut(FOLLOWER, host, Cut::Dropped).unwrap());
        let transactions = || self.rpc(1).call::<u64>("getTransactionCount", json!([])).unwrap();
        let (before, began) = (transactions(), Instant::now());
        let is_ahead = || {
            assert!(began.elapsed() < LIMIT, "the cluster has stalled");
            self.slot(1).unwrap() >= from + SLOTS_BEHIND
        };
        if has_full_blocks {
            fill_blocks(&self.rpc(1), &self.path("keys/tandem-identity.json"), is_ahead);
        }
        while !is_ahead() {
            thread::sleep(Duration::from_millis(100));
        }
        transactions() - before
    }

    fn catch_up(&self, loss: f64) -> Times {
        let processor_time = || self.processes[FOLLOWER].processor_time().unwrap();
        let (stuck_at, used_before) = (self.slot(FOLLOWER), processor_time());
        self.set_loss(loss);
        self.network.heal().unwrap();
        let (healed_at, mut times) = (Instant::now(), Times::default());
        while times.caught_up.is_none() && healed_at.elapsed() < Duration::from_secs(60) {
            thread::sleep(Duration::from_millis(100));
            if times.first_block.is_none() && self.slot(FOLLOWER) > stuck_at {
                times.first_block = Some(healed_at.elapsed());
            }
            times.caught_up = self.is_near().then(|| healed_at.elapsed());
        }
        Times { processor: processor_time() - used_before, ..times }
    }

    fn set_loss(&self, loss: f64) {
        for (from, to) in (0..FOLLOWER).flat_map(|host| [(FOLLOWER, host), (host, FOLLOWER)]) {
            self.network
                .set_line(from, to, Line { delay: Duration::from_millis(75), loss, ..Line::default() })
                .unwrap();
        }
    }

    fn is_near(&self) -> bool {
        self.slot(FOLLOWER).zip(self.slot(1)).is_some_and(|(slot, tip)| slot + SLOTS_NEAR >= tip)
    }

    fn slot(&self, host: usize) -> Option<u64> {
        self.rpc(host).call("getSlot", json!([{ "commitment": "processed" }])).ok()
    }

    fn rpc(&self, host: usize) -> RpcClient {
        RpcClient::new((self.network.place(host).ip, self.ports.rpc).into())
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }
}

//! Starts the agave and Tandem processes, and keeps transactions flowing to them.

use {
    agave_feature_set as gates,
    base64::{Engine, prelude::BASE64_STANDARD},
    serde_json::{Value, json},
    std::{
        fs,
        net::{Ipv4Addr, SocketAddr},
        path::{Path, PathBuf},
        process::Command,
        sync::{Arc, Mutex},
        thread,
        time::Duration,
    },
    tandem_admin::rpc_client::RpcClient,
    tandem_genesis::{GENESIS_FILE, Genesis},
    tandem_lab::harness::{
        Ports, Process,
        agave::{Agave, GenesisPlan},
        ports::NodePorts,
        until,
    },
    tandem_types::{Hash, Keypair, Pubkey, Signer, VersionedTransaction},
    tempfile::TempDir,
};

pub struct Client {
    pub name: &'static str,
    pub identity: Pubkey,
    pub gossip: SocketAddr,
    pub rpc: RpcClient,
    pub process: Process,
}

pub struct Cluster {
    /// agave comes first, then Tandem. Every pair of values in this test has that order.
    pub clients: [Client; 2],
    pub genesis: Genesis,
    pub lab_identity: Keypair,
    pub faucet: Keypair,
    dir: TempDir,
    _ports: Ports,
}

impl Cluster {
    pub fn start(agave: &Agave, inactive_gates: &[Pubkey]) -> Self {
        let dir = tempfile::Builder::new().prefix("tandem-update-parent.").tempdir().unwrap();
        println!("logs and ledgers are in {}", dir.path().display());
        let path = |name: &str| dir.path().join(name);
        let (keys, agave_ledger, tandem_ledger) = (path("keys"), path("agave"), path("tandem"));
        let inactive_gates = &[inactive_gates, &ALWAYS_INACTIVE].concat();
        agave.make_genesis(&GenesisPlan { validators: &STAKES, inactive_gates }, &keys, &agave_ledger).unwrap();
        fs::create_dir(&tandem_ledger).unwrap();
        fs::copy(agave_ledger.join(GENESIS_FILE), tandem_ledger.join(GENESIS_FILE)).unwrap();
        let genesis = Genesis::from_bytes(&fs::read(tandem_ledger.join(GENESIS_FILE)).unwrap()).unwrap();

        let key = |name: &str| tandem_identity::read_keypair_file(&keys.join(format!("{name}.json"))).unwrap();
        let client = |name: &'static str, ports: NodePorts, mut process: Process| {
            let rpc = RpcClient::new(loopback(ports.rpc));
            until(&format!("{name} answers RPC"), Duration::from_secs(300), &mut [&mut process], || {
                rpc.call::<Value>("getVersion", json!([])).map_err(|error| error.to_string())
            })
            .unwrap();
            let identity = key(&format!("{name}-identity")).pubkey();
            Client { name, identity, gossip: loopback(ports.gossip), rpc, process }
        };
        let reserved = Ports::take(3).unwrap();
        let ports = [0, 1].map(|index| NodePorts::of(reserved.first(), index));
        let process = agave.start("agave", &keys, &agave_ledger, ports[0], &path("agave.log")).unwrap();
        let agave = client("agave", ports[0], process);
        let command = tandem_command(&keys, &tandem_ledger, ports[1], agave.gossip);
        let tandem = client("tandem", ports[1], Process::spawn("tandem", command, &path("tandem.log")).unwrap());
        let (lab_identity, faucet) = (key("lab-identity"), key("faucet"));
        Self { clients: [agave, tandem], genesis, lab_identity, faucet, dir, _ports: reserved }
    }

    /// Sends transfers with the current `blockhash` to both clients, until the caller drops its `Arc`.
    pub fn send_transfers(&self, blockhash: &Arc<Mutex<Hash>>) {
        let (blockhash, faucet) = (Arc::downgrade(blockhash), self.faucet.insecure_clone());
        let rpcs = self.clients.each_ref().map(|client| client.rpc.clone());
        thread::spawn(move || {
            for rpc in rpcs.iter().cycle() {
                let Some(blockhash) = blockhash.upgrade().map(|hash| *hash.lock().unwrap()) else { return };
                let encoded = BASE64_STANDARD.encode(bincode::serialize(&transfer(&faucet, blockhash)).unwrap());
                let options = json!({ "encoding": "base64", "skipPreflight": true, "maxRetries": 0 });
                // A lost transfer does no harm: the report requires that some arrive before a marker.
                let _ = rpc.call::<Value>("sendTransaction", json!([encoded, options]));
                thread::sleep(Duration::from_millis(50));
            }
        });
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.dir.disable_cleanup(thread::panicking());
        self.clients.iter_mut().for_each(|client| client.process.kill());
    }
}

/// Returns a transfer of one SOL to a new account.
pub fn transfer(payer: &Keypair, blockhash: Hash) -> VersionedTransaction {
    solana_system_transaction::transfer(payer, &Keypair::new().pubkey(), SOL, blockhash).into()
}

pub fn loopback(port: u16) -> SocketAddr {
    (Ipv4Addr::LOCALHOST, port).into()
}

fn tandem_command(keys: &Path, ledger: &Path, ports: NodePorts, entrypoint: SocketAddr) -> Command {
    let beside_lab = || Path::new(env!("CARGO_BIN_EXE_tandem-lab")).with_file_name("validator");
    let mut command = Command::new(std::env::var_os("TANDEM_VALIDATOR").map_or_else(beside_lab, PathBuf::from));
    command.env("RUST_LOG", "info,tandem_bank::freeze=debug");
    command.arg("--ledger").arg(ledger).args(["--log", "-"]);
    command.arg("--identity").arg(keys.join("tandem-identity.json"));
    command.arg("--vote-account").arg(keys.join("tandem-vote.json"));
    command.args(["--bind-address", "127.0.0.1", "--allow-private-addr", "--entrypoint", &entrypoint.to_string()]);
    command.args(["--gossip-port", &ports.gossip.to_string(), "--rpc-port", &ports.rpc.to_string()]);
    command.arg("--dynamic-port-range").arg(format!("{}-{}", ports.first_dynamic, ports.last_dynamic));
    command.args(["--no-snapshots", "--no-snapshot-fetch", "--no-genesis-fetch", "--enable-rpc-transaction-history"]);
    command
}

const SOL: u64 = 1_000_000_000;
const STAKES: [(&str, u64); 3] = [("lab", 4_200 * SOL), ("agave", 2_900 * SOL), ("tandem", 2_900 * SOL)];
const ALWAYS_INACTIVE: [Pubkey; 5] = [
    // Slots of 400 ms leave three validators enough time on a small machine.
    gates::reduce_slot_time_to_350ms::ID,
    gates::reduce_slot_time_to_300ms::ID,
    gates::reduce_slot_time_to_250ms::ID,
    gates::reduce_slot_time_to_200ms::ID,
    // The lab validator sends shreds directly to both clients, not along the turbine tree.
    gates::verify_retransmitter_signature::ID,
];

//! A running validator of either client, on loopback and without etcd.

use {
    super::{Place, Process, agave::Agave, ports::NodePorts, until},
    serde_json::{Value, json},
    std::{
        collections::BTreeMap,
        fs,
        io::{self, Read, Write},
        net::{Ipv4Addr, SocketAddr, TcpStream},
        path::{Path, PathBuf},
        process::Command,
        time::Duration,
    },
    tandem_admin::rpc_client::RpcClient,
    tandem_env::exit::Failure,
    tandem_genesis::{GENESIS_FILE, Genesis},
    tandem_types::{Hash, Keypair, Pubkey, Signer, Slot},
};

/// The files of a cluster: the folder `keys`, and a ledger `NAME` and a log `NAME.log` for each validator.
pub struct ClusterFolder {
    pub path: PathBuf,
    /// The name of the validator into whose ledger the genesis is written. It is the entrypoint.
    pub first: &'static str,
}

pub struct Client {
    pub name: &'static str,
    pub identity: Pubkey,
    pub gossip: SocketAddr,
    pub rpc: RpcClient,
    pub process: Process,
    /// The log of everything that a Tandem node has signed and sent. agave has none.
    pub release_log: Option<PathBuf>,
    rpc_address: SocketAddr,
}

impl ClusterFolder {
    /// Returns the folder of the keypair files.
    pub fn keys(&self) -> PathBuf {
        self.path.join("keys")
    }

    /// Returns the ledger into which the genesis is written.
    pub fn first_ledger(&self) -> PathBuf {
        self.path.join(self.first)
    }

    /// Reads `keys/NAME.json`.
    pub fn keypair(&self, name: &str) -> Result<Keypair, Failure> {
        tandem_identity::read_keypair_file(&self.keys().join(format!("{name}.json"))).map_err(Failure::failed)
    }

    /// Reads the cluster's genesis.
    pub fn genesis(&self) -> Result<Genesis, Failure> {
        let bytes = fs::read(self.first_ledger().join(GENESIS_FILE)).map_err(Failure::failed)?;
        Genesis::from_bytes(&bytes).map_err(Failure::failed)
    }

    /// Starts agave as the first validator, and waits until it answers JSON-RPC.
    pub fn start_agave(&self, agave: &Agave, ports: NodePorts) -> Result<Client, Failure> {
        let mut command = agave.validator(&Place::here(), self.first, &self.keys(), &self.first_ledger(), ports);
        // The last two filters make agave log how many votes it has refused, and why.
        command.env("RUST_LOG", "warn,solana_runtime::bank=info,agave_bls_sigverify=info,solana_metrics::metrics=info");
        self.start(self.first, command, ports)
    }

    /// Starts or restarts a Tandem node, and waits until it answers JSON-RPC.
    pub fn start_tandem(
        &self,
        program: &Path,
        name: &'static str,
        ports: NodePorts,
        entrypoint: Option<SocketAddr>,
    ) -> Result<Client, Failure> {
        let (ledger, release_log) = (self.path.join(name), self.path.join(format!("{name}.released")));
        if !ledger.exists() {
            fs::create_dir(&ledger).map_err(Failure::failed)?;
            fs::copy(self.first_ledger().join(GENESIS_FILE), ledger.join(GENESIS_FILE)).map_err(Failure::failed)?;
        }
        let mut command = Command::new(program);
        command.env("RUST_LOG", "info,tandem_bank::freeze=debug");
        command.arg("--ledger").arg(ledger).args(["--log", "-"]).arg("--release-log").arg(&release_log);
        command.arg("--identity").arg(self.keys().join(format!("{name}-identity.json")));
        command.arg("--vote-account").arg(self.keys().join(format!("{name}-vote.json")));
        command.args(["--bind-address", "127.0.0.1", "--allow-private-addr", "--enable-rpc-transaction-history"]);
        command.args(entrypoint.map(|address| format!("--entrypoint={address}")));
        command.args(["--gossip-port", &ports.gossip.to_string(), "--rpc-port", &ports.rpc.to_string()]);
        command.arg("--dynamic-port-range").arg(format!("{}-{}", ports.first_dynamic, ports.last_dynamic));
        command.args(["--no-snapshots", "--no-snapshot-fetch", "--no-genesis-fetch"]);
        Ok(Client { release_log: Some(release_log), ..self.start(name, command, ports)? })
    }

    fn start(&self, name: &'static str, command: Command, ports: NodePorts) -> Result<Client, Failure> {
        let mut process = Process::spawn(name, command, &self.path.join(format!("{name}.log")))?;
        let [gossip, rpc_address] = [ports.gossip, ports.rpc].map(|port| SocketAddr::from((Ipv4Addr::LOCALHOST, port)));
        let rpc = RpcClient::new(rpc_address);
        until(&format!("{name} answers RPC"), Duration::from_secs(300), &mut [&mut process], || {
            rpc.call::<Value>("getVersion", json!([])).map_err(|error| error.to_string())
        })?;
        let identity = self.keypair(&format!("{name}-identity"))?.pubkey();
        Ok(Client { name, identity, gossip, rpc, process, release_log: None, rpc_address })
    }
}

impl Client {
    /// Calls a JSON-RPC method without parameters that returns a slot. `getSlot` returns the finalized one.
    pub fn slot(&self, method: &str) -> Result<Slot, Failure> {
        self.rpc.call(method, json!([])).map_err(Failure::failed)
    }

    /// Returns the last bank hash that the validator logged for each slot.
    pub fn bank_hashes(&self) -> BTreeMap<Slot, Hash> {
        // agave logs `bank frozen: SLOT hash: HASH`, and Tandem logs `bank frozen slot=SLOT hash=HASH`.
        let parse = |line: &str| {
            let words = line.split_once("bank frozen")?.1.split([' ', ':', '=']);
            let mut values = words.filter(|word| !["", "slot", "hash"].contains(word));
            Some((values.next()?.parse().ok()?, values.next()?.parse().ok()?))
        };
        self.process.log().lines().filter_map(parse).collect()
    }

    /// Returns a counter: the sum of a field in agave's logged data points, or a series on Tandem's metrics page.
    pub fn counter(&self, name: &str) -> Result<u64, Failure> {
        let (text, prefix) = match self.release_log {
            None => (self.process.log(), format!(" {name}=")),
            Some(_) => (metrics_page(self.rpc_address).map_err(Failure::failed)?, format!("\n{name} ")),
        };
        let number = |rest: &str| rest.split(|c: char| !c.is_ascii_digit()).next()?.parse::<u64>().ok();
        Ok(text.split(&prefix).skip(1).filter_map(number).sum())
    }
}

/// Returns the metrics page of the Tandem node with this JSON-RPC address.
pub fn metrics_page(address: SocketAddr) -> io::Result<String> {
    let (mut stream, mut page) = (TcpStream::connect(address)?, String::new());
    stream.set_read_timeout(Some(Duration::from_secs(10)))?;
    stream.write_all(b"GET /metrics HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")?;
    stream.read_to_string(&mut page)?;
    Ok(page)
}

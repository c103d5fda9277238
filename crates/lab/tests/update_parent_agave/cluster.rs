//! Starts the agave and Tandem processes, and keeps transactions flowing to them.

use {
    base64::{Engine, prelude::BASE64_STANDARD},
    serde_json::{Value, json},
    std::{
        path::{Path, PathBuf},
        sync::{Arc, Mutex},
        thread,
        time::Duration,
    },
    tandem_lab::{
        harness::{
            Ports,
            agave::{Agave, GenesisPlan},
            client::ClusterFolder,
            ports::NodePorts,
        },
        peer::{
            INACTIVE_GATES, Peer,
            blocks::{SOL, transfer},
        },
    },
    tandem_types::{Hash, Pubkey},
    tempfile::TempDir,
};

/// The folder and the ports of a cluster. The folder is kept if the test fails.
pub struct Cluster {
    dir: TempDir,
    _ports: Ports,
}

impl Cluster {
    /// agave comes first among the peer's clients, then Tandem. Every pair of values in this test has that order.
    pub fn start(agave: &Agave, inactive_gates: &[Pubkey]) -> (Self, Peer<2>) {
        let dir = tempfile::Builder::new().prefix("tandem-update-parent.").tempdir().unwrap();
        println!("logs and ledgers are in {}", dir.path().display());
        let folder = ClusterFolder { path: dir.path().to_owned(), first: "agave" };
        let plan = GenesisPlan { validators: &STAKES, inactive_gates: &[inactive_gates, &INACTIVE_GATES].concat() };
        agave.make_genesis(&plan, &folder.keys(), &folder.first_ledger()).unwrap();

        let reserved = Ports::take(3).unwrap();
        let ports = [0, 1].map(|index| NodePorts::of(reserved.first(), index));
        let agave = folder.start_agave(agave, ports[0]).unwrap();
        let beside_lab = || Path::new(env!("CARGO_BIN_EXE_tandem-lab")).with_file_name("validator");
        let program = std::env::var_os("TANDEM_VALIDATOR").map_or_else(beside_lab, PathBuf::from);
        let tandem = folder.start_tandem(&program, "tandem", ports[1], Some(agave.gossip)).unwrap();
        (Self { dir, _ports: reserved }, Peer::join(&folder, [agave, tandem]).unwrap())
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.dir.disable_cleanup(thread::panicking());
    }
}

/// Sends transfers with the current `blockhash` to both clients, until the caller drops its `Arc`.
pub fn send_transfers(peer: &Peer<2>, blockhash: &Arc<Mutex<Hash>>) {
    let (blockhash, faucet) = (Arc::downgrade(blockhash), peer.faucet.insecure_clone());
    let rpcs = peer.clients.each_ref().map(|client| client.rpc.clone());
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

const STAKES: [(&str, u64); 3] = [("lab", 4_200 * SOL), ("agave", 2_900 * SOL), ("tandem", 2_900 * SOL)];

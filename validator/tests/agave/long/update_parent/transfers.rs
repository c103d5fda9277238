//! Keeps sending transfers to the agave and Tandem validators.

use {
    base64::{Engine, prelude::BASE64_STANDARD},
    serde_json::{Value, json},
    std::{
        sync::{Arc, Mutex},
        thread,
        time::Duration,
    },
    tandem_lab::{
        harness::Node,
        peer::{Peer, blocks::transfer},
    },
    tandem_types::Hash,
};

/// Sends transfers with the current `blockhash` to both clients, until the caller drops its `Arc`.
pub fn send_transfers(peer: &Peer<2>, blockhash: &Arc<Mutex<Hash>>) {
    let (blockhash, faucet) = (Arc::downgrade(blockhash), peer.faucet.insecure_clone());
    let rpcs = peer.clients().each_ref().map(Node::rpc);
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

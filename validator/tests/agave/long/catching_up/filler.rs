//! Fills a cluster's blocks with transactions that take many bytes and little work.

use {
    serde_json::{Value, json},
    std::{
        net::{SocketAddr, UdpSocket},
        path::Path,
        sync::Arc,
        thread,
        time::{Duration, Instant},
    },
    tandem_admin::rpc_client::RpcClient,
    tandem_net::{SenderOptions, TpuIdentity, TpuSender},
    tandem_types::Signer,
};

/// The rate of filler transactions. At 1,216 bytes each, they make about 700 data shreds in a slot of 200 ms.
const TRANSACTIONS_A_SECOND: u64 = 2_750;

/// Sends padded transfers to the leader until `is_done`. `identity` pays for them and opens staked QUIC connections.
pub fn fill_blocks(rpc: &RpcClient, identity: &Path, is_done: impl Fn() -> bool) {
    let key = tandem_identity::read_keypair_file(identity).unwrap();
    let nodes: Vec<Value> = rpc.call("getClusterNodes", json!([])).unwrap();
    // A backlog for a later leader window would make a block so large that it is skipped on two cores.
    let tpu_of_leader = || -> SocketAddr {
        let slot: u64 = rpc.call("getSlot", json!([{ "commitment": "processed" }])).unwrap();
        let [leader]: [String; 1] = rpc.call("getSlotLeaders", json!([slot + 1, 1])).unwrap();
        nodes.iter().find(|node| node["pubkey"] == leader).unwrap()["tpuQuic"].as_str().unwrap().parse().unwrap()
    };
    let (runtime, socket) = (tokio::runtime::Runtime::new().unwrap(), UdpSocket::bind("0.0.0.0:0").unwrap());
    let (tls, options) = (TpuIdentity::new(&key), SenderOptions::usual());
    let (sender, _task) = TpuSender::spawn(runtime.handle(), socket, &tls, options, Arc::default()).unwrap();
    let latest: Value = rpc.call("getLatestBlockhash", json!([])).unwrap();
    let blockhash = latest["value"]["blockhash"].as_str().unwrap().parse().unwrap();
    let mut transfer = solana_system_transaction::transfer(&key, &key.pubkey(), 1, blockhash);
    // The system program ignores the bytes after an instruction.
    transfer.message.instructions[0].data.resize(1_044, 0);
    let (began, mut sent) = (Instant::now(), 0_u64);
    while !is_done() {
        let tpu = tpu_of_leader();
        let due = began.elapsed().as_millis() as u64 * TRANSACTIONS_A_SECOND / 1_000;
        while sent < due {
            sent += 1;
            transfer.message.instructions[0].data[12..20].copy_from_slice(&sent.to_le_bytes());
            transfer.sign(&[&key], blockhash);
            sender.send(tpu, bincode::serialize(&transfer).unwrap());
        }
        thread::sleep(Duration::from_millis(40));
    }
}

//! Fills a leader's blocks with transactions that take many bytes and little work.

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

/// Each transaction takes 1,216 bytes, so this rate makes about 700 data shreds in a slot of 200 ms.
const TRANSACTIONS_A_SECOND: u64 = 2_750;

/// Sends padded transfers over QUIC until `is_done`. The leader's identity pays, and gives the connection its stake.
pub fn fill_blocks(leader: &RpcClient, identity: &Path, is_done: impl Fn() -> bool) {
    let key = tandem_identity::read_keypair_file(identity).unwrap();
    let nodes: Vec<Value> = leader.call("getClusterNodes", json!([])).unwrap();
    let node = nodes.iter().find(|node| node["pubkey"] == key.pubkey().to_string()).unwrap();
    let tpu: SocketAddr = node["tpuQuic"].as_str().unwrap().parse().unwrap();
    let (runtime, socket) = (tokio::runtime::Runtime::new().unwrap(), UdpSocket::bind("0.0.0.0:0").unwrap());
    let (tls, options) = (TpuIdentity::new(&key), SenderOptions::usual());
    let (sender, _task) = TpuSender::spawn(runtime.handle(), socket, &tls, options, Arc::default()).unwrap();
    let latest: Value = leader.call("getLatestBlockhash", json!([])).unwrap();
    let blockhash = latest["value"]["blockhash"].as_str().unwrap().parse().unwrap();
    let mut transfer = solana_system_transaction::transfer(&key, &key.pubkey(), 1, blockhash);
    // The system program ignores the bytes after an instruction.
    transfer.message.instructions[0].data.resize(1_044, 0);
    let (began, mut sent) = (Instant::now(), 0_u64);
    while !is_done() {
        for _ in sent..began.elapsed().as_millis() as u64 * TRANSACTIONS_A_SECOND / 1_000 {
            sent += 1;
            transfer.message.instructions[0].data[12..20].copy_from_slice(&sent.to_le_bytes());
            transfer.sign(&[&key], blockhash);
            sender.send(tpu, bincode::serialize(&transfer).unwrap());
        }
        thread::sleep(Duration::from_millis(40));
    }
}

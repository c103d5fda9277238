//! Sends transactions over QUIC as a leader's clients do, and finds them on the chain.

use {
    super::{Cluster, Node},
    serde_json::{Value, json},
    solana_transaction::Transaction,
    std::{
        net::{Ipv4Addr, SocketAddr, UdpSocket},
        sync::{
            Arc,
            mpsc::{self, RecvTimeoutError},
        },
        thread::{self, JoinHandle},
        time::Duration,
    },
    tandem_admin::rpc_client::RpcClient,
    tandem_env::exit::Failure,
    tandem_net::{SenderOptions, TpuIdentity, TpuSender},
    tandem_types::{Hash, Keypair, Signature, Slot},
    tokio::runtime::Runtime,
};

/// A QUIC TPU client for tests. It reuses its connections, and sends each transaction only once.
pub struct Sender {
    client: TpuSender,
    _runtime: Runtime,
}

impl Sender {
    /// Creates a client that shows the certificate of `identity`.
    pub fn new(identity: &Keypair) -> Result<Self, Failure> {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build();
        let (runtime, socket) =
            (runtime.map_err(Failure::failed)?, UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).map_err(Failure::failed)?);
        let client = TpuSender::spawn(
            runtime.handle(),
            socket,
            &TpuIdentity::new(identity),
            SenderOptions::usual(),
            Arc::default(),
        );
        Ok(Self { client: client.map_err(Failure::failed)?.0, _runtime: runtime })
    }

    /// Sends a transaction, and returns its signature.
    pub fn send(&self, to: SocketAddr, transaction: &Transaction) -> Signature {
        self.client.send(to, bincode::serialize(transaction).expect("invariant: a transaction serializes"));
        transaction.signatures[0]
    }
}

impl Node {
    /// Returns a Tandem node's QUIC TPU address, which is the sixth port of its dynamic port range.
    pub fn tpu(&self) -> SocketAddr {
        SocketAddr::new(self.gossip().ip(), self.ports.first_dynamic + 5)
    }
}

impl Cluster {
    /// Waits until a whole leader window of the node's validator has passed and is finalized.
    pub fn wait_for_next_window(&mut self, node: &str) -> Result<(), Failure> {
        let from = self.reference().tip()? + 4;
        let first = self.until("the validator has a leader window ahead", |cluster| {
            let leaders: Vec<String> = cluster.reference().call("getSlotLeaders", json!([from, 100]))?;
            let is_ours =
                |(slot, leader): &(Slot, String)| slot % 4 == 0 && *leader == cluster.node(node).identity.to_string();
            Ok((from..).zip(leaders).find(is_ours).map(|(slot, _)| slot))
        })?;
        self.wait_for_finalized(first + 6)
    }
}

/// Calls a function at a steady rate on a thread of its own, until it is stopped.
pub struct Traffic<T>(mpsc::Sender<()>, JoinHandle<Vec<T>>);

impl<T: Send + 'static> Traffic<T> {
    /// Starts a thread that calls `send` periodically with a recent blockhash and a number that counts from 1.
    pub fn start(rpc: RpcClient, every: Duration, mut send: impl FnMut(Hash, u64) -> T + Send + 'static) -> Self {
        let (running, stop) = mpsc::channel();
        let run = move || {
            let (mut sent, mut blockhash) = (Vec::new(), None);
            while stop.recv_timeout(every) == Err(RecvTimeoutError::Timeout) {
                if sent.len().is_multiple_of(10) {
                    let newest = rpc.call::<Value>("getLatestBlockhash", json!([{ "commitment": "finalized" }]));
                    blockhash =
                        newest.ok().and_then(|it| it["value"]["blockhash"].as_str()?.parse().ok()).or(blockhash);
                }
                sent.extend(blockhash.map(|blockhash| send(blockhash, sent.len() as u64 + 1)));
            }
            sent
        };
        Self(running, thread::spawn(run))
    }

    /// Stops the sending thread, and returns the result of each call of its `send` callback.
    pub fn stop(self) -> Vec<T> {
        drop(self.0);
        self.1.join().expect("the traffic has not failed")
    }
}

/// Returns for each signature the slot in which its transaction landed, or `None` if it is not finalized.
pub fn landed_slots(rpc: &RpcClient, signatures: &[Signature]) -> Result<Vec<Option<Slot>>, Failure> {
    let mut slots = Vec::new();
    for some in signatures.chunks(256) {
        let params =
            json!([Vec::from_iter(some.iter().map(ToString::to_string)), { "searchTransactionHistory": true }]);
        let answer: Value = rpc.call("getSignatureStatuses", params).map_err(Failure::failed)?;
        let slot = |status: &Value| status["slot"].as_u64().filter(|_| status["confirmationStatus"] == "finalized");
        slots.extend(answer["value"].as_array().into_iter().flatten().map(slot));
    }
    Ok(slots)
}

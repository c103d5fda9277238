//! Sends transactions to other nodes' TPUs, over one persistent QUIC connection per address.
//!
//! `send` only enqueues, and never blocks. Transactions for an unreachable peer are dropped, and the caller relies on
//! the next leader instead. A change of identity closes every connection.

mod worker;

use {
    crate::{
        BindError, NetError,
        tls::{self, TpuIdentity},
    },
    bytes::Bytes,
    lru::LruCache,
    quinn::{
        ClientConfig, Endpoint, EndpointConfig, IdleTimeout, TokioRuntime, TransportConfig, VarInt,
        congestion::CubicConfig, crypto::rustls::QuicClientConfig,
    },
    std::{
        net::{SocketAddr, UdpSocket},
        num::NonZeroUsize,
        sync::{Arc, atomic::AtomicU64, atomic::Ordering},
        time::{Duration, Instant},
    },
    tandem_types::PACKET_BYTES_MAX,
    tokio::{
        runtime::Handle,
        sync::mpsc::{self, error::TrySendError},
        task::{JoinHandle, JoinSet},
        time,
    },
};

#[derive(Clone, Debug)]
pub struct SenderOptions {
    /// The capacity of the send queue that all peers share.
    pub queue_max: usize,
    pub peer_queue_max: usize,
    /// The most open connections. Beyond it, the least recently used one is closed.
    pub connections_max: NonZeroUsize,
    pub idle_after: Duration,
    pub connect_timeout: Duration,
    pub send_timeout: Duration,
    /// A transaction that has been queued for longer than this is dropped.
    pub age_max: Duration,
    /// A peer that cannot be reached is tried again after `backoff_min`, then twice that, up to `backoff_max`.
    pub backoff_min: Duration,
    pub backoff_max: Duration,
}

impl SenderOptions {
    /// Returns the options that a validator uses.
    pub fn usual() -> Self {
        Self {
            queue_max: 8192,
            peer_queue_max: 1024,
            connections_max: NonZeroUsize::new(1024).expect("not zero"),
            idle_after: Duration::from_secs(120),
            connect_timeout: Duration::from_secs(2),
            send_timeout: Duration::from_secs(2),
            age_max: Duration::from_secs(10),
            backoff_min: Duration::from_millis(100),
            // agave accepts 8 connections a minute from one address, and steady retries stay below that.
            backoff_max: Duration::from_secs(10),
        }
    }
}

#[derive(Debug, Default)]
pub struct SenderCounters {
    pub queued: AtomicU64,
    /// Transactions that were written to a finished stream. This does not prove that they arrived.
    pub sent: AtomicU64,
    pub dropped_full: AtomicU64,
    pub dropped_old: AtomicU64,
    pub dropped_unreachable: AtomicU64,
    pub connections_opened: AtomicU64,
    pub connections_failed: AtomicU64,
    pub connections_lost: AtomicU64,
    pub closed_by_identity_change: AtomicU64,
}

/// A QUIC client for TPUs. Clones share the connections, and dropping the last one flushes and closes them.
#[derive(Clone)]
#[doc(alias("ConnectionCache", "ConnectionWorkersScheduler"))]
pub struct TpuSender {
    queue: mpsc::Sender<(SocketAddr, Item)>,
    counters: Arc<SenderCounters>,
}

/// A queued transaction. Without bytes, it only asks for the connection to be opened.
struct Item {
    bytes: Option<Bytes>,
    at: Instant,
}

struct Shared {
    endpoint: Endpoint,
    identity: TpuIdentity,
    options: SenderOptions,
    counters: Arc<SenderCounters>,
}

impl TpuSender {
    /// Starts the sender's tasks on `handle`. The join handle ends when the last clone is dropped and all was sent.
    pub fn spawn(
        handle: &Handle,
        socket: UdpSocket,
        identity: &TpuIdentity,
        options: SenderOptions,
        counters: Arc<SenderCounters>,
    ) -> Result<(Self, JoinHandle<()>), NetError> {
        let local = socket.local_addr().map_err(|source| NetError::Start { what: "the TPU client".into(), source })?;
        let config = quinn_config(identity)?;
        let mut endpoint = {
            let _context = handle.enter();
            Endpoint::new(EndpointConfig::default(), None, socket, Arc::new(TokioRuntime))
                .map_err(|source| BindError::new(local, source))?
        };
        endpoint.set_default_client_config(config);
        let (queue, inbox) = mpsc::channel(options.queue_max);
        let shared = Arc::new(Shared { endpoint, identity: identity.clone(), options, counters: counters.clone() });
        let task = handle.spawn(dispatch(shared, inbox));
        Ok((Self { queue, counters }, task))
    }

    /// Queues a transaction for the TPU at `to`. Returns false, and counts a drop, if the queue is full.
    pub fn send(&self, to: SocketAddr, bytes: impl Into<Bytes>) -> bool {
        let queued = self.put(to, Some(bytes.into()));
        let counter = if queued { &self.counters.queued } else { &self.counters.dropped_full };
        counter.fetch_add(1, Ordering::Relaxed);
        queued
    }

    /// Opens the connection in the background, so that the next `send` needs no handshake.
    pub fn warm(&self, to: SocketAddr) {
        self.put(to, None);
    }

    fn put(&self, to: SocketAddr, bytes: Option<Bytes>) -> bool {
        self.queue.try_send((to, Item { bytes, at: Instant::now() })).is_ok()
    }
}

/// Routes each item to its peer's worker task, and starts that task if necessary.
async fn dispatch(shared: Arc<Shared>, mut inbox: mpsc::Receiver<(SocketAddr, Item)>) {
    let mut peers: LruCache<SocketAddr, mpsc::Sender<Item>> = LruCache::new(shared.options.connections_max);
    let mut workers = JoinSet::new();
    while let Some((to, item)) = inbox.recv().await {
        while workers.try_join_next().is_some() {}
        let offered = match peers.get(&to) {
            Some(peer) => peer.try_send(item),
            None => Err(TrySendError::Closed(item)),
        };
        match offered {
            Ok(()) => {}
            Err(TrySendError::Full(_)) => {
                shared.counters.dropped_full.fetch_add(1, Ordering::Relaxed);
            }
            // The peer is new, or was idle for so long that its worker has ended.
            Err(TrySendError::Closed(item)) => {
                let (peer, inbox) = mpsc::channel(shared.options.peer_queue_max);
                let taken = peer.try_send(item).is_ok();
                assert!(taken, "a new queue has room");
                // If this evicts a peer, its queue closes, so its worker sends the rest and ends.
                peers.push(to, peer);
                workers.spawn(worker::run(Arc::clone(&shared), to, inbox));
            }
        }
    }
    peers.clear();
    let all_done = async { while workers.join_next().await.is_some() {} };
    let _in_time = time::timeout(DRAIN_MAX, all_done).await;
    workers.abort_all();
    shared.endpoint.close(VarInt::from_u32(0), b"done");
    let _in_time = time::timeout(DRAIN_MAX, shared.endpoint.wait_idle()).await;
}

fn quinn_config(identity: &TpuIdentity) -> Result<ClientConfig, NetError> {
    let tls_error = |reason: String| NetError::Tls { what: "the TPU client", reason };
    let crypto = QuicClientConfig::try_from(identity.client_config(tls::ALPN_TPU)?)
        .map_err(|error| tls_error(error.to_string()))?;
    let mut cubic = CubicConfig::default();
    cubic.initial_window(INITIAL_WINDOW_BYTES);
    let mut transport = TransportConfig::default();
    transport
        .max_idle_timeout(Some(IdleTimeout::try_from(IDLE_TIMEOUT).map_err(|error| tls_error(error.to_string()))?))
        .keep_alive_interval(Some(KEEP_ALIVE))
        .datagram_receive_buffer_size(None)
        // Only a complete transaction is useful, so finish one stream before the next.
        .send_fairness(false)
        .congestion_controller_factory(Arc::new(cubic));
    let mut config = ClientConfig::new(Arc::new(crypto));
    config.transport_config(Arc::new(transport));
    Ok(config)
}

/// The idle timeout of QUIC connections to TPUs. It, `KEEP_ALIVE` and `INITIAL_WINDOW_BYTES` are agave's values
/// (solana-tpu-client-next-4.4.0/src/quic_networking.rs).
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);
const KEEP_ALIVE: Duration = Duration::from_secs(1);
const INITIAL_WINDOW_BYTES: u64 = 128 * PACKET_BYTES_MAX as u64;
/// The longest time for which a stopping sender flushes its queues.
const DRAIN_MAX: Duration = Duration::from_secs(2);

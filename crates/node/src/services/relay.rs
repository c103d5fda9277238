//! Maintains the connections on which the two machines of a failover pair relay votes and shreds to each other
//! (`stages/relay.rs`). Each machine finds the other in etcd and subscribes to it.
//!
//! The relay shares the TLS listener of `pair.rs` and is chosen by ALPN. A Tandem version without the relay selects no
//! ALPN protocol, so it is never sent a relay frame.

use {
    crate::stages::relay::{RelayLink, UNSENT_BYTES_MAX},
    socket2::SockRef,
    std::{
        collections::HashMap,
        io,
        net::SocketAddr,
        sync::{
            Arc,
            atomic::{AtomicUsize, Ordering::Relaxed},
        },
        thread,
        time::{Duration, Instant},
    },
    tandem_etcd::PairTls,
    tandem_status::{PairLink, health::HealthInputs},
    tandem_types::InstanceId,
    tokio::{
        net::TcpStream,
        sync::{Notify, oneshot},
        task::JoinHandle,
        time::{sleep, timeout},
    },
    tokio_rustls::{TlsConnector, client, rustls::pki_types::ServerName, server},
};

/// A blocking callback that reads the failover partners' addresses from etcd, or returns `None` if etcd is silent.
pub type Lookup = Arc<dyn Fn() -> Option<Vec<SocketAddr>> + Send + Sync>;

pub struct Connections {
    link: RelayLink,
    tls: PairTls,
    /// The number of failover partners from which this machine currently receives relayed messages.
    subscribed: AtomicUsize,
    /// Triggers a new address lookup when a failover partner connects, because it may have restarted on a new port.
    peer_seen: Notify,
    health: Arc<HealthInputs>,
}

impl Connections {
    /// Creates the relay service, which does not dial the failover partner until [`Self::keep_subscribed`] runs.
    pub fn new(link: RelayLink, tls: PairTls, health: Arc<HealthInputs>) -> Arc<Self> {
        let connections = Self { link, tls, subscribed: AtomicUsize::new(0), peer_seen: Notify::new(), health };
        connections.publish(None);
        Arc::new(connections)
    }

    /// Tells the health check whether we are subscribed to the failover partner, and why the last attempt failed.
    fn publish(&self, error: Option<String>) {
        self.health.link.rcu(|_| {
            let is_connected = self.subscribed.load(Relaxed) > 0;
            Some(Arc::new(PairLink { is_connected, error: error.clone().filter(|_| !is_connected) }))
        });
    }

    /// Performs the relay handshake with a failover partner that selected [`ALPN`], and then relays messages to it on a
    /// new task until the connection fails. Relay connections do not count toward the snapshot download limit.
    pub async fn accept(self: Arc<Self>, mut stream: server::TlsStream<TcpStream>) -> io::Result<()> {
        stream.get_ref().0.set_nodelay(true)?;
        SockRef::from(stream.get_ref().0).set_tcp_notsent_lowat(UNSENT_BYTES_MAX)?;
        let subscriber = self.link.handshake(&mut stream).await?;
        self.peer_seen.notify_one();
        tokio::spawn(async move {
            let departure = self.tls.departure(stream.get_ref().1);
            let reason = tokio::select! {
                reason = self.link.serve(subscriber, stream) => reason,
                reason = departure => reason,
            };
            tracing::debug!("a relay subscription has ended: {reason}");
        });
        Ok(())
    }

    /// Stays subscribed to the failover partner's relay until the runtime ends. Its address is read from etcd only
    /// while there is no subscription, and when a machine has just connected.
    pub async fn keep_subscribed(self: Arc<Self>, lookup: Lookup) {
        let mut tasks: HashMap<SocketAddr, JoinHandle<()>> = HashMap::new();
        let (mut addresses, mut peer_seen) = (Vec::new(), false);
        loop {
            if peer_seen || self.subscribed.load(Relaxed) == 0 {
                // The last known addresses are tried while etcd is down.
                addresses = look_up(lookup.clone()).await.unwrap_or(addresses);
                tasks.retain(|_, task| !task.is_finished());
                for address in &addresses {
                    if tasks.len() < TASKS_MAX {
                        tasks.entry(*address).or_insert_with(|| tokio::spawn(self.clone().subscribe(*address)));
                    }
                }
            }
            peer_seen = timeout(LOOK_UP_EVERY, self.peer_seen.notified()).await.is_ok();
            // Two machines that refuse each other must not wake each other without a pause.
            sleep(RECONNECT_AFTER).await;
        }
    }

    /// Subscribes to `address` and reconnects after each loss. Ends when connecting fails or a connection is brief.
    async fn subscribe(self: Arc<Self>, address: SocketAddr) {
        loop {
            let connected = timeout(CONNECT_WITHIN, self.connect(address)).await;
            let (peer, stream) = match connected.unwrap_or_else(|late| Err(late.into())) {
                Ok(connection) => connection,
                Err(error) => {
                    self.publish(Some(format!("{address}: {error}")));
                    return tracing::debug!(%address, "cannot subscribe to the pair's relay: {error}");
                }
            };
            tracing::info!(%address, "the relay from the other machine of the pair is connected");
            self.subscribed.fetch_add(1, Relaxed);
            self.publish(None);
            let (connected_at, departure) = (Instant::now(), self.tls.departure(stream.get_ref().1));
            let error = tokio::select! {
                error = self.link.subscribe(peer, stream) => error,
                error = departure => {
                    self.link.report(peer, false);
                    error
                }
            };
            self.subscribed.fetch_sub(1, Relaxed);
            self.publish(Some(format!("{address}: {error}")));
            tracing::info!(%address, "the relay from the other machine of the pair is disconnected: {error}");
            if connected_at.elapsed() < LOOK_UP_EVERY {
                return;
            }
            sleep(RECONNECT_AFTER).await;
        }
    }

    async fn connect(&self, address: SocketAddr) -> io::Result<(InstanceId, client::TlsStream<TcpStream>)> {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        // The files are read for each connection, so that renewed certificates are used.
        let mut config = Arc::unwrap_or_clone(self.tls.client().map_err(|error| io::Error::other(error.to_string()))?);
        config.alpn_protocols = vec![ALPN.to_vec()];
        let mut stream = TlsConnector::from(Arc::new(config)).connect(ServerName::from(address.ip()), stream).await?;
        if stream.get_ref().1.alpn_protocol() != Some(ALPN) {
            return Err(io::Error::other("the other machine only serves files"));
        }
        Ok((self.link.handshake(&mut stream).await?.instance, stream))
    }
}

/// Runs `lookup` on a thread of its own, because the runtime would wait for a blocking task when the node exits.
async fn look_up(lookup: Lookup) -> Option<Vec<SocketAddr>> {
    let (reply, answer) = oneshot::channel();
    thread::Builder::new().name("pair-lookup".into()).spawn(move || _ = reply.send(lookup())).ok()?;
    answer.await.ok()?
}

pub const ALPN: &[u8] = b"tandem-relay/1";
/// The most outgoing relay connections to failover partners, open or being dialed. Each takes a file descriptor.
pub const TASKS_MAX: usize = 3;
const LOOK_UP_EVERY: Duration = Duration::from_secs(3);
const CONNECT_WITHIN: Duration = Duration::from_secs(2);
const RECONNECT_AFTER: Duration = Duration::from_millis(200);

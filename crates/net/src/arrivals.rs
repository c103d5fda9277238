//! Counts the ip echo probes that arrive on sockets which the UDP receivers and the QUIC servers are reading.
//!
//! A probe is a datagram of one zero byte, which is no valid packet of any protocol on these ports. The socket's own
//! reader counts it, so the port check never reads from a socket and cannot take a packet away.

use {
    quinn::{
        AsyncUdpSocket, Endpoint, EndpointConfig, Runtime, ServerConfig, TokioRuntime, UdpPoller,
        udp::{RecvMeta, Transmit},
    },
    std::{
        collections::BTreeMap,
        io::{self, IoSliceMut},
        net::{SocketAddr, UdpSocket},
        pin::Pin,
        sync::{
            Arc, Mutex, PoisonError, Weak,
            atomic::{AtomicU64, Ordering::Relaxed},
        },
        task::{Context, Poll, ready},
    },
};

/// The payload that an ip echo server sends to each UDP port named in a request.
pub(crate) const PROBE: [u8; 1] = [0];

/// Maps the local address of each socket that is being read to its counters.
static BY_ADDRESS: Mutex<BTreeMap<SocketAddr, Weak<Arrivals>>> = Mutex::new(BTreeMap::new());

/// The numbers of ip echo probes and of all datagrams that one socket has received, for the reachability check.
#[derive(Debug, Default)]
pub struct Arrivals {
    pub(crate) probes: AtomicU64,
    /// The number of all datagrams received, including ip echo probes. It stays 0 on the socket of a QUIC server.
    pub(crate) datagrams: AtomicU64,
}

impl Arrivals {
    /// Returns the arrival counters of the socket bound to `local`, or `None` if nothing is reading that socket.
    pub fn find(local: SocketAddr) -> Option<Arc<Self>> {
        BY_ADDRESS.lock().unwrap_or_else(PoisonError::into_inner).get(&local)?.upgrade()
    }

    pub(crate) fn register(local: SocketAddr) -> Arc<Self> {
        let arrivals = Arc::<Self>::default();
        let mut by_address = BY_ADDRESS.lock().unwrap_or_else(PoisonError::into_inner);
        by_address.retain(|_, other| other.strong_count() > 0);
        by_address.insert(local, Arc::downgrade(&arrivals));
        arrivals
    }
}

/// Creates a QUIC server endpoint that counts the probes on its socket. The caller must be inside a tokio runtime.
pub(crate) fn server_endpoint(config: ServerConfig, socket: UdpSocket) -> io::Result<Endpoint> {
    let arrivals = Arrivals::register(socket.local_addr()?);
    let socket = Arc::new(CountingSocket { inner: TokioRuntime.wrap_udp_socket(socket)?, arrivals });
    Endpoint::new_with_abstract_socket(EndpointConfig::default(), Some(config), socket, Arc::new(TokioRuntime))
}

/// A socket wrapper that counts ip echo probes. It passes every datagram to quinn, which drops probes as too short.
#[derive(Debug)]
struct CountingSocket {
    inner: Arc<dyn AsyncUdpSocket>,
    arrivals: Arc<Arrivals>,
}

impl AsyncUdpSocket for CountingSocket {
    fn poll_recv(
        &self,
        context: &mut Context,
        buffers: &mut [IoSliceMut<'_>],
        meta: &mut [RecvMeta],
    ) -> Poll<io::Result<usize>> {
        let count = ready!(self.inner.poll_recv(context, buffers, meta))?;
        for (meta, buffer) in meta.iter().zip(buffers.iter()).take(count) {
            if meta.len == PROBE.len() && buffer.starts_with(&PROBE) {
                self.arrivals.probes.fetch_add(1, Relaxed);
            }
        }
        Poll::Ready(Ok(count))
    }

    fn create_io_poller(self: Arc<Self>) -> Pin<Box<dyn UdpPoller>> {
        self.inner.clone().create_io_poller()
    }

    fn try_send(&self, transmit: &Transmit) -> io::Result<()> {
        self.inner.try_send(transmit)
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.inner.local_addr()
    }

    fn max_transmit_segments(&self) -> usize {
        self.inner.max_transmit_segments()
    }

    fn max_receive_segments(&self) -> usize {
        self.inner.max_receive_segments()
    }

    fn may_fragment(&self) -> bool {
        self.inner.may_fragment()
    }
}

//! The types of received packets, and `Link`, the bounded non-blocking queue that carries them to the node's stages.

use {
    crossbeam_channel::{Sender, TrySendError},
    std::{net::SocketAddr, sync::Arc, time::Instant},
    tandem_types::Pubkey,
};

/// A received UDP datagram.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Packet {
    pub from: SocketAddr,
    pub bytes: Vec<u8>,
}

/// An unparsed transaction that was received over QUIC.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TpuPacket {
    /// The sender's identity as proven by the TLS handshake, or `None` if its certificate has no Ed25519 key.
    pub peer: Option<Pubkey>,
    pub from: SocketAddr,
    pub bytes: bytes::Bytes,
    /// Whether the QUIC server admitted the sender as a staked peer.
    pub is_staked: bool,
}

/// A QUIC datagram that was received from an Alpenglow voter.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PeerDatagram {
    /// The sender's identity, as proven by the TLS handshake.
    pub peer: Pubkey,
    pub bytes: bytes::Bytes,
    pub received_at: Instant,
}

impl PeerDatagram {
    /// Returns a datagram that has arrived just now.
    pub fn new(peer: Pubkey, bytes: bytes::Bytes) -> Self {
        Self { peer, bytes, received_at: Instant::now() }
    }
}

/// The sending end of a bounded queue. The consumer provides the implementation.
pub trait Link<T>: Send + Sync {
    /// Tries to enqueue `item`, without blocking and without waking the consumer.
    fn offer(&self, item: T) -> OfferOutcome;

    /// Wakes the consumer after one or more items were enqueued.
    fn wake(&self);

    /// Returns how full the queue is, so that a QUIC server can pause reading instead of dropping transactions.
    fn fill_percent(&self) -> usize {
        0
    }
}

pub struct Outlet<T>(Arc<dyn Link<T>>);

impl<T> Clone for Outlet<T> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

/// The result of trying to add an item to a bounded queue (`Link`).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum OfferOutcome {
    Taken,
    /// The reader is too slow; the item is dropped.
    Full,
    Closed,
}

impl<T> Outlet<T> {
    /// Wraps `link` in a cloneable handle.
    pub fn over(link: impl Link<T> + 'static) -> Self {
        Self(Arc::new(link))
    }

    /// Tries to enqueue `item` without waking the consumer. Call `wake` once after a batch.
    pub fn offer(&self, item: T) -> OfferOutcome {
        self.0.offer(item)
    }

    /// Wakes the link's consumer.
    pub fn wake(&self) {
        self.0.wake();
    }

    pub(crate) fn fill_percent(&self) -> usize {
        self.0.fill_percent()
    }
}

impl<T: Send + 'static> From<Sender<T>> for Outlet<T> {
    fn from(sender: Sender<T>) -> Self {
        Self::over(sender)
    }
}

/// A channel wakes its blocked receiver by itself, so `wake` does nothing.
impl<T: Send> Link<T> for Sender<T> {
    fn offer(&self, item: T) -> OfferOutcome {
        match self.try_send(item) {
            Ok(()) => OfferOutcome::Taken,
            Err(TrySendError::Full(_)) => OfferOutcome::Full,
            Err(TrySendError::Disconnected(_)) => OfferOutcome::Closed,
        }
    }

    fn wake(&self) {}

    fn fill_percent(&self) -> usize {
        self.capacity().map_or(0, |capacity| 100 * self.len() / capacity.max(1))
    }
}

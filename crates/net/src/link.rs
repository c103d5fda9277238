//! What leaves this crate: packets, into a bounded link that is never waited for.

use {
    crossbeam_channel::{Sender, TrySendError},
    std::{net::SocketAddr, sync::Arc, time::Instant},
    tandem_types::Pubkey,
};

/// One datagram as it came.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Packet {
    pub from: SocketAddr,
    pub bytes: Vec<u8>,
}

/// One transaction as it came over QUIC.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TpuPacket {
    /// The key of the peer's certificate, proven by the handshake. None: its certificate holds no Ed25519 key.
    pub peer: Option<Pubkey>,
    pub from: SocketAddr,
    pub bytes: bytes::Bytes,
    /// The server admitted the sender for its stake.
    pub is_staked: bool,
}

/// One datagram as it came over QUIC.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PeerDatagram {
    /// The key of the peer's certificate, proven by the handshake.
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

/// The writing end of a link. Whoever has the other end says how it is written to.
pub trait Link<T>: Send + Sync {
    /// Without waking who reads.
    fn offer(&self, item: T) -> Offered;

    /// Called after something was put into it.
    fn wake(&self);

    /// Returns how full the link is. A QUIC server stops reading before it would have to drop a transaction.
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

/// What became of an item offered to a link.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Offered {
    Taken,
    /// The reader is too slow; the item is dropped.
    Full,
    /// Nobody reads any more.
    Closed,
}

impl<T> Outlet<T> {
    pub fn over(link: impl Link<T> + 'static) -> Self {
        Self(Arc::new(link))
    }

    /// Puts without waking; callers that put a batch call `wake` once behind it.
    pub fn offer(&self, item: T) -> Offered {
        self.0.offer(item)
    }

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

/// Who reads it waits for it, and needs no waking.
impl<T: Send> Link<T> for Sender<T> {
    fn offer(&self, item: T) -> Offered {
        match self.try_send(item) {
            Ok(()) => Offered::Taken,
            Err(TrySendError::Full(_)) => Offered::Full,
            Err(TrySendError::Disconnected(_)) => Offered::Closed,
        }
    }

    fn wake(&self) {}

    fn fill_percent(&self) -> usize {
        self.capacity().map_or(0, |capacity| 100 * self.len() / capacity.max(1))
    }
}

//! The node's sockets: batched UDP, the QUIC servers and clients for the TPU and for Alpenglow votes, and ip echo. This
//! crate enforces connection limits and never interprets a packet. All input goes into bounded links: a full link drops
//! datagrams, and makes senders of transactions wait. Read `link.rs` first, then `udp.rs` and `quic_server.rs`.
//!
//! It must match solana-{streamer,tls-utils,tpu-client-next,net-utils} and agave-votor-transport 4.4.0.
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod arrivals;
mod bucket;
pub mod buffers;
pub mod connection_limit;
mod datagram;
pub mod datagram_client;
pub mod datagram_server;
pub mod ip_echo;
mod link;
mod mmsg;
pub mod port_check;
pub mod quic_client;
pub mod quic_server;
pub mod tls;
pub mod udp;

pub use {
    arrivals::Arrivals,
    datagram_client::{DatagramSender, DatagramSenderCounters},
    datagram_server::{DatagramCounters, DatagramPeers, DatagramServer},
    link::{Link, OfferOutcome, Outlet, Packet, PeerDatagram, TpuPacket},
    quic_client::{SenderCounters, SenderOptions, TpuSender},
    quic_server::{QuicServer, QuicServerCounters, QuicServerOptions, Stake, StakeLookup},
    tls::{SignHandshake, TpuIdentity},
    udp::{BindError, UdpCounters, UdpOptions, UdpPort, bind_in_range, spawn_receiver},
};

/// A failure to set up a socket, a network thread or TLS.
#[derive(Debug, thiserror::Error)]
pub enum NetError {
    #[error(transparent)]
    Bind(#[from] BindError),
    #[error("starting {what}: the system refused: {source}")]
    Start { what: String, source: std::io::Error },
    #[error("TLS configuration of {what}: {reason}")]
    Tls { what: &'static str, reason: String },
}

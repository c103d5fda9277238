//! The sockets of a node: UDP ports with batches, the QUIC fronts of the TPU and of Alpenglow's votes, the clients that send to leaders and to voters, ip echo.
//! Owns: sockets, TLS identity on the wire, connection limits, packet buffers.   Never knows: what a packet means.
//! In: bytes for an address.  Out: `Packet`, `TpuPacket`, `PeerDatagram` into bounded links; a full link drops datagrams, and makes senders of transactions wait.
//! Read first: `link.rs`, `udp.rs`, then `quic_server.rs`, `quic_client.rs`; `datagram_server.rs` and `datagram_client.rs`.
//! Must match: solana-streamer, solana-tls-utils, solana-tpu-client-next, solana-net-utils and agave-votor-transport 4.4.0.
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod arrivals;
mod bucket;
pub mod buffers;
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
    link::{Link, Offered, Outlet, Packet, PeerDatagram, TpuPacket},
    quic_client::{SenderCounters, SenderOptions, TpuSender},
    quic_server::{QuicServer, QuicServerCounters, QuicServerOptions, Stake, StakeLookup},
    tls::{SignHandshake, TpuIdentity},
    udp::{BindError, UdpCounters, UdpOptions, UdpPort, bind_in_range, spawn_receiver},
};

/// A socket or thread of the network could not be made. The text names what, why, and what to do.
#[derive(Debug, thiserror::Error)]
pub enum NetError {
    #[error(transparent)]
    Bind(#[from] BindError),
    #[error("starting {what}: the system refused: {source}")]
    Start { what: String, source: std::io::Error },
    #[error("TLS configuration of {what}: {reason}")]
    Tls { what: &'static str, reason: String },
}

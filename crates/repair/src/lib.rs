//! The repair protocol as state machines that request missing shreds and serve peers' requests. They have no sockets,
//! storage or keys. A shred is passed on only if it matches one of our requests and its nonce. Read `events.rs` first,
//! then `client.rs` and `server.rs`. `block_fetcher.rs` repairs by block id.
//!
//! It must match agave 4.4.0's solana-core/src/repair/{serve_repair,repair_service,outstanding_requests}.rs.
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod answer;
mod answer_time;
mod asked;
mod by_id;
#[cfg(test)]
mod catching_up;
mod client;
mod congestion;
mod outstanding;
mod peers;
mod pings;
mod ports;
mod server;
#[cfg(test)]
mod testing;
mod tokens;
mod trees;
mod window;

pub use {
    by_id::BlockFetcher,
    client::RepairClient,
    ports::{ClientEvent, Effect, Packet, Reason, RepairPeer, Request, ServerEvent, ShredSource, Signer, SlotGap},
    server::RepairServer,
};

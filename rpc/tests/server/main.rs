//! The server as clients see it: over real sockets, on a chain that a test makes block by block.
#![allow(clippy::unwrap_used)]

mod epochs;
mod fast_path;
mod files;
mod http;
mod large_responses;
mod messages;
mod node;
mod notifications;
mod prices;
mod program_data;
mod rewards;
mod scans;
mod websocket;

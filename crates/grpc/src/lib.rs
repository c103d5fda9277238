//! Serves Yellowstone's gRPC protocol from the stream of updates that the node keeps in memory.
//! Owns: the log, filters, protobuf, limits on subscribers.   Never knows: stages, the order of updates.
//! In: the sequencer's updates, requests.  Out: streams.  Invariant: a stream with a gap ends with a status.
//! Read first: `log.rs`, then `cursor.rs`, `filter.rs` and `subscriber.rs`.
//! Must match: `geyser.proto` of yellowstone-grpc-proto 14.0.1.

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod cursor;
mod encode;
mod filter;
mod limits;
mod log;
mod plugin_config;
mod server;
mod settings;
mod subscriber;
#[cfg(test)]
mod tests;
mod transaction;
mod unary;

pub use {
    filter::Filters,
    limits::FilterLimits,
    log::{Log, LogStats},
    plugin_config::PluginConfig,
    server::{Availability, Context, Server},
    settings::{Compression, Settings, Token},
};

type Update = tandem_stream::Update<tandem_chain::TransactionRecord, tandem_chain::BlockRecord>;

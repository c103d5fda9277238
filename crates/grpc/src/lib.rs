//! Serves Yellowstone's gRPC protocol (`geyser.proto` of yellowstone-grpc-proto 14.0.1) from an in-memory log of
//! updates. A subscription that would have a gap ends with an error status instead.
//!
//! Read `log.rs` first, then `cursor.rs`, `filter.rs` and `subscriber.rs`.

#![forbid(unsafe_code)]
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

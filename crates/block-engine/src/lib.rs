//! The client of Jito's block engine, which streams bundles and transactions to a leader over gRPC.
//! Owns: the messages, the choice of a region, the login, tokens, both streams.
//! Never knows: keys, banks, who may log in.
//! In: `Client::log_in` with an `Authority`.  Out: the `Event`s of a `Session`.
//! Read first: `client.rs`, then `session.rs`.
//! Must match: `auth.proto` and `block_engine.proto` of jito-labs/mev-protos.
//!
//! Invariants: no call of the owner of a `Client` waits for the network; memory is bounded whatever an engine sends; a
//! token never leaves its session.

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod calls;
mod client;
pub mod messages;
mod regions;
mod session;
mod url;

pub use {
    calls::EngineError,
    client::{Client, ClientSetup, Connection, Session},
    session::{Authority, Event, Login},
    url::EngineUrl,
};

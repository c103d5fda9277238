//! The clients of Jito's block engine and of BAM, which stream bundles and transactions to a leader over gRPC.
//! Owns: the messages, the choice of a region, the logins, tokens, the streams.
//! Never knows: keys, banks, who may log in.
//! In: `Client::log_in` with an `Authority`.  Out: the `Event`s and the BAM batches of a `Session`.
//! Read first: `client.rs`, then `session.rs` or `bam.rs`.
//! Must match: `auth.proto` and `block_engine.proto` of jito-labs/mev-protos, and Jito's specification of BAM.
//!
//! Invariants: no call of the owner of a `Client` waits for the network; memory is bounded whatever an engine sends; a
//! token never leaves its session.

#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod bam;
mod calls;
mod client;
pub mod messages;
mod regions;
mod session;
mod url;

pub use {
    calls::EngineError,
    client::{Client, ClientSetup, Connection, Fetch, Protocol, Session},
    session::{Authority, Event, Login, Terms},
    url::EngineUrl,
};

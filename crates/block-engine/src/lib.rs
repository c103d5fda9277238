//! The clients of Jito's block engine and of BAM, which stream bundles and transactions to a leader over gRPC.
//!
//! `Client::log_in` takes an `Authority` and returns a `Session`, which yields `Event`s and BAM batches. No call on a
//! `Client` waits for the network, memory is bounded whatever an engine sends, and a token never leaves its session.
//!
//! Read `client.rs` first, then `session.rs` or `bam.rs`. The messages must match `auth.proto` and `block_engine.proto`
//! of jito-labs/mev-protos, and Jito's specification of BAM.

#![forbid(unsafe_code)]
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
    session::{Authority, Event, Login, SessionTerms},
    url::EngineUrl,
};

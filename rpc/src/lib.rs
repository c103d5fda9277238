//! JSON-RPC and WebSocket: what wallets, the `solana` CLI and web3.js ask of a node.
//! Owns: methods, their shapes and errors, subscriptions.   Never knows: protocol decisions.
//! In: published views (`Context`), requests.  Out: replies, notifications, transactions to send.
//! Read first: `context.rs`, then `server.rs` (`whole.rs` for nearly all requests, `pages.rs` for the others), `methods/` and `pubsub.rs`.
//! Must match: solana-rpc-4.4.0 rpc.rs and rpc_pubsub.rs, by the shapes of solana-rpc-client-types 4.4.0.

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod account_index;
mod commitment;
mod connections;
mod context;
mod encode;
mod error;
mod files;
mod limits;
mod methods;
mod pages;
mod params;
mod protocol;
mod pubsub;
mod responses;
mod scans;
mod server;
mod table;
mod whole;
mod write_timeout;

pub use {
    context::{ClusterNode, Context, Health, PubsubConfig, Submission, SubmitError},
    encode::{reward, transaction as transaction_with_meta},
    files::Files,
    limits::Limits,
    methods::{tokens::is_token_account_data, transactions::latest_blockhash},
    pages::{OPENMETRICS, serving_page},
    scans::{SCANS_RUNNING_MAX, Scans},
    server::{RpcServer, ServeError},
    tandem_accounts::{AccountIndex, IndexedBy},
};

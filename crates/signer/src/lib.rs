//! The signer: a sandboxed process that holds the secret keys, and answers typed requests for signatures. It does not
//! trust the validator, so it builds or parses all that it signs, and refuses to contradict its earlier signatures.
//!
//! Read `protocol.rs` first, then `keystore.rs`. The validator's side is `client.rs` and `key.rs`. "Recorded before
//! signed" is enforced by `crates/identity`, which is the only part of a node that asks for signatures.

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod client;
mod key;
pub mod keypair_file;
mod keystore;
mod marker;
mod memory;
mod messages;
mod protocol;
mod sandbox;
mod server;
#[cfg(test)]
mod tests;

pub use {
    client::SignerClient,
    key::{Key, Signers},
    keystore::{Caller, Keystore},
    marker::{KeyFile, ServiceKey, read_address},
    messages::{crank_message, engine_login_text, tower_vote_message},
    protocol::{Denial, Payload, Reply, Request, SignerStatus, TipRule, write_frame},
    server::{CHILD_ARGUMENTS, run_child, run_service, serve},
};

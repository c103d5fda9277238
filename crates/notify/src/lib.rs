//! Tells people of changes of the health verdict and of the owner: in the log, in a chat, by PagerDuty, a webhook or a
//! command. It also pings a heartbeat URL.
//! Owns: when a message is due, which machine sends it, each service's format and limits.
//! Never knows: what a health check means.
//! In: the node's published status.  Out: requests, and each receiver's `Delivery`, which the other machine reads.
//! Invariant: only this crate's own threads wait for a receiver, and no error text contains a token.
//! Read first: `outbox.rs`, then `services.rs`.
//! Must match: the environment variables of agave-watchtower.
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod command;
mod http;
mod message;
mod notifier;
mod outbox;
mod receiver;
mod services;
#[cfg(test)]
mod tests;

pub use {
    message::Message,
    notifier::{Node, start},
    receiver::{Receiver, SendError, Settings, VARIABLES},
};

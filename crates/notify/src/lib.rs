//! Sends notifications when the health verdict or the owner changes: to the log, a chat, PagerDuty, a webhook or a
//! command. It also pings a heartbeat URL, and accepts agave-watchtower's environment variables. The two machines share
//! each receiver's `Delivery`, so that only one of them sends a message.
//!
//! Only this crate's own threads wait for a receiver, and no error text contains a token.
//! Read `outbox.rs` first, then `services.rs`.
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

//! Prepares a start: the thread pools, the vote store and the chain. Nothing here announces or claims the identity.

pub mod announce;
pub mod chain;
pub mod features;
pub mod file_limits;
pub mod first_bank;
mod last_seen_file;
mod last_store;
pub mod restart;
pub mod roles;
pub mod runs;
pub mod runtime;
pub mod store;
mod watch;

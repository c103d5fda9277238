//! Defines the validator's command line (`args::Cli`), and reads flags from TOML files, start scripts and systemd
//! units. The flags must match those of agave-validator 2.3 to 4.5. The commands are implemented elsewhere.
//!
//! A start script is only read, and never run. Read `args.rs` first, then `flags_file.rs`.

#![forbid(unsafe_code)]
#![cfg_attr(test, allow(clippy::unwrap_used))]

#[macro_use]
extern crate tandem_env;

pub mod account_file;
pub mod args;
pub mod flags_file;

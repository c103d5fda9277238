//! The validator's command line, and the files that can stand for it.
//! Owns: every flag and command; TOML files, start scripts and units.   Never knows: what a command does.
//! In: words and files.  Out: `args::Cli`.  Invariant: a script is read and never run.
//! Read first: `args.rs`, then `flags_file.rs`.
//! Must match: the flags of agave-validator 2.3 to 4.5.

#![cfg_attr(test, allow(clippy::unwrap_used))]

#[macro_use]
extern crate tandem_env;

pub mod account_file;
pub mod args;
pub mod flags_file;

//! `validator pair`: sets up two validators and their etcd, and checks them together. `crates/pair` has the rest.

mod addresses;
mod answers;
mod asker;
mod check;
mod cluster;
mod disks;
#[cfg(test)]
mod etcd_tests;
mod init;
mod machine;
mod old_flags;
mod settings;
mod timing;
mod validate;

#[cfg(test)]
mod tests;

use {
    super::failover::rehearse,
    crate::{args::PairCommand, flags_file::flag_values},
    std::{ffi::OsString, path::Path},
    tandem_env::exit::Failure,
};

/// Runs a subcommand of `validator pair`.
pub fn pair(ledger: &Path, command: &PairCommand, words: &[OsString]) -> Result<(), Failure> {
    match command {
        PairCommand::Init(args) => init::init(args, flag_values(words).get("ledger").and_then(|values| values.first())),
        PairCommand::Job(job) => tandem_pair::run(job),
        PairCommand::Validate { dir } => validate::on_machine(dir),
        PairCommand::Check(args) => check::check(ledger, args),
        PairCommand::Rehearse(args) => rehearse(ledger, args),
    }
}

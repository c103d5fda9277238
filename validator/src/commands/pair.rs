//! `validator pair`: checks a failover pair from one of its machines. The other subcommands are in `crates/pair`.

mod addresses;
mod check;

#[cfg(test)]
mod tests;

use {
    super::failover::rehearse,
    crate::{
        args::{Cli, PairCommand},
        config,
        flags_file::flag_values,
    },
    std::{ffi::OsString, path::Path},
    tandem_env::exit::Failure,
    tandem_pair::init::{self, validate},
};

/// Runs a subcommand of `validator pair`.
pub fn pair(ledger: &Path, command: &PairCommand, words: &[OsString]) -> Result<(), Failure> {
    match command {
        PairCommand::Init(args) => {
            init::init(args, flag_values(words).get("ledger").and_then(|values| values.first()), check_start)
        }
        PairCommand::Job(job) => tandem_pair::run(job),
        PairCommand::Validate { dir } => validate::on_machine(dir, check_start),
        PairCommand::Check(args) => check::check(ledger, args),
        PairCommand::Rehearse(args) => rehearse(ledger, args),
    }
}

fn check_start(cli: &Cli) -> Result<(), Failure> {
    config::read(&cli.ledger, &cli.run).map(drop)
}

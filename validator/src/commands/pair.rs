//! `validator pair`: sets up two validators and their etcd, and checks them together.

mod addresses;
mod answers;
mod asker;
mod check;
mod cluster;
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

use {super::failover::rehearse, crate::args::PairCommand, std::path::Path, tandem_env::exit::Failure};

/// Runs a subcommand of `validator pair`.
pub fn pair(ledger: &Path, command: &PairCommand) -> Result<(), Failure> {
    match command {
        PairCommand::Init(args) => init::init(args),
        PairCommand::Validate { dir } => validate::on_machine(dir),
        PairCommand::Check(args) => check::check(ledger, args),
        PairCommand::Rehearse(args) => rehearse(ledger, args),
    }
}

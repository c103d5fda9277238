//! `validator pair`: two machines and what lies between them, set up and looked at as one thing.

mod addresses;
mod answers;
mod check;
#[cfg(test)]
mod etcd_tests;
mod init;
mod machine;

#[cfg(test)]
mod tests;

use {super::failover::rehearse, crate::args::PairCommand, std::path::Path, tandem_env::exit::Failure};

/// Sets a pair up, or looks at it.
pub fn pair(ledger: &Path, command: &PairCommand) -> Result<(), Failure> {
    match command {
        PairCommand::Init(args) => init::init(args),
        PairCommand::Check(args) => check::check(ledger, args),
        PairCommand::Rehearse(args) => rehearse(ledger, args),
    }
}

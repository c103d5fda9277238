//! The entry point of the `tandem-lab` binary, which `validator dev` starts.

#[macro_use]
extern crate tandem_env;

use {
    clap::Parser,
    std::process::ExitCode,
    tandem_env::exit::Status,
    tandem_lab::args::{Cli, Command},
};

fn main() -> ExitCode {
    let ended = match &Cli::parse().command {
        Command::Dev(args) => tandem_lab::run(args),
        Command::FaultTests(args) => tandem_lab::faults::run(args),
        Command::Distance(args) => tandem_lab::distance::run(args),
        Command::Count(args) => tandem_lab::harness::finalized::print_counts(args),
    };
    match ended {
        Ok(()) => Status::Done.into(),
        Err(failure) => {
            eprintln!("error: {failure}");
            failure.status.into()
        }
    }
}

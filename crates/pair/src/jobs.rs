//! The `validator pair` commands that run on the operator's workstation. A command that changes machines first edits
//! the pair's configuration folder in memory, and `change.rs` then applies that configuration to the machines.

mod apply;
mod drill;
mod explain;
mod fallback;
mod handover;
mod replace;
mod rescue;
mod scripts;
mod send_keys;
mod status;

use {crate::output::Output, tandem_config::args::PairJob, tandem_env::exit::Failure};

/// Runs a subcommand of `validator pair`.
pub fn run(job: &PairJob) -> Result<(), Failure> {
    let folder = match job {
        PairJob::Status(folder) | PairJob::Explain { folder, .. } => folder,
        PairJob::Handover { change, .. }
        | PairJob::Apply { change, .. }
        | PairJob::Upgrade { change, .. }
        | PairJob::Rollback(change)
        | PairJob::AddVoter { change, .. }
        | PairJob::Replace { change, .. }
        | PairJob::Rescue { change, .. }
        | PairJob::SendKeys { change, .. }
        | PairJob::Leave(change)
        | PairJob::Return { change, .. }
        | PairJob::Drill { change, .. } => &change.folder,
        PairJob::Install(args) | PairJob::Copy(args) | PairJob::CheckMachines(args) => &args.folder,
    };
    let mut output = Output::new(folder.json());
    let out = &mut output;
    let outcome = match job {
        PairJob::Status(args) => status::status(args, out),
        PairJob::Handover { to, gap_slots, change } => handover::handover(to.as_deref(), *gap_slots, change, out),
        PairJob::Apply { renew_certificates, firewall, keys, fallback, no_fallback, change } => {
            apply::apply(*renew_certificates, *firewall, *keys, (!no_fallback).then_some(fallback), change, out)
        }
        PairJob::SendKeys { to, change } => send_keys::send_keys(to.as_deref(), change, out),
        PairJob::Leave(change) => fallback::leave(change, out),
        PairJob::Return { to, agave_stays_off, change } => {
            fallback::come_back(to.as_deref(), *agave_stays_off, change, out)
        }
        PairJob::Upgrade { package, change } => apply::upgrade(package, change, out),
        PairJob::Rollback(change) => apply::rollback(change, out),
        PairJob::AddVoter { voter, change } => apply::add_voter(voter, change, out),
        PairJob::Replace { name, with, change } => replace::replace(name, with, change, out),
        PairJob::Rescue { from, others_will_be_wiped, change } => {
            rescue::rescue(from, *others_will_be_wiped, change, out)
        }
        PairJob::Drill { fallback: true, change } => fallback::drill(change, out),
        PairJob::Drill { fallback: false, change } => drill::drill(change, out),
        PairJob::Explain { term, folder } => explain::explain(*term, folder, out),
        PairJob::Install(args) => scripts::install(args, out),
        PairJob::Copy(args) => scripts::copy(args, out),
        PairJob::CheckMachines(args) => scripts::check(args, out),
    };
    output.finish(outcome)
}

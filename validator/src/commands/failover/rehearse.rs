//! `validator failover rehearse`: times handovers with a throwaway identity, without affecting the staked one.

use {
    super::{Source, print_json, source},
    crate::args::RehearseArgs,
    serde_json::json,
    std::path::Path,
    tandem_admin::store_inspector::report::RehearsalReport,
    tandem_env::exit::{Failure, Status},
};

/// Rehearses handovers under a throwaway identity, and prints how long each phase took.
pub fn rehearse(ledger: &Path, args: &RehearseArgs) -> Result<(), Failure> {
    let target = source(ledger, &args.target)?;
    if !args.format.json() {
        println!("rehearsing {} rounds with a dummy identity; the real vote history is not touched", args.rounds);
    }
    let report: RehearsalReport = match target {
        Source::Node(mut client) => client.call("tandemFailoverRehearse", json!([args.rounds]))?,
        Source::Store(inspector) => inspector.rehearse(args.rounds)?,
    };
    if args.format.json() {
        print_json(&report)?;
    } else {
        println!("{:<20} {:>9} {:>9} {:>9}", "phase", "p50 ms", "p99 ms", "max ms");
        for (phase, ms) in &report.phases_ms {
            println!("{phase:<20} {:>9.1} {:>9.1} {:>9.1}", ms.p50, ms.p99, ms.max);
        }
        println!(
            "the former owner was refused {}",
            if report.fenced_every_time { "every time" } else { "NOT every time" }
        );
        for peer in &report.peers {
            let ready = if peer.caught_up { "caught up" } else { "not caught up" };
            println!("peer {} is there: {}, {ready}", peer.host, peer.role);
        }
        if report.peers.is_empty() {
            println!("no other machine has the store open now");
        }
    }
    if report.fenced_every_time {
        return Ok(());
    }
    Err(Failure::new(
        Status::Failed,
        "the vote store accepted a write from a former owner, so it cannot prevent double votes",
    )
    .remedy("do not run a pair on it; check that the endpoints are etcd itself, and not a proxy"))
}

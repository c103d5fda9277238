//! The health check of whether the standby could take over if the voting machine failed now. That needs a ready
//! standby, and an etcd cluster that keeps its quorum without the member on the voting machine.

use {
    super::evidence::{Candidate, Evidence, Obstacle, Standby},
    crate::check::{Check, Level, bad, fine, unknown, warn},
    std::{cmp::Ordering, time::Duration},
};

pub(super) fn check(evidence: &Evidence) -> Check {
    let mut machine = check_machine(&evidence.standby);
    if let (Standby::Running(ready), Level::Fine, Some(_)) = (&evidence.standby, machine.level, evidence.with_agave()) {
        machine.text = format!("{} could take the identity back with `validator pair return`", ready.host);
    }
    let etcd = evidence.etcd.check_members();
    let parts = match evidence.standby {
        Standby::NoPair => vec![machine],
        // The members say more than the silence does.
        Standby::StoreSilent(_) if etcd.level == Level::Bad => vec![etcd],
        _ => vec![machine, etcd],
    };
    let hold = evidence.hold.as_ref().map(|hold| bad(&hold.what, &hold.remedy));
    parts.into_iter().chain(hold).reduce(combine).expect("invariant: there is always one part")
}

/// Returns the worse of two health checks. If both are faults of the same level, the result names both.
fn combine(first: Check, second: Check) -> Check {
    let rank = |check: &Check| (check.level, !check.is_unknown);
    match rank(&first).cmp(&rank(&second)) {
        Ordering::Less => second,
        Ordering::Equal if first.level != Level::Fine && !first.is_unknown => {
            let remedy = first.remedy.iter().chain(&second.remedy).cloned().collect::<Vec<_>>().join("; ");
            Check { text: format!("{}; {}", first.text, second.text), remedy: Some(remedy), ..first }
        }
        Ordering::Equal | Ordering::Greater => first,
    }
}

fn check_machine(standby: &Standby) -> Check {
    match standby {
        Standby::NoPair => warn(
            "the vote store is a local file, so there is no pair",
            "for failover, set up two machines with `validator pair init`",
        ),
        Standby::Unknown => {
            unknown("this validator has not read the pair's state from etcd yet", "wait for it to start")
        }
        Standby::StoreSilent(elapsed) => bad(
            format!("etcd has not answered this machine for {} s, and a takeover needs it", elapsed.as_secs()),
            "run `validator doctor`, which checks each etcd member",
        ),
        Standby::NeverSeen { since, is_expected } => {
            let check = warn(
                format!("no standby has been seen since this validator started at {since}"),
                "start the validator on the other machine, with the same etcd and vote account",
            );
            let check = Check { is_unknown: since.elapsed < RESTART_MAX, ..check };
            escalate(check, *is_expected && since.elapsed >= START_MAX)
        }
        Standby::Gone { host, since, has_handed_over } => {
            let why = if *has_handed_over { "has exited after giving up the identity" } else { "is down" };
            escalate(
                warn(
                    format!("no standby since {since}: {host} {why}"),
                    format!("start the validator on {host}; if it runs, check its disks and its connection to etcd"),
                ),
                !has_handed_over || since.elapsed >= RESTART_MAX,
            )
        }
        Standby::Running(candidate) => check_candidate(candidate),
    }
}

fn check_candidate(candidate: &Candidate) -> Check {
    let host = &candidate.host;
    if let Some(problem) = &candidate.unfit {
        return bad(
            format!("{host} is unfit to take over: {}", problem.what),
            format!("on {host}: {}", problem.remedy),
        );
    }
    let check = match &candidate.obstacle {
        None if candidate.is_automatic => return fine(format!("{host} could take over now, and does so by itself")),
        None => return fine(format!("{host} could take over now; automatic failover is off")),
        Some(Obstacle::ChangingRole(role)) => {
            warn(format!("{host} is not standing by yet ({role})"), format!("if this lasts, read the log of {host}"))
        }
        Some(Obstacle::NotCaughtUp { tip }) => warn(
            format!("{host} has not caught up (it is at slot {tip})"),
            format!("if it does not catch up, check the network, CPU and disks of {host}"),
        ),
        Some(Obstacle::Refusal(refusal)) => {
            warn(format!("{host} could not take over: {}", refusal.what), format!("on {host}: {}", refusal.remedy))
        }
    };
    let grace_period = match candidate.obstacle {
        Some(Obstacle::ChangingRole(_)) => RESTART_MAX,
        Some(Obstacle::NotCaughtUp { .. }) if !candidate.was_ready => START_MAX,
        Some(Obstacle::NotCaughtUp { .. } | Obstacle::Refusal(_)) | None => HICCUP_MAX,
    };
    escalate(check, candidate.not_ready_for >= grace_period)
}

fn escalate(check: Check, is_bad: bool) -> Check {
    if is_bad { Check { level: Level::Bad, ..check } } else { check }
}

/// How long a ready standby may lag the cluster, as after a large block, before its health warning turns red.
const HICCUP_MAX: Duration = Duration::from_secs(5);
/// How long a machine that handed over the identity and exited may stay down before the health check fails.
const RESTART_MAX: Duration = Duration::from_secs(120);
/// The grace period for a validator's startup, including the snapshot download and catching up.
pub const START_MAX: Duration = Duration::from_secs(1_800);

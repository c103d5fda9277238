//! The health check of whether the validator identity is voting.

use {
    super::{
        evidence::{Chain, Evidence, Owner, Standby},
        fallback::{WHILE_WITH_AGAVE, check_by_service},
    },
    crate::{
        check::{Check, Level, bad, fine, unknown, warn},
        problem::ProblemKind,
    },
    std::time::Duration,
    tandem_monitor::vote_log::Votes,
};

pub(super) fn check(evidence: &Evidence) -> Check {
    if let Some(reason) = &evidence.duplicate {
        return bad(
            format!("a duplicate instance uses this identity's keys: {reason}"),
            "stop the other process, because the two can cast conflicting votes",
        );
    }
    // If the other machine is the owner, the standby check names this problem.
    let is_owner_elsewhere = matches!(evidence.owner, Owner::Active { is_here: false, .. });
    if let Some(problem) = evidence.stranded.as_ref().filter(|_| !is_owner_elsewhere) {
        return bad(format!("NOT VOTING here: {}", problem.what), &problem.remedy);
    }
    let check = check_by_service(evidence).or_else(|| check_owner(evidence));
    let check = check.or_else(|| check_chain(evidence)).unwrap_or_else(|| check_votes(evidence));
    // Without a quorum no machine can take over, so that advice would be wrong. The missing votes, the store's silence
    // and the survey of its members are noticed in any order.
    let advises_claim = check.remedy.as_ref().is_some_and(|remedy| remedy.contains("set-identity"));
    let is_store_silent = matches!(evidence.standby, Standby::StoreSilent(_) | Standby::Unknown);
    match evidence.etcd.check_quorum() {
        Some(quorum) if advises_claim || is_store_silent && check.level == Level::Bad => {
            Check { text: format!("NOT VOTING: {}", quorum.text), ..quorum }
        }
        None if advises_claim && is_store_silent => bad(
            "NOT VOTING: etcd does not answer, so this machine can neither read the owner nor take over",
            "bring back a majority of etcd's members; `validator failover status` shows which are down",
        ),
        Some(_) | None => check,
    }
}

/// Returns the voting check's result if no machine is in a position to vote, and otherwise `None`.
fn check_owner(evidence: &Evidence) -> Option<Check> {
    match &evidence.owner {
        Owner::Active { .. } => None,
        Owner::Down { host } => Some(bad(format!("NOT VOTING: {host} is down (it is silent in etcd)"), TAKE_OVER)),
        Owner::Preparing { host, role, elapsed } => {
            let text = format!("{host} has claimed the identity and is not voting yet ({role})");
            let remedy = format!("the log of {host} says what it waits for");
            Some(if *elapsed < PREPARING_MAX { warn(text, remedy) } else { bad(format!("NOT VOTING: {text}"), remedy) })
        }
        Owner::Unknown if evidence.votes.recent.is_some() && evidence.chain == Chain::Current => None,
        Owner::Unknown | Owner::Vacant => {
            if let Some(reason) = &evidence.quarantine {
                let text = format!("NOT VOTING: the vote store was rolled back or replaced: {reason}");
                Some(bad(text, "run `validator failover recover`"))
            } else if evidence.chain == Chain::AwaitsSupermajority {
                None
            } else if evidence.is_starting {
                Some(unknown("this validator is starting and has seen no vote yet", "wait until it has caught up"))
            } else {
                let is_vacant = matches!(evidence.owner, Owner::Vacant);
                is_vacant.then(|| bad("NOT VOTING: no machine owns the identity", TAKE_OVER))
            }
        }
    }
}

/// Returns the result of the voting health check if the chain is stalled or this machine lags it, else `None`.
fn check_chain(evidence: &Evidence) -> Option<Check> {
    let is_owner = matches!(evidence.owner, Owner::Active { is_here: true, .. });
    let host = evidence.owner.name();
    Some(match evidence.chain {
        Chain::Current => return None,
        Chain::AwaitsSupermajority => {
            warn("the cluster is restarting and waits for 80 % of its stake", "wait for the other validators")
        }
        Chain::Stalled(elapsed) => bad(
            format!("NOT VOTING: no block has been confirmed for {} s", elapsed.as_secs()),
            "if other nodes see new blocks, check this machine's network and hand over; if not, the cluster has halted",
        ),
        Chain::Behind(Some(slots)) if is_owner => {
            bad(format!("NOT VOTING: {host} is {slots} slots behind the cluster"), TAKE_OVER)
        }
        Chain::Behind(_) => unknown(
            format!("this machine has not caught up, so it cannot tell whether {host} is voting"),
            "wait, or ask the other machine",
        ),
    })
}

fn check_votes(evidence: &Evidence) -> Check {
    let (host, Votes { recent, judged, missing, are_lost }) = (evidence.owner.name(), evidence.votes);
    let exclusion = evidence.admission.as_ref().and_then(|admission| {
        let text = format!("from epoch {} on: {}", admission.uncounted_from?, admission.reason.as_ref()?);
        Some((admission.counts, text, admission.remedy.clone()?))
    });
    if let Some((false, text, remedy)) = exclusion {
        return bad(format!("NOT VOTING: votes do not count {text}"), remedy);
    }
    if !evidence.has_stake && recent.is_none() {
        return warn("the vote account has no stake in this epoch", "delegate stake, and wait until it is active");
    }
    let diagnose = format!("run `validator doctor` on {host} to check its firewall, its clock and etcd");
    let (diagnose, repair) = match evidence.with_agave() {
        Some(_) => (WHILE_WITH_AGAVE.to_owned(), WHILE_WITH_AGAVE.to_owned()),
        None => (diagnose.clone(), format!("{TAKE_OVER}, then {diagnose}")),
    };
    if are_lost {
        return match evidence.owner {
            Owner::Unknown => bad(
                "NOT VOTING: this machine is not the owner, and the latest blocks have no vote of another one",
                "run `validator set-identity validator-keypair.json` on the machine that should vote",
            ),
            _ => bad(
                format!("NOT VOTING: {host}'s votes do not land ({missing} of the last {judged} blocks have none)"),
                repair,
            ),
        };
    }
    if let Some(problem) = evidence.owner.problem(&[ProblemKind::StoreSlow]) {
        return bad(format!("{host} votes too late: {}", problem.what), &problem.remedy);
    }
    let Some(slot) = recent else {
        return unknown(format!("no recent vote of {host} is on chain yet"), "wait a few seconds for its first votes");
    };
    let voting = format!("{host} votes, last for slot {slot}");
    let (named, others) = evidence.omitting_leaders.split_at(evidence.omitting_leaders.len().min(LEADERS_NAMED));
    let more = if others.is_empty() { String::new() } else { format!(" and {} more", others.len()) };
    let (voting, diagnose) = match named.join(", ") {
        leaders if leaders.is_empty() => (voting, diagnose),
        leaders => (
            format!("{voting} (leaders that leave its votes out: {leaders}{more})"),
            "check the route from both machines to those leaders, or ask their operators".into(),
        ),
    };
    if evidence.votes.needs_warning() {
        return warn(format!("{voting}, but {missing} of the last {judged} blocks lack its vote"), diagnose);
    }
    match exclusion {
        Some((_, text, remedy)) => warn(format!("{voting}, but its votes will not count {text}"), remedy),
        None => fine(voting),
    }
}

/// How long a machine may take from claiming the identity to voting before the health check fails. It is long because a
/// machine that has only the on-chain tower must first wait 512 slots.
const PREPARING_MAX: Duration = Duration::from_secs(600);
const LEADERS_NAMED: usize = 3;
const TAKE_OVER: &str = "run `validator set-identity validator-keypair.json` on the standby";

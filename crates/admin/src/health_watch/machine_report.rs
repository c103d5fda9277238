//! The health checks that a machine runs on itself. It publishes the results in etcd for its failover peer to report.

use {
    super::machines::Machine,
    crate::health_watch::Observation,
    serde::{Deserialize, Serialize},
    std::time::Duration,
    tandem_env::machine::format_size,
    tandem_status::{
        NodeStatus, PairLink,
        check::{
            BLOCK_RULES, CERTIFICATES, Check, DISKS, FEATURE_SETTINGS, FEATURES, LINK, Level, NOTIFY, SIGNER,
            VOTER_KEY, bad, fine, unknown, warn,
        },
        disks::DiskUsage,
        health::{Delivery, check_certificates},
        problem::{Problem, ProblemKind},
    },
    tandem_types::Epoch,
};

/// The health check results and notification status that a machine publishes in etcd for its failover peers.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct MachineReport {
    /// The machine's own health checks that did not pass.
    pub checks: Vec<Check>,
    pub deliveries: Vec<Delivery>,
    pub feature_settings: Option<Vec<String>>,
}

/// Whether this machine has the authorized voter keys for the current epoch and the scheduled later ones.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum VoterKeys {
    /// The authorized voters are unknown, because the node has not caught up or the vote account does not exist.
    Unknown,
    Held,
    Missing {
        epoch: Epoch,
        voter: String,
    },
}

/// Runs this machine's health checks. `link_missing_for` is how long a running failover peer has been disconnected.
pub(super) fn checks(seen: &Observation<'_>, link_missing_for: Duration) -> Vec<Check> {
    let (host, node) = (seen.here.host.as_str(), seen.node);
    let all = [
        (LINK, node.pair_link.as_ref().map(|link| check_link(host, link, link_missing_for))),
        (CERTIFICATES, node.etcd.as_ref().and_then(|etcd| check_certificates(host, etcd, seen.here.at))),
        (VOTER_KEY, node.vote_account.as_ref().map(|_| check_voter_keys(host, &seen.voter_keys, node))),
        (DISKS, Some(check_disks(host, &node.disks))),
        (NOTIFY, check_deliveries(host, &seen.deliveries)),
        (FEATURES, check_features(host, &node.problems)),
        (BLOCK_RULES, check_problems(host, &node.problems, &[ProblemKind::BlockRuleWaived])),
        (SIGNER, check_problems(host, &node.problems, &[ProblemKind::KeyNotLoaded, ProblemKind::SignerRefused])),
    ];
    all.into_iter().filter_map(|(name, check)| Some(Check { name: name.to_owned(), ..check? })).collect()
}

/// Replaces each health check by a failover peer's result for the same check, if that result is worse.
pub(super) fn merge<'a>(mut checks: Vec<Check>, others: impl Iterator<Item = (&'a String, &'a Machine)>) -> Vec<Check> {
    for (host, machine) in others {
        let unreported = |name: &str| Check {
            name: name.to_owned(),
            ..unknown(format!("{host} runs a version that does not report this"), format!("upgrade {host}"))
        };
        let reported = match &machine.report {
            Some(report) => report.checks.clone(),
            None if machine.is_down => Vec::new(),
            None => [CERTIFICATES, VOTER_KEY, DISKS].map(unreported).into(),
        };
        // A machine that is down keeps its faults, because it will come back with them.
        for check in reported.into_iter().filter(|it| !machine.is_down || !it.is_unknown && it.name != LINK) {
            let rank = |check: &Check| (check.level, !check.is_unknown);
            match checks.iter_mut().find(|own| own.name == check.name) {
                Some(own) if rank(&check) > rank(own) => *own = check,
                Some(_) => {}
                None => checks.extend((!check.is_unknown).then_some(check)),
            }
        }
    }
    checks
}

/// Warns if a running failover peer has different `--feature` or `--allow-unknown-feature` values.
pub(super) fn compare_feature_settings<'a>(
    seen: &Observation<'_>,
    others: impl Iterator<Item = (&'a String, &'a Machine)>,
) -> Option<Check> {
    let ours = seen.node.feature_settings.as_ref()?;
    let (host, theirs) = others.filter(|(_, machine)| !machine.is_down).find_map(|(host, machine)| {
        Some((host, machine.report.as_ref()?.feature_settings.as_ref().filter(|theirs| *theirs != ours)?))
    })?;
    let text = format!(
        "{} follows the new feature gates [{}], and {host} [{}]",
        seen.here.host,
        ours.join(", "),
        theirs.join(", ")
    );
    let remedy = "give both the same `feature` and `allow-unknown-feature`, and run `validator reload` on each";
    Some(Check { name: FEATURE_SETTINGS.to_owned(), ..warn(text, remedy) })
}

impl MachineReport {
    /// Builds the summary of this machine's health checks that is published to its failover peer.
    pub fn new(checks: &[Check], seen: &Observation<'_>) -> Self {
        let checks = checks.iter().filter(|check| check.level != Level::Fine).cloned().collect();
        Self { checks, deliveries: seen.deliveries.clone(), feature_settings: seen.node.feature_settings.clone() }
    }
}

fn check_link(host: &str, link: &PairLink, missing_for: Duration) -> Check {
    if link.is_connected {
        return fine("the machines relay votes and shreds to each other");
    }
    if missing_for < LINK_MISSING_MAX {
        return unknown(format!("{host} is not connected to another machine"), "see the standby check");
    }
    let reason = link.error.as_ref().map_or(String::new(), |error| format!(" ({error})"));
    warn(
        format!("{host} cannot reach the pair's port of the other machine{reason}, so a handover can lose blocks"),
        "open that TCP port between the two machines, or choose another with --pair-address",
    )
}

fn check_voter_keys(host: &str, keys: &VoterKeys, node: &NodeStatus) -> Check {
    match (keys, node.standing.as_ref().and_then(|standing| standing.next_identity.as_ref())) {
        (VoterKeys::Unknown, _) => {
            unknown(format!("{host} has not read the current vote account"), "wait until it has caught up")
        }
        (VoterKeys::Missing { epoch, voter }, _) => warn(
            format!("{host} lacks the key of {voter}, the authorized voter of epoch {epoch}"),
            format!(
                "run `validator pair add-voter KEYPAIR`, or add the key to the configuration of {host} and run `validator reload` there"
            ),
        ),
        (VoterKeys::Held, Some(next)) => warn(
            format!("votes count as those of {} from epoch {} on", next.identity, next.from_epoch),
            format!("run `validator set-identity KEYPAIR` with its key when epoch {} has begun", next.from_epoch),
        ),
        (VoterKeys::Held, None) => fine("no key is missing for this epoch or a coming one"),
    }
}

fn check_disks(host: &str, disks: &[DiskUsage]) -> Check {
    let Some(fullest) = disks.iter().min_by_key(|disk| (disk.warning().is_none(), disk.free_percent())) else {
        return unknown(format!("{host} has not measured its disks yet"), "wait a few seconds");
    };
    let (name, free) = (&fullest.name, format_size(fullest.free_bytes));
    match fullest.warning() {
        Some(why) => warn(format!("{name} of {host} ({}) has {free} left: {why}", fullest.location), fullest.remedy()),
        None => fine(format!("the fullest of {host}, {name}, has {} % free", fullest.free_percent())),
    }
}

fn check_features(host: &str, problems: &[Problem]) -> Option<Check> {
    let find = |kind| Problem::find(problems, &[kind]).map(|it| (format!("{host}: {}", it.what), &it.remedy));
    let unsupported = find(ProblemKind::FeatureUnsupported).map(|(text, remedy)| bad(text, remedy));
    unsupported.or_else(|| find(ProblemKind::NewerRelease).map(|(text, remedy)| warn(text, remedy)))
}

fn check_problems(host: &str, problems: &[Problem], kinds: &[ProblemKind]) -> Option<Check> {
    let problem = Problem::find(problems, kinds)?;
    Some(bad(format!("{host}: {}", problem.what), &problem.remedy))
}

fn check_deliveries(host: &str, deliveries: &[Delivery]) -> Option<Check> {
    let failing = deliveries.iter().filter(|delivery| delivery.failed_rounds() > 0);
    let failing: Vec<String> =
        failing.map(|it| format!("{}: {}", it.service, it.error.as_deref().unwrap_or("?"))).collect();
    if !failing.is_empty() {
        let text = format!("{host} cannot send to {}", failing.join("; "));
        return Some(warn(text, format!("correct the setting, and run `validator notify test` on {host}")));
    }
    let services: Vec<&str> = deliveries.iter().map(|delivery| delivery.service.as_str()).collect();
    (!services.is_empty()).then(|| fine(format!("no message to {} has failed", services.join(", "))))
}

/// How long the failover peers may be disconnected without a warning. Finding a peer's new address takes this long.
const LINK_MISSING_MAX: Duration = Duration::from_secs(3);

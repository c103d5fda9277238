//! The health verdict: are we voting, are we making our blocks, and would the pair survive the next failure?
//!
//! [`HealthWatch`] gathers [`Evidence`] from the chain and from etcd, and [`judge`] turns it into a [`Health`]. The
//! node publishes the result in its status, which `monitor`, the dashboard, `doctor`, the metrics, the alerts and the
//! notifications only pass on. A new check therefore needs no code in any of them.

mod blocks;
mod certificates;
mod deliveries;
mod etcd;
mod evidence;
mod inputs;
mod machine_report;
mod machines;
mod names;
mod standby;
#[cfg(test)]
mod tests;
mod voting;
mod watch;

pub(crate) use names::ShortNames;
pub use {
    certificates::{CertificateExpiry, certificate_level},
    deliveries::{Delivery, OtherDeliveries, OwnerReport, SentState},
    etcd::{EtcdMember, EtcdReport, MemberState},
    evidence::{Evidence, LeaderSlot},
    inputs::HealthInputs,
    machine_report::{PairLink, VoterKeys},
    machines::AbsentMachine,
    watch::{HealthWatch, LEADER_SLOTS_KEPT, Observation, StoreView},
};

use {
    crate::pair::{Headline, Level},
    serde::{Deserialize, Serialize},
};

/// The verdict on the identity and its pair of machines.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Health {
    /// The worst level of the checks.
    pub level: Level,
    /// The individual checks. The list is empty only in the status of a version without a verdict.
    pub checks: Vec<Check>,
}

/// The result of one health check.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Check {
    /// One of the constants below, such as [`VOTING`]. It is text, so that clients can show checks of later versions.
    pub name: String,
    pub level: Level,
    /// Gives the evidence, or says what is wrong.
    pub text: String,
    /// Tells the operator how to fix the problem. A green check has no remedy.
    pub remedy: Option<String>,
    /// Is true if the check is yellow only because there is no evidence yet.
    #[serde(default)]
    pub is_unknown: bool,
}

pub const VOTING: &str = "voting";
pub const BLOCKS: &str = "blocks";
pub const STANDBY: &str = "standby";
pub const LINK: &str = "link";
pub const CERTIFICATES: &str = "certificates";
pub const VOTER_KEY: &str = "voter_key";
pub const DISKS: &str = "disks";
pub const NOTIFY: &str = "notify";
pub const FEATURES: &str = "features";
pub const FEATURE_SETTINGS: &str = "feature_settings";
pub const BLOCK_RULES: &str = "block_rules";

/// Computes the verdict. A check is fine only if the evidence shows that it is.
pub fn judge(evidence: &Evidence) -> Health {
    let answers = if evidence.has_vote_account {
        let voting = voting::check(evidence);
        let blocks = blocks::check(evidence, voting.level);
        [voting, blocks, standby::check(evidence)]
    } else {
        ["does not vote", "makes no blocks", "is not part of a pair"].map(|what| {
            warn(format!("this node {what}"), "to vote, start it with --vote-account and without --no-voting")
        })
    };
    let named = [VOTING, BLOCKS, STANDBY].into_iter().zip(answers);
    let named = named.map(|(name, check)| Check { name: name.to_owned(), ..check });
    let checks: Vec<Check> = named.chain(evidence.machine_checks.iter().cloned()).collect();
    Health { level: checks.iter().map(|check| check.level).max().unwrap_or(Level::Warn), checks }
}

impl Check {
    /// Returns what is at stake if the check fails.
    pub fn consequence(&self) -> &'static str {
        match self.name.as_str() {
            _ if self.is_unknown => "the result is unknown, because there is no evidence yet",
            VOTING => "the validator earns rewards only while its votes reach the chain",
            BLOCKS => "a leader slot without a block earns no fees and counts as skipped",
            STANDBY => "if the owner fails now, nothing takes over",
            LINK => "without the link, a handover can lose blocks and a failover is slower",
            CERTIFICATES => "after the expiry, the next restart of etcd or of a validator stops the votes",
            VOTER_KEY => "a machine cannot vote in an epoch whose key it lacks",
            DISKS => "a validator exits when its disk is full, and etcd refuses all writes at its quota",
            NOTIFY => "the next failure may go unreported",
            FEATURE_SETTINGS => "one machine stops when the feature gate activates",
            BLOCK_RULES => "the identity votes Skip for blocks that the cluster accepts",
            FEATURES => "both machines stop at the first feature gate that this version lacks",
            _ => "it is part of the health verdict",
        }
    }
}

impl Health {
    /// Returns the verdict as one word for `/verdict`, and whether it is red.
    pub fn summary(&self) -> (&'static str, bool) {
        match self.level {
            Level::Fine => ("ok", false),
            Level::Warn => ("warning", false),
            Level::Bad => ("critical", true),
        }
    }

    /// Returns the verdict as one line: who votes, followed by the other checks that are not fine. One unknown check is
    /// enough to explain the colour, and none is needed beside a fault.
    pub fn headline(&self) -> Headline {
        let not_fine = self.checks.iter().filter(|check| check.level != Level::Fine);
        let explains = not_fine.min_by_key(|check| check.is_unknown);
        let is_fault = |check: &Check| check.level != Level::Fine && !check.is_unknown;
        let shown = self.checks.iter().filter(|it| it.name == VOTING || is_fault(it) || Some(*it) == explains);
        Headline { level: self.level, text: shown.map(|check| check.text.as_str()).collect::<Vec<_>>().join("; ") }
    }
}

impl Default for Health {
    fn default() -> Self {
        Self { level: Level::Warn, checks: Vec::new() }
    }
}

fn fine(text: impl Into<String>) -> Check {
    Check { name: String::new(), level: Level::Fine, text: text.into(), remedy: None, is_unknown: false }
}

fn warn(text: impl Into<String>, remedy: impl Into<String>) -> Check {
    Check { level: Level::Warn, remedy: Some(remedy.into()), ..fine(text) }
}

fn unknown(text: impl Into<String>, remedy: impl Into<String>) -> Check {
    Check { is_unknown: true, ..warn(text, remedy) }
}

fn bad(text: impl Into<String>, remedy: impl Into<String>) -> Check {
    Check { level: Level::Bad, ..warn(text, remedy) }
}

const TAKE_OVER: &str = "run `validator set-identity validator-keypair.json` on the standby";

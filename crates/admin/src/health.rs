//! The health verdict: are we voting, are we making our blocks, and could the standby take over now?
//!
//! [`HealthWatch`] gathers [`Evidence`] from the chain and from etcd, and [`judge`] turns it into a [`Health`]. The node
//! publishes the result in its status, which `monitor`, the dashboard, `doctor` and the metrics only display.

mod blocks;
mod evidence;
mod machines;
mod names;
mod standby;
#[cfg(test)]
mod tests;
mod voting;
mod watch;

pub(crate) use names::ShortNames;
pub use {
    evidence::{Evidence, LeaderSlot},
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
    /// Is empty only in the status of an earlier version, which has no verdict.
    pub checks: Vec<Check>,
}

/// The answer to one question.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Check {
    /// One of [`VOTING`], [`BLOCKS`] and [`STANDBY`]. It is text, so that a client can show the checks of later versions.
    pub name: String,
    pub level: Level,
    /// Gives the evidence, or says what is wrong.
    pub text: String,
    /// Tells the operator how to fix the problem. A green check has no remedy.
    pub remedy: Option<String>,
}

pub const VOTING: &str = "voting";
pub const BLOCKS: &str = "blocks";
pub const STANDBY: &str = "standby";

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
    let checks: Vec<Check> = named.map(|(name, check)| Check { name: name.to_owned(), ..check }).collect();
    Health { level: checks.iter().map(|check| check.level).max().unwrap_or(Level::Warn), checks }
}

impl Health {
    /// Returns the verdict as one line: who votes, followed by the other checks that are not fine.
    pub fn headline(&self) -> Headline {
        let shown = self.checks.iter().filter(|check| check.name == VOTING || check.level != Level::Fine);
        Headline { level: self.level, text: shown.map(|check| check.text.as_str()).collect::<Vec<_>>().join("; ") }
    }
}

impl Default for Health {
    fn default() -> Self {
        Self { level: Level::Warn, checks: Vec::new() }
    }
}

fn fine(text: impl Into<String>) -> Check {
    Check { name: String::new(), level: Level::Fine, text: text.into(), remedy: None }
}

fn warn(text: impl Into<String>, remedy: impl Into<String>) -> Check {
    Check { level: Level::Warn, remedy: Some(remedy.into()), ..fine(text) }
}

fn bad(text: impl Into<String>, remedy: impl Into<String>) -> Check {
    Check { level: Level::Bad, ..warn(text, remedy) }
}

const TAKE_OVER: &str = "run `validator set-identity validator-keypair.json` on the standby";

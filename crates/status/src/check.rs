//! The result of one health check, and the names of all checks.

use serde::{Deserialize, Serialize};

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Check {
    /// The health check's name, such as [`VOTING`]. It is text, so that clients can show checks of later versions.
    pub name: String,
    pub level: Level,
    /// The health check's message for the operator, which says why it passed or what is wrong.
    pub text: String,
    /// Tells the operator how to fix the problem. A green check has no remedy.
    pub remedy: Option<String>,
    /// Whether the health check is a warning (yellow) only because the node has no data to evaluate it yet.
    #[serde(default)]
    pub is_unknown: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Level {
    #[default]
    Fine,
    Warn,
    Bad,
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
pub const SIGNER: &str = "signer";
pub const FALLBACK: &str = "fallback";

impl Check {
    /// Returns a text for the operator on what is at risk if this health check fails.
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
            SIGNER => "a machine votes and leads only as far as its signer signs",
            FEATURES => "both machines stop at the first feature gate that this version lacks",
            FALLBACK => "only a pair with a ready agave behind it survives both a lost machine and a fault of Tandem",
            _ => "it is part of the health verdict",
        }
    }
}

/// Returns a passed (green) health check. The caller sets its name.
pub fn fine(text: impl Into<String>) -> Check {
    Check { name: String::new(), level: Level::Fine, text: text.into(), remedy: None, is_unknown: false }
}

/// Returns a health check with a warning (yellow). The caller sets its name.
pub fn warn(text: impl Into<String>, remedy: impl Into<String>) -> Check {
    Check { level: Level::Warn, remedy: Some(remedy.into()), ..fine(text) }
}

/// Returns a warning (yellow) for a health check that has no data to evaluate yet. The caller sets its name.
pub fn unknown(text: impl Into<String>, remedy: impl Into<String>) -> Check {
    Check { is_unknown: true, ..warn(text, remedy) }
}

/// Returns a failed (red) health check. The caller sets its name.
pub fn bad(text: impl Into<String>, remedy: impl Into<String>) -> Check {
    Check { level: Level::Bad, ..warn(text, remedy) }
}

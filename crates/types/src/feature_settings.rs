//! The operator's settings for feature gates whose ids came after this version.

use {
    crate::Pubkey,
    std::collections::{BTreeMap, BTreeSet},
};

/// The unknown feature gates that a node follows. `tandem_bank::feature_settings` makes a valid one.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct FeatureSettings {
    /// The gates that are taken to have no rules (`--allow-unknown-feature`).
    pub allowed: BTreeSet<Pubkey>,
    /// The ids of rules that this version has built ahead, by name (`--feature`).
    pub bound: BTreeMap<&'static str, Pubkey>,
    /// Follows whichever unknown gates the cluster activates. This is only for a node that never votes.
    pub follows_any: bool,
    /// A known gate that counts as unknown, so that a test can have a real agave activate a new gate.
    pub forgotten: Option<Pubkey>,
}

impl FeatureSettings {
    /// Lists the allowed ids, and then each binding as `NAME=ID`. Equal settings give equal lists.
    pub fn describe(&self) -> Vec<String> {
        let bound = self.bound.iter().map(|(name, id)| format!("{name}={id}"));
        self.allowed.iter().map(ToString::to_string).chain(bound).collect()
    }
}

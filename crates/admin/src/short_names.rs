//! Shortens machine names for display. The vote store records them as `HOSTNAME:LEDGER_PATH`.

use std::{cmp::Reverse, collections::BTreeSet};

/// A map from full machine names (`HOSTNAME:LEDGER_PATH`) to short ones that are still distinct.
pub(crate) struct ShortNames(Vec<(String, String)>);

impl ShortNames {
    /// Shortens machine names to their host names if those differ, else to their ledger folders, else not at all.
    pub fn new<'a>(names: impl Iterator<Item = &'a String>) -> Self {
        let full: BTreeSet<&str> = names.map(String::as_str).filter(|name| name.contains(':')).collect();
        let shorteners: [fn(&str) -> Option<&str>; 2] = [|name| name.split(':').next(), |name| name.rsplit('/').next()];
        for shorten in shorteners {
            let short = full.iter().filter_map(|name| shorten(name)).filter(|name| !name.is_empty());
            if short.clone().collect::<BTreeSet<_>>().len() == full.len() {
                let mut names: Vec<_> =
                    full.iter().zip(short).map(|(full, short)| (full.to_string(), short.into())).collect();
                // One name may begin with another, as `m:/ledger2` does with `m:/ledger`.
                names.sort_by_key(|(full, _)| Reverse(full.len()));
                return Self(names);
            }
        }
        Self(Vec::new())
    }

    /// Replaces each full machine name in `text` by its short name.
    pub fn apply(&self, text: &mut String) {
        for (full, short) in &self.0 {
            if text.contains(full) {
                *text = text.replace(full, short);
            }
        }
    }
}

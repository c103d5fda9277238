//! Finds the agave crates that check each feature gate. A gate that none checks is always on, or not yet implemented.

use {
    super::{crates::Crate, gate_list::is_word, texts},
    anyhow::Result,
    std::collections::{BTreeMap, BTreeSet},
};

/// The agave crates that only list or forward feature gates, and implement no gated behaviour.
const CARRIERS: [&str; 2] = [super::crates::FEATURE_SET, "solana-svm-feature-set"];

/// The agave crates whose code checks each feature gate, in one agave release.
#[derive(Default)]
pub struct Readers {
    /// For each feature gate, the agave crates whose code checks it, each with `true` if we link that crate.
    of: BTreeMap<String, Vec<(String, bool)>>,
    /// Whether some agave crate is missing from a compared release, so that a gate may have readers that we missed.
    has_gaps: bool,
}

impl Readers {
    /// Finds the feature gates that each agave crate's source reads. `release` is an index into `Crate::sources`.
    pub fn of(crates: &[Crate], release: usize) -> Result<Self> {
        let mut found = Self { has_gaps: !crates.iter().all(Crate::is_in_all), ..Self::default() };
        for one in crates.iter().filter(|one| one.is_in_all() && !CARRIERS.contains(&&*one.name)) {
            let Some(source) = &one.sources[release] else { continue };
            let files = texts::load(source)?;
            let names: BTreeSet<String> = files.iter().flat_map(|file| mentioned(&file.text)).collect();
            for name in names {
                found.of.entry(name).or_default().push((one.name.clone(), one.is_linked));
            }
        }
        Ok(found)
    }

    /// Returns the comma-separated names of the agave crates whose code checks this feature gate.
    pub fn who(&self, gate: &str) -> String {
        let names: Vec<&str> = self.get(gate).iter().map(|(name, _)| name.as_str()).collect();
        if names.is_empty() { "nobody".to_owned() } else { names.join(", ") }
    }

    /// Returns whether the code of any agave crate checks this feature gate.
    pub fn is_read(&self, gate: &str) -> bool {
        !self.get(gate).is_empty()
    }

    /// Returns the gate's section in `gates.toml`, by whether crates that we link, or ones we reimplement, check it.
    pub fn part(&self, gate: &str) -> &'static str {
        let readers = self.get(gate);
        match (readers.iter().any(|(_, is_linked)| *is_linked), readers.iter().any(|(_, is_linked)| !is_linked)) {
            (false, false) if self.has_gaps => "?",
            (false, false) => "always",
            (true, false) => "engine",
            (false, true) => "ours",
            (true, true) => "both",
        }
    }

    fn get(&self, gate: &str) -> &[(String, bool)] {
        // Code names a nested module by its last two segments.
        let end = gate.rmatch_indices("::").nth(1).map_or(gate, |(at, _)| &gate[at + 2..]);
        self.of.get(end).map_or(&[], Vec::as_slice)
    }
}

/// Returns the possible feature gate names in Rust source: those used as `name::id()`, `name::ID` or a field `.name`.
pub fn mentioned(text: &str) -> impl Iterator<Item = String> {
    let code = text.lines().filter(|line| !line.trim_start().starts_with("//"));
    code.flat_map(|line| {
        let by_id = ["::id", "::ID"].into_iter().flat_map(move |end| {
            let hits = line.match_indices(end).filter(move |(at, _)| !line[at + end.len()..].starts_with(is_word));
            hits.flat_map(move |(at, _)| {
                let path = &line[line[..at].rfind(|c: char| !is_word(c) && c != ':').map_or(0, |begin| begin + 1)..at];
                let ends = path.rmatch_indices("::").take(2).map(|(at, _)| &path[at + 2..]);
                ends.chain([path]).map(str::to_owned).collect::<Vec<_>>()
            })
        });
        let fields = line.split('.').skip(1).filter_map(|rest| {
            let end = rest.find(|c: char| !is_word(c)).unwrap_or(rest.len());
            (end > 0 && !rest[end..].starts_with('(')).then(|| rest[..end].to_owned())
        });
        by_id.chain(fields)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_gate_is_read_by_its_id_or_its_field() {
        let text = "if f.is_active(&feature_set::alpenglow::id()) {\n    .other,\n// no::id()\nmainnet::one::vote::ID, x.call(), c::identity";
        let found: BTreeSet<String> = mentioned(text).collect();
        let has = |name: &str| found.contains(name);
        assert!(has("alpenglow") && has("other") && has("one::vote"), "{found:?}");
        assert!(!has("no") && !has("call") && !has("c") && !has("is_active"), "{found:?}");
    }

    #[test]
    fn who_reads_a_gate_says_whose_the_rule_is() {
        let mut readers = Readers::default();
        let mut add = |gate: &str, linked: &[bool]| {
            readers.of.insert(gate.into(), linked.iter().map(|is_linked| ("a".into(), *is_linked)).collect());
        };
        add("svm", &[true]);
        add("bank", &[false]);
        add("one::vote", &[true, false]);
        let part = |gate| readers.part(gate);
        assert_eq!(
            [part("svm"), part("bank"), part("mainnet::one::vote"), part("old")],
            ["engine", "ours", "both", "always"]
        );
        let unsure = Readers { has_gaps: true, ..Readers::default() };
        assert_eq!(unsure.part("old"), "?");
        assert_eq!((readers.who("svm").as_str(), readers.who("old").as_str()), ("a", "nobody"));
    }
}

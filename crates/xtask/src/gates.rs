//! Checks that `crates/bank/gates.toml` says for each feature gate whether we or the linked agave crates implement it.

use {
    crate::{
        follow::{
            crates::{FEATURE_SET, engine, fetch_feature_set},
            gate_list::{self, ListedGate},
            readers::mentioned,
        },
        sources::Source,
    },
    anyhow::{Context, Result},
    serde::Deserialize,
    std::{
        collections::{BTreeMap, BTreeSet},
        fs,
        path::Path,
    },
};

pub const FILE: &str = "crates/bank/gates.toml";
const TYPES: &str = "crates/types/src/lib.rs";

/// The content of `gates.toml`: feature gate names and ids, grouped by who implements them. See that file's comments.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct GateSections {
    engine: BTreeMap<String, String>,
    ours: BTreeMap<String, String>,
    both: BTreeMap<String, String>,
    told: BTreeMap<String, String>,
    without: BTreeMap<String, String>,
    always: BTreeMap<String, String>,
}

/// Checks that `gates.toml` lists each feature gate once, that our code reads the gates that we implement, and that the
/// node reports the version of the agave crates that it links.
pub fn check(root: &Path, sources: &[Source]) -> Result<Vec<String>> {
    let text = fs::read_to_string(root.join(FILE)).with_context(|| format!("reading {FILE}"))?;
    let sections: GateSections = toml::from_str(&text).with_context(|| format!("parsing {FILE}"))?;
    let engine = engine(root)?;
    let listed = gate_list::read(&fetch_feature_set(&engine)?)?;
    let mut breaches = breaches(&sections, &listed, sources);
    let types = fs::read_to_string(root.join(TYPES)).with_context(|| format!("reading {TYPES}"))?;
    // With a pre-release the node reports the release before it, which `release.rs` in crates/epoch checks.
    if !engine.contains('-') && !types.contains(&format!("AGAVE_RELEASE: &str = \"{engine}\"")) {
        breaches.push(format!("{TYPES}: AGAVE_RELEASE is not {engine}, the release of the engine that is linked"));
    }
    Ok(breaches)
}

fn breaches(sections: &GateSections, listed: &[ListedGate], sources: &[Source]) -> Vec<String> {
    let GateSections { engine, ours, both, told, without, always } = sections;
    let known: BTreeMap<&str, &str> =
        [engine, ours, both, told, without, always].into_iter().flatten().map(|(name, id)| (&**id, &**name)).collect();
    let unseen = listed.iter().filter(|gate| !known.contains_key(&*gate.id)).map(|gate| {
        format!(
            "{FEATURE_SET} lists {} ({}), and {FILE} does not say who has its rules: `cargo xtask follow gates OLD NEW` shows where agave has them",
            gate.name, gate.id
        )
    });
    let ids: BTreeSet<&str> = listed.iter().map(|gate| &*gate.id).collect();
    let gone = known.iter().filter(|(id, _)| !ids.contains(*id));
    let gone = gone.map(|(id, name)| format!("{FILE}: {FEATURE_SET} does not list {name} ({id}) any more"));
    let asked: BTreeSet<String> = sources
        .iter()
        .filter(|source| IN_THE_PRODUCT.contains(&source.folder()))
        .flat_map(|source| source.shipped().flat_map(|(_, line)| mentioned(line)))
        .collect();
    let unasked = ours.keys().chain(both.keys()).filter(|name| !asked.contains(*name));
    let unasked = unasked.map(|name| format!("{FILE}: the rules of {name} are ours, and no code here asks for it"));
    unseen.chain(gone).chain(unasked).collect()
}

/// The crates that implement the rules of feature gates.
const IN_THE_PRODUCT: [&str; 3] = ["crates/bank", "crates/epoch", "crates/node"];

#[cfg(test)]
mod tests {
    use {super::*, crate::sources};

    fn gate(name: &str, id: &str) -> ListedGate {
        ListedGate { name: name.into(), id: id.into(), simd: None, text: String::new(), has_field: false }
    }

    #[test]
    fn a_gate_that_nobody_looked_at_is_a_breach() {
        let text = "[engine]\nsyscall = 'S1'\n[ours]\ninflation = 'I1'\n[both]\n[told]\n[without]\n[always]\n";
        let sections = toml::from_str(text).expect("parts");
        let with = |line: &str| sources::made(&[("crates/bank/src/features.rs", line)]);
        let asks = with("features.is_active(&inflation::id())");
        let mut listed = vec![gate("syscall", "S1"), gate("inflation", "I1")];
        assert_eq!(breaches(&sections, &listed, &asks), [""; 0]);
        let unasked = breaches(&sections, &listed, &with("// inflation::id()"));
        assert_eq!(unasked, ["crates/bank/gates.toml: the rules of inflation are ours, and no code here asks for it"]);
        // The same name with another id is another gate.
        listed[1].id = "I2".into();
        let found = breaches(&sections, &listed, &asks);
        assert!(found.len() == 2 && found[0].starts_with("agave-feature-set lists inflation (I2), and"), "{found:?}");
        assert!(found[1].ends_with("does not list inflation (I1) any more"), "{found:?}");
    }
}

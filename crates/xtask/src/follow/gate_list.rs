//! Parses an agave release's feature gates from the source of `agave-feature-set`, as we cannot link two releases.

use {
    anyhow::{Context, Result, ensure},
    std::{
        collections::{BTreeMap, BTreeSet},
        fs,
        path::Path,
    },
};

/// One feature gate as `agave-feature-set` lists it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedGate {
    /// The gate's module, such as `alpenglow` or `full_inflation::devnet_and_testnet`.
    pub name: String,
    pub id: String,
    pub simd: Option<u16>,
    /// The gate's description, without the SIMD number.
    pub text: String,
    /// Whether agave's `FeatureSnapshot` has a field for the gate, which shows that agave still checks its activation.
    pub has_field: bool,
}

/// Reads the feature gates, in agave's order, from the source folder of `agave-feature-set`.
pub fn read(source: &Path) -> Result<Vec<ListedGate>> {
    let file = source.join("src/lib.rs");
    let text = fs::read_to_string(&file).with_context(|| format!("reading {}", file.display()))?;
    parse(&text).with_context(|| {
        format!("{} is not written as it was: see crates/xtask/src/follow/gate_list.rs", file.display())
    })
}

fn parse(text: &str) -> Result<Vec<ListedGate>> {
    let ids = ids(text);
    let fields = fields(text);
    let (_, list) = text.split_once("FEATURE_NAMES: LazyLock").context("there is no FEATURE_NAMES")?;
    let (list, _) = list.split_once(".iter()").context("FEATURE_NAMES does not end")?;
    let entries: Vec<&str> = list.split("::id()").collect();
    let mut gates = Vec::new();
    for pair in entries.windows(2) {
        let begin = pair[0].rfind(|c: char| !is_word(c) && c != ':').map_or(0, |at| at + 1);
        let name = &pair[0][begin..];
        let summary = pair[1]
            .split_once('"')
            .and_then(|(_, rest)| quoted(rest))
            .with_context(|| format!("{name} has no text"))?;
        let (simd, text) = split(&summary);
        gates.push(ListedGate {
            name: name.to_owned(),
            id: ids.get(name).with_context(|| format!("{name} has no id"))?.clone(),
            simd,
            text: text.to_owned(),
            has_field: fields.contains(name),
        });
    }
    ensure!(!gates.is_empty(), "FEATURE_NAMES is empty");
    Ok(gates)
}

/// Returns each gate's id by its possibly nested module: `pub mod name { solana_pubkey::declare_id!("…"); }`.
fn ids(text: &str) -> BTreeMap<String, String> {
    let mut found = BTreeMap::new();
    let mut open: Vec<&str> = Vec::new();
    for line in text.lines() {
        let depth = (line.len() - line.trim_start().len()) / 4;
        if let Some(name) = line.trim_start().strip_prefix("pub mod ").and_then(|rest| rest.strip_suffix(" {")) {
            open.truncate(depth);
            open.push(name);
        } else if let Some((_, rest)) = line.split_once("declare_id!(\"") {
            let id = rest.split('"').next().unwrap_or_default();
            found.insert(open[..depth.min(open.len())].join("::"), id.to_owned());
        }
    }
    found
}

fn fields(text: &str) -> BTreeSet<&str> {
    let body = text.split_once("pub struct FeatureSnapshot {").and_then(|(_, rest)| rest.split_once('}'));
    let lines = body.map_or("", |(body, _)| body).lines();
    lines.filter_map(|line| line.trim().strip_prefix("pub ")?.strip_suffix(": bool,")).collect()
}

/// Reads a Rust string literal up to its closing quote, and joins the lines that end in a backslash.
fn quoted(text: &str) -> Option<String> {
    let (mut found, mut rest) = (String::new(), text);
    loop {
        let at = rest.find(['"', '\\'])?;
        found.push_str(&rest[..at]);
        if rest[at..].starts_with('"') {
            return Some(found);
        }
        rest = &rest[at + 1..];
        let next = rest.chars().next()?;
        if next == '\n' {
            rest = rest.trim_start();
        } else {
            found.push(next);
            rest = &rest[next.len_utf8()..];
        }
    }
}

/// Splits the SIMD number off a description that opens like "SIMD-0268:", "SIMD-0437-1:" or "SIMD-0186 Amendment:".
fn split(text: &str) -> (Option<u16>, &str) {
    let Some((number, rest)) = text.strip_prefix("SIMD-").and_then(|text| text.split_once(": ")) else {
        return (None, text);
    };
    let digits = number.split(|c: char| !c.is_ascii_digit()).next().unwrap_or_default();
    (digits.parse().ok(), rest)
}

/// Returns whether the character can be part of an identifier.
pub fn is_word(c: char) -> bool {
    c.is_alphanumeric() || c == '_'
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A test sample in the form of the source of `agave-feature-set`.
    const SOURCE: &str = r#"
pub struct FeatureSnapshot {
    pub alpenglow: bool,
}
pub mod outer {
    pub mod vote {
        solana_pubkey::declare_id!("Vote1");
    }
    pub mod enable {
        solana_pubkey::declare_id!("Enable1");
    }
}
pub mod alpenglow {
    solana_pubkey::declare_id!("Alpen1");
    pub mod buffer {
        solana_pubkey::declare_id!("Buffer1");
    }
}
pub static FEATURE_NAMES: LazyLock<AHashMap<Pubkey, &'static str>> = LazyLock::new(|| {
    [
        (outer::vote::id(), "a \"vote\" #27"),
        (
            outer::enable::id(),
            "SIMD-0437-1: two \
             lines",
        ),
        (alpenglow::id(), "SIMD-326: Alpenglow: new consensus"),
        /***** ADD NEW FEATURES HERE *****/
    ]
    .iter()
"#;

    #[test]
    fn the_list_is_read_as_agave_writes_it() {
        let gate = |name: &str, id: &str, simd, text: &str, has_field| ListedGate {
            name: name.into(),
            id: id.into(),
            simd,
            text: text.into(),
            has_field,
        };
        let wanted = [
            gate("outer::vote", "Vote1", None, "a \"vote\" #27", false),
            gate("outer::enable", "Enable1", Some(437), "two lines", false),
            gate("alpenglow", "Alpen1", Some(326), "Alpenglow: new consensus", true),
        ];
        assert_eq!(parse(SOURCE).expect("a list"), wanted);
    }

    #[test]
    fn a_list_in_another_form_is_refused() {
        let without = |part: &str| parse(&SOURCE.replace(part, "")).expect_err("refused").to_string();
        assert_eq!(without("FEATURE_NAMES: LazyLock"), "there is no FEATURE_NAMES");
        assert_eq!(without("solana_pubkey::declare_id!(\"Alpen1\");"), "alpenglow has no id");
        assert!(parse("FEATURE_NAMES: LazyLock [].iter()").is_err());
    }
}

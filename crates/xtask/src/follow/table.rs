//! Reads and formats the rows of `LATER` in `crates/bank/src/gates.rs`, the feature gates of newer agave releases.

use {
    super::gate_list::ListedGate,
    anyhow::{Context, Result},
    std::{fmt, fs, path::Path},
};

pub const FILE: &str = "crates/bank/src/gates.rs";
/// The source file that defines the constants for feature gate ids.
const IDS_FILE: &str = "crates/epoch/src/gate_ids.rs";

/// One feature gate in the table `LATER` of `crates/bank/src/gates.rs`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Row {
    pub id: String,
    pub name: String,
    pub simd: Option<u16>,
    pub release: String,
    pub rules: String,
}

impl Row {
    /// Creates the table row for a feature gate of a newer agave release, which we do not implement yet.
    pub fn new(gate: &ListedGate, release: &str) -> Self {
        // The first release of a minor version and its pre-releases are named by the minor version.
        let short = release.split('-').next().unwrap_or(release);
        let release = short.strip_suffix(".0").unwrap_or(short).to_owned();
        let (id, name, simd) = (gate.id.clone(), gate.name.clone(), gate.simd);
        Self { id, name, simd, release, rules: "Announced".to_owned() }
    }

    /// Returns whether both rows describe the same feature gate, ignoring its implementation status and release.
    pub fn is_of(&self, other: &Self) -> bool {
        (&self.id, &self.name, self.simd) == (&other.id, &other.name, other.simd)
    }
}

impl fmt::Display for Row {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { id, name, simd, release, rules } = self;
        let simd = simd.map_or("None".to_owned(), |simd| format!("Some({simd})"));
        write!(f, "later(Pubkey::from_str_const({id:?}), {name:?}, {simd}, {release:?}, Rules::{rules}),")
    }
}

/// Parses the feature gate table `LATER` from its source file, because xtask links none of the validator's crates.
pub fn load(root: &Path) -> Result<Vec<Row>> {
    let text = fs::read_to_string(root.join(FILE)).with_context(|| format!("reading {FILE}"))?;
    let ids = fs::read_to_string(root.join(IDS_FILE)).with_context(|| format!("reading {IDS_FILE}"))?;
    parse(&text, &ids)
        .with_context(|| format!("{FILE} has no table of gates as crates/xtask/src/follow/table.rs reads it"))
}

fn parse(text: &str, ids: &str) -> Option<Vec<Row>> {
    let (_, table) = text.split_once(" LATER: ")?;
    let (table, _) = table.split_once("];")?;
    table.split("later(").skip(1).map(|text| row(text, ids)).collect()
}

fn row(text: &str, ids: &str) -> Option<Row> {
    let (cells, _) = text.split_once("Rules::")?;
    let mut cells = cells.split(',').map(|cell| cell.trim().trim_matches('"').to_owned());
    let (id, name, simd, release) = (cells.next()?, cells.next()?, cells.next()?, cells.next()?);
    let simd = match simd.strip_prefix("Some(") {
        Some(number) => Some(number.strip_suffix(')')?.parse().ok()?),
        None => None,
    };
    let rules = text.split_once("Rules::")?.1.split(|c: char| !c.is_alphanumeric()).next()?.to_owned();
    Some(Row { id: resolve_id(&id, ids)?, name, simd, release, rules })
}

/// Returns the base58 feature id in a table cell, which is a literal or the name of a constant that `ids` defines.
fn resolve_id(cell: &str, ids: &str) -> Option<String> {
    let definition = match cell.strip_prefix("ids::") {
        Some(constant) => ids.split_once(&format!("const {constant}:"))?.1,
        None => cell,
    };
    definition.split('"').nth(1).map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_is_read_and_written() {
        let text = r#"const LATER: [Gate; 2] = [
    later(
        Pubkey::from_str_const("Aaa1"),
        "first",
        Some(582),
        "4.5",
        Rules::Announced,
    ),
    later(ids::SECOND, "second", None, "4.4.1", Rules::Ours),
];"#;
        let rows = parse(text, r#"pub const SECOND: Pubkey = Pubkey::from_str_const("Bbb1");"#).expect("a table");
        let summary = [
            "later(Pubkey::from_str_const(\"Aaa1\"), \"first\", Some(582), \"4.5\", Rules::Announced),",
            "later(Pubkey::from_str_const(\"Bbb1\"), \"second\", None, \"4.4.1\", Rules::Ours),",
        ];
        assert_eq!(rows.iter().map(Row::to_string).collect::<Vec<_>>(), summary);
        assert_eq!(parse("const LATER: [Gate; 0] = [later(a)];", ""), None);
        assert_eq!(parse("", ""), None);
    }

    #[test]
    fn a_row_says_from_which_release_a_gate_is() {
        let gate =
            ListedGate { name: "second".into(), id: "Bbb1".into(), simd: None, text: String::new(), has_field: true };
        let release = |release| Row::new(&gate, release).release;
        assert_eq!([release("4.5.0-alpha.4"), release("4.5.0"), release("4.4.1")], ["4.5", "4.5", "4.4.1"]);
        let there = Row { rules: "Ours".into(), ..Row::new(&gate, "4.4.1") };
        assert!(Row::new(&gate, "4.4.2").is_of(&there));
        assert!(!Row { simd: Some(1), ..there.clone() }.is_of(&there));
    }
}

//! Three measures may only improve: the length of files, the number of public functions without documentation, and the
//! number of comment lines wider than 120 columns. `ratchet.toml` records what exceeds the limits today.

use {
    crate::sources::Source,
    anyhow::{Context, Result},
    serde::{Deserialize, Serialize},
    std::{collections::BTreeMap, fs, path::Path},
};

/// A file has one reason to be there, and a reader an evening.
const LINES_MAX: usize = 400;
/// rustfmt wraps code at this width, but leaves comments alone.
const COLUMNS_MAX: usize = 120;
const FILE: &str = "crates/xtask/ratchet.toml";
const HEAD: &str = "# What is worse than the limits of `cargo xtask tidy`, and may only get better. `cargo xtask tidy --ratchet` writes it anew when it has.\n\n";

#[derive(Serialize, Deserialize, Default, PartialEq, Debug)]
pub struct Ratchet {
    /// Files longer than the limit.
    lines: BTreeMap<String, usize>,
    /// Public functions without documentation, by crate.
    undocumented: BTreeMap<String, usize>,
    /// Comment lines wider than `COLUMNS_MAX`, by crate.
    wide_comments: BTreeMap<String, usize>,
}

pub fn load(root: &Path) -> Result<Ratchet> {
    let text = fs::read_to_string(root.join(FILE)).with_context(|| format!("reading {FILE}"))?;
    toml::from_str(&text).with_context(|| format!("parsing {FILE}"))
}

/// Lowers the recorded limits to what is measured now. It never raises a limit or adds one.
pub fn tighten(root: &Path, sources: &[Source]) -> Result<()> {
    let ratchet = lowered(&load(root)?, measure(sources));
    fs::write(root.join(FILE), format!("{HEAD}{}", toml::to_string(&ratchet)?))
        .with_context(|| format!("writing {FILE}"))
}

fn lowered(before: &Ratchet, now: Ratchet) -> Ratchet {
    let lower = |before: &BTreeMap<String, usize>, now: BTreeMap<String, usize>| {
        now.into_iter().filter_map(|(name, count)| before.get(&name).map(|limit| (name, count.min(*limit)))).collect()
    };
    Ratchet {
        lines: lower(&before.lines, now.lines),
        undocumented: lower(&before.undocumented, now.undocumented),
        wide_comments: lower(&before.wide_comments, now.wide_comments),
    }
}

/// Reports an allowance that is larger than what exists, because new breaches could hide in it.
pub fn slack(sources: &[Source], ratchet: &Ratchet) -> Vec<String> {
    let has_slack = lowered(ratchet, measure(sources)) != *ratchet;
    Vec::from_iter(has_slack.then(|| format!("{FILE} allows more than exists: run `cargo xtask tidy --ratchet`")))
}

pub fn sizes(sources: &[Source], ratchet: &Ratchet) -> Vec<String> {
    let longer = |(file, lines): (&String, &usize)| {
        let limit = ratchet.lines.get(file).copied().unwrap_or(LINES_MAX);
        (*lines > limit).then(|| {
            format!("{file} has {lines} lines, and may have {limit}: split it by its reasons, or say in {FILE} why not")
        })
    };
    measure(sources).lines.iter().filter_map(longer).collect()
}

pub fn documentation(sources: &[Source], ratchet: &Ratchet) -> Vec<String> {
    let more = |(folder, count): (&String, &usize)| {
        let limit = ratchet.undocumented.get(folder).copied().unwrap_or(0);
        (*count > limit).then(|| {
            format!("{folder} has {count} public functions without documentation, and may have {limit}: say what a new one takes and gives")
        })
    };
    measure(sources).undocumented.iter().filter_map(more).collect()
}

/// Reports each crate that has more wide comment lines than its recorded limit.
pub fn comment_widths(sources: &[Source], ratchet: &Ratchet) -> Vec<String> {
    let breach = |(folder, count): (&String, &usize)| {
        let limit = ratchet.wide_comments.get(folder).copied().unwrap_or(0);
        (*count > limit).then(|| {
            format!(
                "{folder} has {count} comment lines over {COLUMNS_MAX} columns, and may have {limit}: wrap the new \
                 ones. To list them all: git grep -nE --untracked '^.{{{},}}' -- '{folder}/*.rs'",
                COLUMNS_MAX + 1
            )
        })
    };
    measure(sources).wide_comments.iter().filter_map(breach).collect()
}

fn measure(sources: &[Source]) -> Ratchet {
    let mut found = Ratchet::default();
    for source in sources {
        let lines = source.text.lines().count();
        if lines > LINES_MAX {
            found.lines.insert(source.path.clone(), lines);
        }
        let count = undocumented(source);
        if count > 0 {
            *found.undocumented.entry(source.folder().to_owned()).or_default() += count;
        }
        let count = source.text.lines().filter(|line| is_wide_comment(line)).count();
        if count > 0 {
            *found.wide_comments.entry(source.folder().to_owned()).or_default() += count;
        }
    }
    found
}

/// Returns true for a line that is too wide and is a comment or ends in one.
fn is_wide_comment(line: &str) -> bool {
    // After an odd number of quotes, the slashes are part of a string.
    let is_outside_strings = |at: usize| line[..at].replace("\\\"", "").matches('"').count().is_multiple_of(2);
    let has_comment =
        || line.trim_start().starts_with("//") || line.match_indices(" // ").any(|(at, _)| is_outside_strings(at));
    line.chars().count() > COLUMNS_MAX && has_comment()
}

fn undocumented(source: &Source) -> usize {
    let lines: Vec<&str> = source.text.lines().collect();
    let is_function = |line: &str| {
        ["pub fn ", "pub const fn ", "pub async fn "].iter().any(|begin| line.trim_start().starts_with(begin))
    };
    let is_documented = |number: usize| {
        let mut above = lines[..number - 1].iter().rev().map(|line| line.trim_start());
        above.find(|line| !line.starts_with("#[")).is_some_and(|line| line.starts_with("///"))
    };
    source.shipped().filter(|(number, line)| is_function(line) && !is_documented(*number)).count()
}

#[cfg(test)]
mod tests {
    use {super::*, crate::sources};

    #[test]
    fn what_is_over_a_limit_may_not_grow() {
        let long = "x\n".repeat(LINES_MAX + 1);
        let functions = "/// Says it.\n#[must_use]\npub fn a() {}\npub fn b() {}\nfn c() {}\n";
        let sources = sources::made(&[("vote/src/long.rs", &long), ("vote/src/lib.rs", functions)]);
        assert_eq!(sizes(&sources, &Ratchet::default()).len(), 1);
        assert_eq!(documentation(&sources, &Ratchet::default()).len(), 1);
        let now = measure(&sources);
        assert_eq!((now.lines["vote/src/long.rs"], now.undocumented["vote"]), (LINES_MAX + 1, 1));
        assert!(sizes(&sources, &now).is_empty() && documentation(&sources, &now).is_empty());
        let longer = "x\n".repeat(LINES_MAX + 2);
        let more = format!("{functions}pub fn d() {{}}\n");
        let grown = sources::made(&[("vote/src/long.rs", &longer), ("vote/src/lib.rs", &more)]);
        assert_eq!((sizes(&grown, &now).len(), documentation(&grown, &now).len()), (1, 1));
    }

    fn comment(prefix: &str, columns: usize) -> String {
        format!("{prefix}{}\n", "é".repeat(columns - prefix.len()))
    }

    #[test]
    fn a_comment_is_wide_from_121_columns_on() {
        for prefix in ["// ", "    /// ", "//! ", "call(\"a\"); // "] {
            assert!(!is_wide_comment(comment(prefix, 120).trim_end()), "{prefix}");
            assert!(is_wide_comment(comment(prefix, 121).trim_end()), "{prefix}");
        }
        for code in ["let name = ", "get(\"http://", "print(\"a \\\" // "] {
            assert!(!is_wide_comment(comment(code, 130).trim_end()), "{code}");
        }
    }

    #[test]
    fn wide_comments_are_counted_by_crate_and_may_only_become_fewer() {
        let wide = comment("// ", 121);
        let crates = |in_vote: usize, in_rpc: usize| {
            sources::made(&[
                ("vote/src/lib.rs", &wide.repeat(in_vote)),
                ("vote/tests/cases.rs", &wide),
                ("rpc/src/lib.rs", &wide.repeat(in_rpc)),
            ])
        };
        let limits = measure(&crates(2, 0));
        assert_eq!(limits.wide_comments, BTreeMap::from([("vote".to_owned(), 3)]));
        assert!(comment_widths(&crates(2, 0), &limits).is_empty());
        assert!(comment_widths(&crates(1, 0), &limits).is_empty());
        assert_eq!([2, 1].map(|wide| slack(&crates(wide, 0), &limits).len()), [0, 1]);
        let grown = comment_widths(&crates(3, 0), &limits);
        assert!(grown.len() == 1 && grown[0].starts_with("vote has 4 comment lines"), "{grown:?}");
        let moved = comment_widths(&crates(1, 1), &limits);
        assert!(moved.len() == 1 && moved[0].starts_with("rpc has 1 comment lines"), "{moved:?}");

        assert_eq!(lowered(&limits, measure(&crates(1, 0))).wide_comments["vote"], 2);
        assert_eq!(lowered(&limits, measure(&crates(3, 1))), limits, "--ratchet must not accept growth");
    }
}

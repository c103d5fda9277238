//! Limits the length of files. `ratchet.toml` lists the files that exceed the limit, and those may only shrink.

use {
    crate::sources::Source,
    anyhow::{Context, Result},
    serde::{Deserialize, Serialize},
    std::{collections::BTreeMap, fs, path::Path},
};

const LINES_MAX: usize = 400;
const FILE: &str = "crates/xtask/ratchet.toml";
const HEAD: &str =
    "# Files that are too long and may only shrink. `cargo xtask tidy --ratchet` lowers the numbers.\n\n";

/// The allowed number of lines of each source file that exceeds the general limit on file length.
#[derive(Serialize, Deserialize, Default, PartialEq, Debug)]
#[serde(deny_unknown_fields)]
pub struct Ratchet {
    lines: BTreeMap<String, usize>,
}

/// Reads `ratchet.toml`.
pub fn load(root: &Path) -> Result<Ratchet> {
    let text = fs::read_to_string(root.join(FILE)).with_context(|| format!("reading {FILE}"))?;
    toml::from_str(&text).with_context(|| format!("parsing {FILE}"))
}

/// Lowers the limits in `ratchet.toml` to the files' current lengths. It never raises a limit or adds one.
pub fn tighten(root: &Path, sources: &[Source]) -> Result<()> {
    let text = toml::to_string(&lowered(&load(root)?, sources))?;
    fs::write(root.join(FILE), format!("{HEAD}{text}")).with_context(|| format!("writing {FILE}"))
}

/// Reports each file that is too long, and each limit in `ratchet.toml` that would let its file grow again.
pub fn check(sources: &[Source], ratchet: &Ratchet) -> Vec<String> {
    let too_long = long_files(sources).filter_map(|(file, lines)| {
        let limit = ratchet.lines.get(file).copied().unwrap_or(LINES_MAX);
        (lines > limit).then(|| format!("{file} has {lines} lines, and may have {limit}: split it by its jobs"))
    });
    let has_slack = lowered(ratchet, sources) != *ratchet;
    let slack = has_slack.then(|| format!("{FILE} allows more than exists: run `cargo xtask tidy --ratchet`"));
    too_long.chain(slack).collect()
}

fn lowered(before: &Ratchet, sources: &[Source]) -> Ratchet {
    let lower = |(file, lines): (&String, usize)| Some((file.clone(), lines.min(*before.lines.get(file)?)));
    Ratchet { lines: long_files(sources).filter_map(lower).collect() }
}

fn long_files(sources: &[Source]) -> impl Iterator<Item = (&String, usize)> {
    sources.iter().map(|source| (&source.path, source.text.lines().count())).filter(|(_, lines)| *lines > LINES_MAX)
}

#[cfg(test)]
mod tests {
    use {super::*, crate::sources};

    #[test]
    fn what_is_over_a_limit_may_not_grow() {
        let file = |lines: usize| sources::made(&[("vote/src/long.rs", &"x\n".repeat(lines))]);
        let ratchet = Ratchet { lines: [("vote/src/long.rs".to_owned(), 402)].into() };
        assert_eq!([400, 401].map(|lines| check(&file(lines), &Ratchet::default()).len()), [0, 1]);
        assert_eq!([401, 402, 403].map(|lines| check(&file(lines), &ratchet).len()), [1, 0, 1]);
        assert_eq!(lowered(&ratchet, &file(403)), ratchet, "--ratchet must not accept growth");
    }
}

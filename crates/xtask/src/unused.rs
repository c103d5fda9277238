//! Finds unused public items, which the compiler does not report in a library.

use {
    crate::sources::Source,
    std::collections::{BTreeMap, BTreeSet},
};

/// The public items that are allowed to be unused, each with a reason. The lint reports entries that become stale.
const KNOWN: [(&str, &str); 0] = [];

const ITEMS: [&str; 9] = [
    "pub fn ",
    "pub const fn ",
    "pub async fn ",
    "pub struct ",
    "pub enum ",
    "pub trait ",
    "pub const ",
    "pub type ",
    "pub static ",
];

/// Reports each public item that is unused, or is used only by its own crate's tests.
pub fn check(sources: &[Source]) -> Vec<String> {
    breaches(sources, &KNOWN.map(|(name, _)| name))
}

fn breaches(sources: &[Source], known: &[&str]) -> Vec<String> {
    // A use in a crate's own tests does not count for that crate's items.
    let mut used: BTreeMap<&str, Uses> = BTreeMap::new();
    // This file is skipped, because `KNOWN` names items.
    for source in sources.iter().filter(|source| !source.path.ends_with("xtask/src/unused.rs")) {
        for word in source.text.split(|c: char| !c.is_alphanumeric() && c != '_').filter(|_| source.is_test) {
            used.entry(word).or_default().in_tests_of.insert(source.folder());
        }
        for word in source.shipped().flat_map(|(_, line)| line.split(|c: char| !c.is_alphanumeric() && c != '_')) {
            used.entry(word).or_default().shipped += 1;
        }
    }
    let mut found = BTreeMap::new();
    for source in sources {
        let mut above = "";
        for (number, line) in source.shipped() {
            let is_for_tests = std::mem::replace(&mut above, line).trim() == "#[cfg(test)]";
            let Some(name) = item(line).filter(|_| !is_for_tests) else { continue };
            let is_used = used.get(name).is_some_and(|uses| {
                uses.shipped > 1 || uses.in_tests_of.iter().any(|folder| *folder != source.folder())
            });
            if !is_used {
                found.insert(name, format!("{}:{number}: nobody uses {name}", source.path));
            }
        }
    }
    let stale = known.iter().filter(|name| !found.contains_key(*name));
    let stale =
        stale.map(|name| format!("{name} is used now, or gone: take it off the list in crates/xtask/src/unused.rs"));
    found.iter().filter(|(name, _)| !known.contains(name)).map(|(_, breach)| breach.clone()).chain(stale).collect()
}

#[derive(Default)]
struct Uses<'a> {
    shipped: usize,
    in_tests_of: BTreeSet<&'a str>,
}

/// Returns the name of the public item that a line defines.
pub fn item(line: &str) -> Option<&str> {
    let rest = ITEMS.iter().find_map(|item| line.trim_start().strip_prefix(item))?;
    rest.split(|c: char| !c.is_alphanumeric() && c != '_').next()
}

#[cfg(test)]
mod tests {
    use {super::*, crate::sources};

    #[test]
    fn an_item_that_only_its_own_tests_use_is_found() {
        let library = (
            "crates/a/src/lib.rs",
            "pub fn alone() {}\npub fn used() {}\npub struct ForTests;\n#[cfg(test)]\npub fn own() {}\n",
        );
        let own_test = ("crates/a/tests/a.rs", "alone(); used();");
        let caller = ("crates/b/src/lib.rs", "fn b() { a::used() }");
        let other_test = ("crates/b/tests/b.rs", "let helper = ForTests;");
        let sources = sources::made(&[library, own_test, caller, other_test]);
        assert_eq!(breaches(&sources, &[]), ["crates/a/src/lib.rs:1: nobody uses alone"]);
        let stale = breaches(&sources, &["alone", "used"]);
        assert!(stale.len() == 1 && stale[0].starts_with("used is used now"), "{stale:?}");
    }
}

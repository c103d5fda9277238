//! Finds our files whose comments cite a file of agave. A citation has one of the forms `gossip/src/crds.rs`,
//! `solana-runtime-4.4.0/src/status_cache.rs`, `solana-core 4.4.0 validator.rs` and `bank.rs: new_from_genesis`.

use {super::gate_list::is_word, crate::sources::Source, std::collections::BTreeSet};

/// A citation of an agave source file in one of our comments.
pub struct Mention {
    /// The cited file's path within its agave crate's `src`, such as `repair/serve_repair.rs`.
    file: String,
    /// The agave crates that the citing comment names. If it names none, the cited file may be in any crate.
    crates: BTreeSet<String>,
    ours: String,
}

/// Collects the citations of agave's source files from all our comments outside xtask.
pub fn of(sources: &[Source], crates: &[String]) -> Vec<Mention> {
    let sources_of_ours = sources.iter().filter(|source| source.folder() != "crates/xtask");
    sources_of_ours
        .flat_map(|source| {
            comments(&source.text).into_iter().flat_map(|text| in_comment(&text, source, sources, crates))
        })
        .collect()
}

/// Returns our files that cite `file`, such as `src/bank.rs`, of the crate `name`.
pub fn beside<'a>(mentions: &'a [Mention], name: &str, file: &str) -> BTreeSet<&'a str> {
    let file = file.strip_prefix("src/").unwrap_or(file);
    // So many crates have these that they say nothing without the crate's name.
    let is_common = |name: &str| ["lib.rs", "main.rs", "mod.rs", "error.rs"].contains(&name);
    let is_meant = |mention: &&Mention| {
        let is_crate =
            if mention.crates.is_empty() { !is_common(&mention.file) } else { mention.crates.contains(name) };
        is_crate && (file == mention.file || file.ends_with(&format!("/{}", mention.file)))
    };
    mentions.iter().filter(is_meant).map(|mention| &*mention.ours).collect()
}

fn in_comment(text: &str, source: &Source, sources: &[Source], crates: &[String]) -> Vec<Mention> {
    let text = unfolded(text);
    let named: BTreeSet<String> = words(&text).filter_map(|word| crate_in(word, crates)).collect();
    let mut found = Vec::new();
    for word in words(&text).filter(|word| word.ends_with(".rs")) {
        // Agave's folders have the names of its crates, without the prefix.
        let (of, file) = match word.split_once("/src/") {
            Some((folder, file)) => (crate_in(folder, crates), file),
            None => (None, word.strip_prefix("src/").unwrap_or(word)),
        };
        let names_agave = of.is_some() || !named.is_empty();
        let is_ours =
            sources.iter().any(|other| other.folder() == source.folder() && other.path.ends_with(&format!("/{file}")));
        // `bank.rs: name` is how a place in agave's code is written.
        let is_place = text.contains(&format!("{word}:"));
        if names_agave || !is_ours || is_place {
            let crates = of.map_or_else(|| named.clone(), |of| BTreeSet::from([of]));
            found.push(Mention { file: file.to_owned(), crates, ours: source.path.clone() });
        }
    }
    found
}

/// Returns the agave crate that a word in a comment refers to, as `solana-core`, `solana-core-4.4.0` or `core/…` do.
fn crate_in(word: &str, crates: &[String]) -> Option<String> {
    let word = word.split('/').next()?.to_lowercase();
    let is_it = |name: &&String| {
        let rest = word.strip_prefix(name.as_str());
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with("-4.") || rest.starts_with("-5."))
            || name.split_once('-').is_some_and(|(_, short)| short == word)
    };
    crates.iter().find(is_it).cloned()
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    let words = text.split(|c: char| !is_word(c) && !"./-".contains(c));
    words.map(|word| word.trim_end_matches('.')).filter(|word| !word.is_empty())
}

/// Expands `dir/{a,b}.rs` to `dir/a.rs dir/b.rs`.
fn unfolded(text: &str) -> String {
    let Some((before, rest)) = text.split_once('{') else { return text.to_owned() };
    let Some((inner, after)) = rest.split_once('}') else { return text.to_owned() };
    let begin = before.rfind(' ').map_or(0, |at| at + 1);
    let end = after.find(|c: char| !is_word(c) && c != '.').unwrap_or(after.len());
    let all: Vec<String> =
        inner.split(',').map(|one| format!("{}{}{}", &before[begin..], one.trim(), &after[..end])).collect();
    format!("{}{} {}", &before[..begin], all.join(" "), unfolded(&after[end..]))
}

/// Returns the comments of a file, with adjacent lines joined.
fn comments(text: &str) -> Vec<String> {
    let mut found: Vec<String> = Vec::new();
    let mut is_open = false;
    for line in text.lines() {
        let comment =
            line.split_once("//").map(|(before, rest)| (before.trim().is_empty(), rest.trim_start_matches(['/', '!'])));
        match comment {
            Some((true, rest)) if is_open => found.last_mut().expect("invariant: one is open").push_str(rest),
            Some((_, rest)) => found.push(rest.to_owned()),
            None => {}
        }
        is_open = comment.is_some_and(|(is_whole, _)| is_whole);
    }
    found
}

#[cfg(test)]
mod tests {
    use {super::*, crate::sources};

    #[test]
    fn a_file_is_found_as_people_write_it() {
        let sources = sources::made(&[
            ("crates/a/src/path.rs", "/// As agave (solana-runtime-4.4.0/src/status_cache.rs).\nfn a() {}"),
            ("crates/a/src/folder.rs", "// Agave gossip/src/crds.rs does\n// so.\n"),
            ("crates/a/src/apart.rs", "//! Must match: solana-core 4.4.0\n//! validator.rs.\n"),
            ("crates/a/src/place.rs", "let a = 1; // bank.rs: new_from_genesis, solana_x\n"),
            ("crates/a/src/bank.rs", "//! Read first: `bank.rs`, `place.rs`.\n"),
            ("crates/a/src/many.rs", "//! solana-core/src/repair/{serve_repair,other}.rs\n"),
        ]);
        let crates = ["solana-core", "solana-gossip", "solana-runtime"].map(str::to_owned);
        let mentions = of(&sources, &crates);
        let beside = |name: &str, file: &str| beside(&mentions, name, file).into_iter().collect::<Vec<_>>().join(" ");
        assert_eq!(beside("solana-runtime", "src/status_cache.rs"), "crates/a/src/path.rs");
        assert_eq!(beside("solana-gossip", "src/crds.rs"), "crates/a/src/folder.rs");
        assert_eq!(beside("solana-core", "src/validator.rs"), "crates/a/src/apart.rs");
        assert_eq!(beside("solana-gossip", "src/validator.rs"), "");
        assert_eq!(beside("solana-runtime", "src/bank.rs"), "crates/a/src/place.rs");
        assert_eq!(beside("solana-core", "src/repair/serve_repair.rs"), "crates/a/src/many.rs");
        assert_eq!(beside("solana-core", "src/repair/other.rs"), "crates/a/src/many.rs");
    }
}

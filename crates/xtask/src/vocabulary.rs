//! Keeps the words that `vocabulary.toml` bans out of file names, identifiers, comments, messages and documents.

use {
    crate::{documents, sources::Source},
    anyhow::{Context, Result},
    serde::Deserialize,
    std::{
        collections::{BTreeMap, BTreeSet, HashMap},
        fs,
        path::Path,
    },
};

const FILE: &str = "crates/xtask/vocabulary.toml";

/// The content of `vocabulary.toml`, which explains its tables.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Vocabulary {
    words: BTreeMap<String, String>,
    types: BTreeMap<String, String>,
    exceptions: BTreeMap<String, Vec<String>>,
}

/// Reports each banned word with its replacement, and each exception that is no longer needed.
pub fn check(root: &Path, sources: &[Source]) -> Result<Vec<String>> {
    let read = |file: &Path| fs::read_to_string(file).with_context(|| format!("reading {}", file.display()));
    let vocabulary = toml::from_str(&read(&root.join(FILE))?).with_context(|| format!("parsing {FILE}"))?;
    let mut pages = Vec::new();
    for file in documents::markdown_files(root)? {
        pages.push(Source { path: file.strip_prefix(root)?.display().to_string(), text: read(&file)?, is_test: false });
    }
    Ok(breaches(&vocabulary, sources.iter().chain(&pages)))
}

fn breaches<'a>(vocabulary: &Vocabulary, files: impl Iterator<Item = &'a Source>) -> Vec<String> {
    let (banned, banned_types) = (by_form(&vocabulary.words), by_form(&vocabulary.types));
    let mut unused = BTreeSet::from_iter(vocabulary.exceptions.values().flatten());
    let mut found = Vec::new();
    for Source { path, text, .. } in files {
        // Line 0 is the file's name.
        let mut text = format!("{path}\n{text}");
        for exception in vocabulary.exceptions.values().flatten() {
            if text.contains(exception) {
                unused.remove(exception);
                text = text.replace(exception, " ");
            }
        }
        for (number, line) in text.lines().enumerate() {
            let words = words(line).filter_map(|word| banned.get_key_value(&*word));
            let name = defined_type(line).and_then(|name| banned_types.get_key_value(name));
            let report = |(word, better)| format!("{path}:{number}: instead of \"{word}\", write {better}");
            found.extend(words.chain(name).map(report));
        }
    }
    found.extend(unused.iter().map(|exception| format!("{FILE}: nothing needs the exception {exception}")));
    found
}

fn by_form(table: &BTreeMap<String, String>) -> HashMap<&str, &String> {
    table.iter().flat_map(|(forms, better)| forms.split(' ').map(move |form| (form, better))).collect()
}

/// Returns the words of a line in lower case, with identifiers split into their parts.
fn words(line: &str) -> impl Iterator<Item = String> {
    let is_same_word = |a: &u8, b: &u8| !(a.is_ascii_lowercase() && b.is_ascii_uppercase());
    let runs = line.as_bytes().split(|byte| !byte.is_ascii_alphabetic());
    runs.flat_map(move |run| run.chunk_by(is_same_word)).map(|word| String::from_utf8_lossy(word).to_lowercase())
}

fn defined_type(line: &str) -> Option<&str> {
    let mut words = line.split_whitespace().skip_while(|word| word.starts_with("pub"));
    words.next().filter(|keyword| ["struct", "enum", "trait", "type"].contains(keyword))?;
    words.next()?.split(|letter: char| !letter.is_alphanumeric()).next()
}

#[cfg(test)]
mod tests {
    use {super::*, crate::sources};

    #[test]
    fn a_banned_word_is_found_in_every_form_but_its_exceptions() {
        let list = "words.'oath oaths' = 'vote'\ntypes.Beat = 'Time'\nexceptions.metrics = ['oaths_total']";
        let vocabulary = toml::from_str(list).expect("a list");
        let check =
            |path, text| breaches(&vocabulary, sources::made(&[("metrics.md", "`oaths_total`"), (path, text)]).iter());
        for text in
            ["let last_oath;", "LastOathStore", "OATHS_MAX", "// An oath's slot.", "pub(crate) struct Beat(u8);"]
        {
            assert_eq!(check("a.rs", text).len(), 1, "{text}");
        }
        assert_eq!(check("oaths/a.rs", ""), ["oaths/a.rs:0: instead of \"oaths\", write vote"]);
        assert!(check("a.rs", "// Loathes é. Beat it.\nstruct Beats;").is_empty());
        assert!(breaches(&vocabulary, [].iter())[0].ends_with("the exception oaths_total"));
    }
}

//! Loads the workspace's Rust files, and separates the shipped lines from tests, examples and comments.

use {
    anyhow::{Context, Result},
    std::{
        collections::BTreeMap,
        fs,
        path::{Path, PathBuf},
    },
};

pub struct Source {
    /// The path relative to the repository.
    pub path: String,
    pub text: String,
    /// Whether the file is an example or is compiled only for tests.
    pub is_test: bool,
}

impl Source {
    /// Returns the lines before an inline test module, without comments and numbered from 1.
    pub fn shipped(&self) -> impl Iterator<Item = (usize, &str)> {
        let lines = if self.is_test { "" } else { &self.text };
        let lines = lines.lines().enumerate().map(|(index, line)| (index + 1, line));
        lines.take_while(|(_, line)| *line != "mod tests {").filter(|(_, line)| !line.trim_start().starts_with("//"))
    }

    /// Returns the folder of the file's crate.
    pub fn folder(&self) -> &str {
        let parts = ["/src/", "/tests/", "/examples/", "/benches/", "/planted/", "/build.rs"];
        let end = parts.iter().find_map(|part| self.path.find(part));
        end.map_or("", |end| &self.path[..end])
    }
}

const FOLDERS: [&str; 7] = ["ci/conformance", "crates", "ledger", "rpc", "tower-storage", "validator", "vote"];

/// Reads all Rust files of the workspace and of the conformance check.
pub fn load(root: &Path) -> Result<Vec<Source>> {
    below(root, &FOLDERS)
}

/// Reads the Rust files in these folders of any source tree.
pub fn below(root: &Path, folders: &[&str]) -> Result<Vec<Source>> {
    let mut texts = BTreeMap::new();
    let mut open: Vec<PathBuf> =
        folders.iter().map(|folder| root.join(folder)).filter(|folder| folder.is_dir()).collect();
    while let Some(folder) = open.pop() {
        for entry in fs::read_dir(&folder).with_context(|| format!("reading {}", folder.display()))? {
            let path = entry?.path();
            if path.is_dir() {
                open.push(path);
            } else if path.extension().is_some_and(|extension| extension == "rs") {
                let text = fs::read_to_string(&path).with_context(|| format!("reading {}", path.display()))?;
                texts.insert(path.strip_prefix(root).unwrap_or(&path).to_string_lossy().into_owned(), text);
            }
        }
    }
    Ok(sorted(texts))
}

fn sorted(texts: BTreeMap<String, String>) -> Vec<Source> {
    let of_tests: Vec<String> = texts.iter().flat_map(|(path, text)| test_modules(path, text)).collect();
    let is_test = |path: &str| {
        let is_apart = ["/tests/", "/examples/", "/benches/"].iter().any(|part| path.contains(part));
        is_apart
            || of_tests.iter().any(|module| path == format!("{module}.rs") || path.starts_with(&format!("{module}/")))
    };
    let sources =
        texts.iter().map(|(path, text)| Source { path: path.clone(), text: text.clone(), is_test: is_test(path) });
    sources.collect()
}

/// Returns the paths, without `.rs`, of the modules that a file declares only for tests.
fn test_modules(path: &str, text: &str) -> Vec<String> {
    let (folder, name) = path.rsplit_once('/').unwrap_or(("", path));
    let folder = match name {
        "lib.rs" | "main.rs" | "mod.rs" => folder.to_owned(),
        _module => path.trim_end_matches(".rs").to_owned(),
    };
    let lines: Vec<&str> = text.lines().collect();
    let pairs = lines.windows(2).filter(|pair| pair[0].trim() == "#[cfg(test)]");
    let names = pairs.filter_map(|pair| pair[1].trim().strip_suffix(';')?.split_once("mod ").map(|(_, name)| name));
    names.map(|name| format!("{folder}/{name}")).collect()
}

/// Creates sources from pairs of a path and a text.
#[cfg(test)]
pub fn made(files: &[(&str, &str)]) -> Vec<Source> {
    sorted(files.iter().map(|(path, text)| ((*path).to_owned(), (*text).to_owned())).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_for_tests_does_not_ship() {
        let sources = made(&[
            (
                "crates/a/src/lib.rs",
                "// no\nmod b;\n#[cfg(test)]\npub(crate) mod cases;\n#[cfg(test)]\nmod tests {\n    no();\n}",
            ),
            ("crates/a/src/b.rs", "#[cfg(test)]\nmod deep;\n"),
            ("crates/a/src/b/deep.rs", "no"),
            ("crates/a/src/cases/more.rs", "no"),
            ("crates/a/tests/it.rs", "no"),
        ]);
        let shipped: Vec<_> = sources.iter().flat_map(Source::shipped).collect();
        assert_eq!(shipped[..3], [(1, "#[cfg(test)]"), (2, "mod deep;"), (2, "mod b;")]);
        assert!(shipped.iter().all(|(_, line)| !line.contains("no")));
        assert!(sources.iter().all(|source| source.folder() == "crates/a"));
    }
}

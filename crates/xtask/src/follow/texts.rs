//! Reads agave's source files without their test code.

use {
    crate::sources::{self, Source},
    anyhow::Result,
    std::path::Path,
};

pub struct File {
    /// The path relative to the crate's folder.
    pub path: String,
    pub text: String,
}

/// Returns the files of the crate in `source`, without test code.
pub fn load(source: &Path) -> Result<Vec<File>> {
    // Some test files can be recognized only by their name.
    let is_named_so = |path: &str| ["tests.rs", "_test.rs"].iter().any(|end| path.ends_with(end));
    let files = sources::below(source, &["src"])?.into_iter().filter(|file| !file.is_test && !is_named_so(&file.path));
    Ok(files.map(|Source { path, text, .. }| File { path, text: without_tests(&text) }).collect())
}

/// Removes the items that have a test-only attribute. It relies on rustfmt's indentation to find their end.
fn without_tests(text: &str) -> String {
    let mut kept = String::new();
    let mut lines = text.lines();
    while let Some(line) = lines.next() {
        if FOR_TESTS.iter().any(|attribute| line.trim_start().starts_with(attribute)) {
            skip_item(&mut lines, indentation(line));
        } else {
            kept.push_str(line);
            kept.push('\n');
        }
    }
    kept
}

fn skip_item<'a>(lines: &mut impl Iterator<Item = &'a str>, depth: usize) {
    let mut has_body = false;
    for line in lines {
        let code = line.trim();
        if code.starts_with("#[") || code.starts_with("//") {
            continue;
        }
        has_body |= code.ends_with('{');
        let is_whole = !has_body && [';', ',', '}'].iter().any(|end| code.ends_with(*end)) && !code.starts_with(')');
        let is_argument = indentation(line) > depth && code.ends_with(',');
        if is_whole && !is_argument || has_body && indentation(line) == depth && code.starts_with('}') {
            return;
        }
    }
}

fn indentation(line: &str) -> usize {
    line.len() - line.trim_start().len()
}

const FOR_TESTS: [&str; 4] =
    ["#[cfg(test)]", "#[cfg(all(test,", "#[cfg(any(test,", "#[cfg(feature = \"dev-context-only-utils\")]"];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_tests_see_is_cut_off() {
        let text = "\
use a;
#[cfg(test)]
use {
    b,
};
#[cfg(test)]
mod c;
struct D {
    e: u8,
    #[cfg(test)]
    f: u8,
    g: u8,
}
#[cfg(feature = \"dev-context-only-utils\")]
#[must_use]
fn h(
    i: u8,
) -> u8
where
    u8: Copy,
{
    if i > 0 {
        1
    }
}
#[cfg(any(test, feature = \"x\"))]
const J: u8 =
    1;
fn k() {}
#[cfg(test)]
mod tests {
    fn l() {
    }
}
fn m() {}
";
        assert_eq!(without_tests(text), "use a;\nstruct D {\n    e: u8,\n    g: u8,\n}\nfn k() {}\nfn m() {}\n");
    }
}

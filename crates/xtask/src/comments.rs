//! Lints comments: they must fit in 120 columns, doc comments must name their subject, and each `pub fn` needs one.

use crate::sources::Source;

/// The widest allowed comment line. rustfmt wraps code at this width, but leaves comments alone.
const COLUMNS_MAX: usize = 120;
/// The words that a doc comment must not start with, because they leave the reader to guess its subject.
const OPENINGS: [&str; 7] = ["What", "Who", "Whose", "Whoever", "Of", "As", "The same"];

/// Reports comments that are too wide, doc comments that open without a subject, and undocumented public functions.
pub fn check(sources: &[Source]) -> Vec<String> {
    let mut breaches = Vec::new();
    for source in sources {
        let mut report = |number: usize, text: &str| breaches.push(format!("{}:{number}: {text}", source.path));
        let lines = Vec::from_iter(source.text.lines());
        let (mut is_help, mut is_in_doc) = (false, false);
        for (number, line) in (1..).zip(&lines) {
            if is_wide_comment(line) {
                report(number, &format!("wrap the comment at {COLUMNS_MAX} columns"));
            }
            // In `--help` a comment stands behind its flag, which is its subject.
            is_help = is_help && *line != "}" || derives_clap(line);
            let doc = ["///", "//!"].iter().find_map(|mark| line.trim_start().strip_prefix(mark));
            if !is_help && !is_in_doc && doc.is_some_and(lacks_subject) {
                report(number, "open a function's comment with a verb, and any other with a noun phrase");
            }
            is_in_doc = doc.is_some();
        }
        for (number, _) in source.shipped().filter(|(_, line)| is_public_function(line)) {
            let mut above = lines[..number - 1].iter().rev().map(|line| line.trim_start());
            if !above.find(|line| !line.starts_with("#[")).is_some_and(|line| line.starts_with("///")) {
                report(number, "document this public function");
            }
        }
    }
    breaches
}

fn is_wide_comment(line: &str) -> bool {
    // After an odd number of quotes, the slashes are part of a string.
    let is_outside_strings = |at: usize| line[..at].replace("\\\"", "").matches('"').count().is_multiple_of(2);
    let has_comment =
        || line.trim_start().starts_with("//") || line.match_indices(" // ").any(|(at, _)| is_outside_strings(at));
    line.chars().count() > COLUMNS_MAX && has_comment()
}

fn derives_clap(line: &str) -> bool {
    line.starts_with("#[derive(") && ["Parser", "Args", "Subcommand", "ValueEnum"].iter().any(|it| line.contains(it))
}

fn lacks_subject(doc: &str) -> bool {
    OPENINGS.iter().filter_map(|it| doc.trim().strip_prefix(it)).any(|rest| !rest.starts_with(char::is_alphabetic))
}

fn is_public_function(line: &str) -> bool {
    ["pub fn ", "pub const fn ", "pub async fn "].iter().any(|start| line.trim_start().starts_with(start))
}

#[cfg(test)]
mod tests {
    use {super::*, crate::sources};

    fn breaches(text: &str) -> usize {
        check(&sources::made(&[("vote/src/lib.rs", text)])).len()
    }

    #[test]
    fn a_comment_is_wide_from_121_columns_on() {
        let line = |prefix: &str, columns: usize| format!("{prefix}{}", "é".repeat(columns - prefix.len()));
        for prefix in ["// ", "    /// ", "//! ", "call(\"a\"); // "] {
            assert_eq!([120, 121].map(|columns| breaches(&line(prefix, columns))), [0, 1], "{prefix}");
        }
        for code in ["let name = ", "get(\"http://", "print(\"a \\\" // "] {
            assert_eq!(breaches(&line(code, 130)), 0, "{code}");
        }
    }

    #[test]
    fn a_public_function_has_a_comment_that_names_its_subject() {
        for (text, count) in [
            ("/// Asks.\n/// As before.\n#[must_use]\npub fn a() {}\nfn b() {}", 0),
            ("// Asks.\npub fn a() {}", 1),
            ("//! What it is.\n\n    /// The same, twice.", 2),
            ("#[derive(clap::Args)]\nstruct A {\n    /// What to do\n}\n/// Of both.", 1),
        ] {
            assert_eq!(breaches(text), count, "{text}");
        }
    }
}

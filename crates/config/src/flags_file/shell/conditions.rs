//! Evaluates a start script's conditions that compare known strings or numbers. A file test such as `-f` stays
//! undecided unless `Access::answers_here` is set, because the files may differ when the validator next starts.

use {
    super::{DEPTH_MAX, Shell, arithmetic::decimal, expansion::Part},
    crate::flags_file::word::{Field, HOME, shortened},
    brush_parser::ast::{BinaryPredicate, ExtendedTestExpr, UnaryPredicate},
    std::path::Path,
};

impl Shell {
    /// Evaluates the condition `[[ … ]]`. Returns `None` if only running the script would tell.
    pub(super) fn extended_test(&mut self, test: &ExtendedTestExpr, depth: usize) -> Option<bool> {
        let mut inner = |test| (depth < DEPTH_MAX).then(|| self.extended_test(test, depth + 1)).flatten();
        let not = |status: Option<bool>| status.map(|status| !status);
        match test {
            ExtendedTestExpr::And(left, right) => not(either(not(inner(left)), not(inner(right)))),
            ExtendedTestExpr::Or(left, right) => either(inner(left), inner(right)),
            ExtendedTestExpr::Not(test) => not(inner(test)),
            ExtendedTestExpr::Parenthesized(test) => inner(test),
            ExtendedTestExpr::UnaryTest(predicate, word) => {
                let text = self.single_text(&word.value).ok()?;
                match predicate {
                    UnaryPredicate::StringHasZeroLength => Some(text.is_empty()),
                    UnaryPredicate::StringHasNonZeroLength => Some(!text.is_empty()),
                    UnaryPredicate::FileExists => self.test_file("-e", &text),
                    UnaryPredicate::FileExistsAndIsDir => self.test_file("-d", &text),
                    UnaryPredicate::FileExistsAndIsRegularFile => self.test_file("-f", &text),
                    _other => None,
                }
            }
            ExtendedTestExpr::BinaryTest(predicate, left, right) => {
                let left = self.single_text(&left.value).ok()?;
                let operator = match predicate {
                    BinaryPredicate::StringExactlyMatchesPattern => return self.matches(Some(&left), &right.value),
                    BinaryPredicate::StringDoesNotExactlyMatchPattern => {
                        return not(self.matches(Some(&left), &right.value));
                    }
                    BinaryPredicate::ArithmeticEqualTo => "-eq",
                    BinaryPredicate::ArithmeticNotEqualTo => "-ne",
                    BinaryPredicate::ArithmeticLessThan => "-lt",
                    BinaryPredicate::ArithmeticLessThanOrEqualTo => "-le",
                    BinaryPredicate::ArithmeticGreaterThan => "-gt",
                    BinaryPredicate::ArithmeticGreaterThanOrEqualTo => "-ge",
                    _other => return None,
                };
                compare(&left, operator, &self.single_text(&right.value).ok()?)
            }
        }
    }

    /// Matches a value against a shell glob. Only plain text with an optional `*` at either end can be decided.
    pub(super) fn matches(&mut self, value: Option<&str>, pattern: &str) -> Option<bool> {
        if pattern == "*" {
            return Some(true);
        }
        let (any_start, pattern) = pattern.strip_prefix('*').map_or((false, pattern), |rest| (true, rest));
        let (any_end, pattern) = pattern.strip_suffix('*').map_or((false, pattern), |rest| (true, rest));
        let mut plain = String::new();
        for part in self.parts(pattern).ok()? {
            match part {
                Part::Quoted(text) => plain.push_str(&text),
                Part::Literal(text) | Part::Split(text) if !text.contains(['*', '?', '[', '(', '\\']) => {
                    plain.push_str(&text);
                }
                Part::Literal(_) | Part::Split(_) | Part::Element { .. } => return None,
            }
        }
        self.charge(value?.len()).ok()?;
        let value = value.filter(|value| !value.contains(HOME) && !plain.contains(HOME))?;
        Some(match (any_start, any_end) {
            (false, false) => value == plain,
            (false, true) => value.starts_with(&plain),
            (true, false) => value.ends_with(&plain),
            (true, true) => value.contains(&plain),
        })
    }

    /// Evaluates the conditions `test …` and `[ … ]`. Returns `None` if only running the script would tell.
    pub(super) fn test(&mut self, arguments: &[Field]) -> Option<bool> {
        let words: Vec<&str> =
            arguments.iter().map(|field| Some(&*field.as_ref().ok()?.text)).collect::<Option<_>>()?;
        let mut decide = |words: &[&str]| match *words {
            [] => Some(false),
            [text] | ["-n", text] => Some(!text.is_empty()),
            ["-z", text] => Some(text.is_empty()),
            [operator, path] => self.test_file(operator, path),
            [left, operator, right] => compare(left, operator, right),
            _ => None,
        };
        match words.as_slice() {
            ["!", rest @ ..] => decide(&words).or_else(|| Some(!decide(rest)?)),
            words => decide(words),
        }
    }

    fn test_file(&mut self, operator: &str, path: &str) -> Option<bool> {
        let file = Some(Path::new(path)).filter(|file| self.access.answers_here && file.is_absolute())?;
        let answer = match operator {
            "-e" => file.exists(),
            "-d" => file.is_dir(),
            "-f" => file.is_file(),
            _other => return None,
        };
        let note =
            format!("the test `{operator} {}` is {answer} on this machine, and is taken to stay so", shortened(path));
        self.start.note(&self.place, note);
        Some(answer)
    }
}

/// Returns the logical "or" of two results that may be unknown.
pub(super) fn either(left: Option<bool>, right: Option<bool>) -> Option<bool> {
    if left == Some(true) || right == Some(true) { Some(true) } else { left.and(right) }
}

fn compare(left: &str, operator: &str, right: &str) -> Option<bool> {
    if left.contains(HOME) || right.contains(HOME) {
        return None;
    }
    let order = || Some(decimal(left)?.cmp(&decimal(right)?));
    Some(match operator {
        "=" | "==" => left == right,
        "!=" => left != right,
        "-eq" => order()?.is_eq(),
        "-ne" => order()?.is_ne(),
        "-lt" => order()?.is_lt(),
        "-le" => order()?.is_le(),
        "-gt" => order()?.is_gt(),
        "-ge" => order()?.is_ge(),
        _other => return None,
    })
}

//! Parses an `EnvironmentFile=` (systemd.exec(5)). It looks like a shell script, but nothing in it is expanded.

use {
    crate::flags_file::word::is_variable_name,
    std::{iter::Peekable, str::Chars},
};

pub struct Variable {
    pub name: String,
    pub value: String,
    pub line: usize,
}

struct Reader<'a> {
    letters: Peekable<Chars<'a>>,
    line: usize,
}

/// Returns an environment file's assignments in order. Like systemd, it ignores other lines, even `export A=…`.
pub fn variables(text: &str) -> Vec<Variable> {
    let mut reader = Reader { letters: text.chars().peekable(), line: 1 };
    let mut variables = Vec::new();
    while let Some(first) = reader.next() {
        if first == '#' || first == ';' {
            // Up to systemd 253, a backslash continues a comment too.
            reader.rest_of_line();
        } else if !first.is_ascii_whitespace() {
            let (mut name, line) = (first.to_string(), reader.line);
            while let Some(letter) = reader.letters.next_if(|letter| !['=', '\n'].contains(letter)) {
                name.push(letter);
            }
            if reader.next() == Some('=') {
                variables.push(Variable { name: name.trim_end().to_owned(), value: reader.value(), line });
            }
        }
    }
    variables.retain(|variable| is_variable_name(&variable.name));
    variables
}

impl Reader<'_> {
    fn next(&mut self) -> Option<char> {
        self.letters.next().inspect(|letter| self.line += usize::from(*letter == '\n'))
    }

    /// Parses a variable's value. Quotes are special only at its start and directly after another quoted part.
    fn value(&mut self) -> String {
        let mut value = String::new();
        loop {
            while self.letters.next_if(|letter| [' ', '\t'].contains(letter)).is_some() {}
            let Some(quote) = self.letters.next_if(|letter| ['"', '\''].contains(letter)) else {
                return value + &self.rest_of_line();
            };
            while let Some(letter) = self.next().filter(|letter| *letter != quote) {
                match (letter, quote) {
                    ('\\', '"') => match self.next() {
                        Some(plain @ ('"' | '\\' | '`' | '$')) => value.push(plain),
                        Some('\n') | None => {}
                        Some(other) => value.extend(['\\', other]),
                    },
                    _plain => value.push(letter),
                }
            }
        }
    }

    /// Reads to the end of the line, which a backslash continues, and drops the white space at its end.
    fn rest_of_line(&mut self) -> String {
        let (mut text, mut length) = (String::new(), 0);
        while let Some(letter) = self.next().filter(|letter| *letter != '\n') {
            text.extend(if letter == '\\' { self.next().filter(|next| *next != '\n') } else { Some(letter) });
            if !letter.is_ascii_whitespace() {
                length = text.len();
            }
        }
        text.truncate(length);
        text
    }
}

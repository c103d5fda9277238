//! Parses a systemd unit file into directives and words (systemd.syntax(7)).

use {crate::flags_file::word::Location, std::iter::Peekable, tandem_env::exit::Failure};

/// One `Key=value` of the `[Service]` section.
pub struct Directive {
    pub key: String,
    pub value: String,
    origin: Location,
    /// The offset in `value` at which each of its lines starts, with that line's number.
    lines: Vec<(usize, usize)>,
}

/// A word of a systemd directive, unquoted and unescaped, before specifiers and variables are replaced.
#[derive(Clone)]
pub struct RawWord {
    pub text: String,
    pub place: Location,
    /// True for a bare `;`, which separates two commands.
    pub is_separator: bool,
}

/// Parses a systemd unit's directives. `lost_lines` gets the lines that start with a flag and that systemd ignores.
pub fn directives(origin: &Location, text: &str, lost_lines: &mut Vec<Location>) -> Vec<Directive> {
    let (mut directives, mut is_service) = (Vec::new(), true);
    // A comment is passed over even within a continued line, and never continues itself.
    let mut lines = (1..).zip(text.lines()).filter(|(_, line)| !line.trim_start().starts_with(['#', ';'])).peekable();
    while let Some(&(first, _)) = lines.peek() {
        let (mut whole, mut starts) = (String::new(), Vec::new());
        for (number, line) in lines.by_ref() {
            starts.push((whole.len(), number));
            whole.push_str(line);
            if (line.len() - line.trim_end_matches('\\').len()) % 2 == 0 {
                break;
            }
            whole.pop();
            whole.push(' ');
        }
        let line = whole.trim();
        if line.starts_with('[') {
            is_service = line == "[Service]";
        } else if line.starts_with('-') {
            lost_lines.push(origin.at(first));
        } else if let Some((key, value)) = whole.split_once('=').filter(|_| is_service) {
            let offset = whole.len() - value.trim_start().len();
            directives.push(Directive {
                key: key.trim().to_owned(),
                value: value.trim().to_owned(),
                origin: origin.at(first),
                lines: starts.into_iter().map(|(start, number)| (start.saturating_sub(offset), number)).collect(),
            });
        }
    }
    directives
}

impl Directive {
    /// Returns the line in which the directive starts.
    pub fn place(&self) -> Location {
        self.origin.clone()
    }

    /// Splits the systemd directive's value at white space outside quotes, and replaces C escapes.
    pub fn words(&self) -> Result<Vec<RawWord>, Failure> {
        let mut words = Vec::new();
        let mut letters = self.value.char_indices().peekable();
        loop {
            while letters.next_if(|(_, letter)| letter.is_ascii_whitespace()).is_some() {}
            let Some(&(start, _)) = letters.peek() else { return Ok(words) };
            let line = self.lines.partition_point(|(offset, _)| *offset <= start).saturating_sub(1);
            let place = self.origin.at(self.lines[line].1);
            let text = next_word(&mut letters).map_err(|what| place.refuse(what))?;
            let is_separator = text == ";" && self.value[start..].starts_with(';');
            words.push(RawWord { text: if text == "\\;" { ";".to_owned() } else { text }, place, is_separator });
        }
    }
}

fn next_word(letters: &mut Peekable<impl Iterator<Item = (usize, char)>>) -> Result<String, &'static str> {
    let (mut word, mut quote) = (String::new(), None);
    while let Some((_, letter)) = letters.next() {
        match (letter, quote) {
            ('\\', _) => match letters.next().map(|(_, letter)| letter) {
                Some(plain @ ('\\' | '"' | '\'')) => word.push(plain),
                Some('s') => word.push(' '),
                Some('t') => word.push('\t'),
                Some('n') => word.push('\n'),
                Some('x') => {
                    let digits: String = letters.by_ref().take(2).map(|(_, digit)| digit).collect();
                    let byte = u8::from_str_radix(&digits, 16).ok().filter(|byte| (1..128).contains(byte));
                    word.push(byte.ok_or("this `\\x` escape is not supported")?.into());
                }
                Some('a' | 'b' | 'f' | 'r' | 'v' | 'u' | 'U' | '0'..='7') => {
                    return Err("this escape is not supported");
                }
                // systemd keeps an escape that it does not know.
                other => word.extend(['\\'].into_iter().chain(other)),
            },
            ('"' | '\'', None) => quote = Some(letter),
            (_, Some(open)) if letter == open => quote = None,
            (_, None) if letter.is_ascii_whitespace() => break,
            _plain => word.push(letter),
        }
    }
    if quote.is_some() { Err("a quote is never closed") } else { Ok(word) }
}

/// Splits a variable's value as systemd does for `$NAME`: quotes group words, and a backslash escapes anything.
pub fn split_value(value: &str) -> Vec<String> {
    let (mut words, mut word, mut quote) = (Vec::new(), None::<String>, None);
    let mut letters = value.chars();
    while let Some(letter) = letters.next() {
        match (letter, quote) {
            ('\\', _) => word.get_or_insert_default().extend(letters.next()),
            ('"' | '\'', None) => {
                word.get_or_insert_default();
                quote = Some(letter);
            }
            (_, Some(open)) if letter == open => quote = None,
            (_, None) if letter.is_ascii_whitespace() => words.extend(word.take()),
            _plain => word.get_or_insert_default().push(letter),
        }
    }
    words.extend(word);
    words
}

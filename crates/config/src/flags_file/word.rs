//! The arguments of a command in a script or systemd unit, each with the file and line that it comes from.

use {
    std::{fmt, path::Path, sync::Arc},
    tandem_env::exit::Failure,
};

/// The character that stands for the home folder while a start script is read. The converted flags get `~` for it, and
/// not the real path, because the validator usually runs as another user than the one who converts the script.
pub const HOME: &str = "\u{e000}";

/// A file name and line number, for messages. The default value stands for the command line.
#[derive(Clone, Default, PartialEq, Debug)]
pub struct Location {
    pub file: Option<Arc<Path>>,
    pub line: usize,
}

impl Location {
    /// Creates the location of a line in `file`. The first line is 1.
    pub fn new(file: &Path, line: usize) -> Self {
        Self { file: Some(file.into()), line }
    }

    /// Returns the location of another line in the same file.
    pub fn at(&self, line: usize) -> Self {
        Self { file: self.file.clone(), line }
    }

    /// Puts `FILE:LINE: ` before a message.
    pub fn message(&self, what: impl fmt::Display) -> String {
        let what = what.to_string().replace(HOME, "~");
        match &self.file {
            Some(file) => format!("{}:{}: {what}", file.display(), self.line),
            None => what,
        }
    }

    /// Returns a usage error at this file and line, which says why the validator's flags cannot be determined.
    pub fn refuse(&self, what: impl fmt::Display) -> Failure {
        Failure::usage(self.message(what)).remedy(
            "write the flags out, or convert those of the running validator: \
             xargs -0 validator config convert -- </proc/PID/cmdline",
        )
    }

    /// Returns the marker for a shell value that cannot be determined, with this line and `why` as the cause.
    pub fn unknown(&self, why: impl fmt::Display) -> UnknownValue {
        UnknownValue { place: self.clone(), why: why.to_string().into(), program: None }
    }
}

#[derive(Clone, Debug)]
pub struct Word {
    pub text: Arc<str>,
    pub place: Location,
}

impl Word {
    /// Returns a word together with the line that it comes from.
    pub fn new(text: &str, place: &Location) -> Self {
        Self { text: text.into(), place: place.clone() }
    }
}

/// A shell value that is known only at run time. It causes an error only if the validator's flags depend on it.
#[derive(Clone, Debug)]
pub struct UnknownValue {
    pub place: Location,
    pub why: Arc<str>,
    /// The validator binary's name, if the unknown value is a path to it, as in `$BIN/agave-validator`.
    pub program: Option<Arc<str>>,
}

impl From<UnknownValue> for Failure {
    fn from(unknown: UnknownValue) -> Self {
        unknown.place.refuse(format!("the validator's flags cannot be known, because {}", unknown.why))
    }
}

/// One argument of a shell command after expansion, or the reason why it cannot be determined.
pub type Field = Result<Word, UnknownValue>;

/// Returns the text of an expanded shell argument, or an empty string if it is unknown.
pub fn text_of(field: &Field) -> &str {
    field.as_ref().map_or("", |word| &word.text)
}

/// Returns whether bash accepts this as the name of a variable.
pub fn is_variable_name(name: &str) -> bool {
    name.starts_with(|first: char| !first.is_ascii_digit())
        && name.chars().all(|letter| letter.is_ascii_alphanumeric() || letter == '_')
}

/// Cuts a text from a file to a length that fits into a message.
pub fn shortened(text: &str) -> String {
    let text = text.trim();
    match text.char_indices().nth(60) {
        Some((at, _)) => format!("{}…", &text[..at]),
        None => text.to_owned(),
    }
}

/// Removes a byte order mark and turns CRLF into LF.
pub fn with_unix_lines(text: &str) -> String {
    text.trim_start_matches('\u{feff}').replace("\r\n", "\n")
}

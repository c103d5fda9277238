//! `--config FILE`: the validator's flags in a TOML file, a start script or the unit's flags file. A start takes all of
//! them, and any other command takes those that mean the same to it. A flag on the command line wins.

mod command_line;
#[cfg(test)]
mod command_tests;
mod convert;
mod expansion;
mod machine;
mod provenance;
mod selection;
mod systemd;
#[cfg(test)]
mod tests;

pub use {
    convert::{flags_in, to_toml},
    provenance::{Origin, provenance},
    systemd::check_environment_file,
};

use {
    crate::args::Cli,
    clap::{
        Arg, ArgAction, ArgMatches, Command, CommandFactory,
        error::{ContextKind, ContextValue, ErrorKind},
    },
    expansion::expand_on,
    machine::Machine,
    std::{
        env,
        ffi::OsString,
        path::{Path, PathBuf},
    },
    tandem_env::exit::Failure,
    toml::de::{DeTable, DeValue},
};

const LEDGER: &str = "ledger";

/// One flag of the file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Setting {
    /// The flag's name.
    pub name: String,
    /// As they would stand on a command line.
    pub words: Vec<OsString>,
    pub file: PathBuf,
    pub line: usize,
}

impl Setting {
    /// Makes a setting that follows from `file` without standing in a line of it.
    fn implied(name: &str, file: &Path, value: &str) -> Self {
        Self { name: name.to_owned(), words: vec![format!("--{name}={value}").into()], file: file.to_owned(), line: 0 }
    }

    fn values(&self) -> Vec<String> {
        self.words.iter().filter_map(|word| Some(word.to_str()?.split_once('=')?.1.to_owned())).collect()
    }

    fn set_values(&mut self, values: impl Iterator<Item = String>) {
        self.words = values.map(|value| format!("--{}={value}", self.name).into()).collect();
    }
}

/// Returns the command line with the settings that it takes from `--config`, or from the installed configuration.
/// Each file that is used although it was not typed is named on standard error.
pub fn expand(words: Vec<OsString>) -> Result<Vec<OsString>, Failure> {
    expand_at(words, env::var("HOME").ok().as_deref())
}

/// Works like [`expand`] for a user with that home folder.
pub fn expand_at(words: Vec<OsString>, home: Option<&str>) -> Result<Vec<OsString>, Failure> {
    let expansion = expand_on(&Machine::current(home), words)?;
    expansion.notes.iter().for_each(|note| eprintln!("{note}"));
    Ok(expansion.words)
}

/// Flags may be given to the program, or to a command of it.
fn innermost(mut command: Command, mut matches: &ArgMatches) -> (Command, &ArgMatches) {
    command.build();
    while let Some((name, inner)) = matches.subcommand() {
        let Some(found) = command.find_subcommand(name).cloned() else { break };
        (command, matches) = (found, inner);
    }
    (command, matches)
}

/// Reads all settings of a file in any of the three formats. `command` has the flags that the file may name.
fn read(file: &Path, home: Option<&str>, command: &Command) -> Result<Vec<Setting>, Failure> {
    let text = text_of(file)?;
    if !convert::is_environment_file(&text) {
        return parse_toml_or_script(file, &text, home, command);
    }
    let (named, flags) = convert::without_config(flags_in(file, &text)?);
    let mut settings = match named {
        Some(named) => parse_toml_or_script(&named, &text_of(&named)?, home, command)?,
        None => Vec::new(),
    };
    // The unit's flags are the validator's command line, so they win over the file that they name.
    let own = parse_converted(file, &text, &to_toml(flags)?, home, command)?;
    settings.retain(|setting| own.iter().all(|winner| winner.name != setting.name));
    settings.extend(own);
    Ok(settings)
}

fn text_of(file: &Path) -> Result<String, Failure> {
    let text = tandem_limits::read_text(file)
        .map_err(|error| Failure::usage(format!("--config {}: {error}", file.display())))?;
    Ok(text.strip_prefix('\u{feff}').unwrap_or(&text).to_owned())
}

fn parse_toml_or_script(
    file: &Path,
    text: &str,
    home: Option<&str>,
    command: &Command,
) -> Result<Vec<Setting>, Failure> {
    if text.starts_with("#!") {
        return parse_converted(file, text, &convert::whole_script(file, text)?, home, command);
    }
    parse(file, text, home, command)
}

/// Parses the TOML that was made from `original`, and gives each setting its line in the original.
fn parse_converted(
    file: &Path,
    original: &str,
    toml: &str,
    home: Option<&str>,
    command: &Command,
) -> Result<Vec<Setting>, Failure> {
    let mut settings = parse(file, toml, home, command)?;
    for setting in &mut settings {
        setting.line = convert::line_of(original, &setting.name);
    }
    Ok(settings)
}

fn parse(file: &Path, text: &str, home: Option<&str>, command: &Command) -> Result<Vec<Setting>, Failure> {
    let line_at = |at: usize| text.get(..at).unwrap_or_default().matches('\n').count() + 1;
    let wrong = |at: usize, what: String| Failure::usage(format!("{}:{}: {what}", file.display(), line_at(at)));
    let parsed = DeTable::parse(text).map_err(|error| {
        wrong(error.span().map_or(0, |span| span.start), error.message().to_owned())
            .remedy("each line is `name = value`, with texts in quotes: rpc-port = 8899, entrypoint = [\"HOST:PORT\"]")
    })?;
    let mut settings: Vec<Setting> = Vec::new();
    let mut add = |name: &str, at: usize, value: &DeValue<'_>| {
        let arg = find(command, name).ok_or_else(|| wrong(at, unknown(name)))?;
        let long = arg.get_long().unwrap_or(name).to_owned();
        if let Some(before) = settings.iter().find(|setting| setting.name == long) {
            return Err(wrong(at, format!("`{name}` is in line {} already", before.line)));
        }
        let words = words_of(arg, &long, value, home)
            .and_then(|words| accepted(command, words))
            .map_err(|why| wrong(at, format!("`{name}`: {why}")))?;
        settings.push(Setting { name: long, words, file: file.to_owned(), line: line_at(at) });
        Ok(())
    };
    let mut entries = Vec::new();
    for (name, value) in parsed.get_ref() {
        match value.get_ref() {
            DeValue::Table(subject) => entries.extend(subject),
            _single => entries.push((name, value)),
        }
    }
    entries.sort_by_key(|(name, _)| name.span().start);
    entries.into_iter().try_for_each(|(name, value)| add(name.get_ref(), name.span().start, value.get_ref()))?;
    Ok(settings)
}

/// By any of its names.
fn find<'a>(command: &'a Command, name: &str) -> Option<&'a Arg> {
    let is_it = |arg: &&Arg| {
        let aliases = arg.get_all_aliases().unwrap_or_default();
        arg.get_long() == Some(name) || aliases.contains(&name)
    };
    // A file that names another file says nothing more than the command line could.
    command.get_arguments().find(is_it).filter(|arg| !["config", "help", "version"].contains(&arg.get_id().as_str()))
}

fn unknown(name: &str) -> String {
    let error = Cli::command().try_get_matches_from(["validator", &format!("--{name}")]).err();
    let nearest = error.filter(|error| error.kind() == ErrorKind::UnknownArgument).and_then(|error| {
        match error.get(ContextKind::SuggestedArg) {
            Some(ContextValue::String(nearest)) => Some(nearest.trim_start_matches('-').to_owned()),
            _none => None,
        }
    });
    let nearest = nearest.map_or(String::new(), |nearest| format!("; is it `{nearest}`?"));
    format!("the validator has no flag `{name}`{nearest}")
}

/// `Err`: why this value cannot be the flag's.
fn words_of(arg: &Arg, long: &str, value: &DeValue<'_>, home: Option<&str>) -> Result<Vec<OsString>, String> {
    let is_switch = matches!(arg.get_action(), ArgAction::SetTrue);
    let may_be_empty = arg.get_num_args().is_some_and(|range| range.min_values() == 0);
    match value {
        DeValue::Boolean(true) if is_switch || may_be_empty => Ok(vec![format!("--{long}").into()]),
        DeValue::Boolean(false) if is_switch || may_be_empty => Ok(Vec::new()),
        _ if is_switch => Err("it is a switch: true or false".to_owned()),
        DeValue::Array(values) if matches!(arg.get_action(), ArgAction::Append) => {
            values.iter().map(|value| word(long, value.get_ref(), home)).collect()
        }
        DeValue::Array(_) => Err("it has one value, and no list".to_owned()),
        single => Ok(vec![word(long, single, home)?]),
    }
}

/// As far as it can be said of one flag by itself.
fn accepted(command: &Command, words: Vec<OsString>) -> Result<Vec<OsString>, String> {
    let alone = command.clone().no_binary_name(true).try_get_matches_from(&words);
    match alone.err().filter(|error| matches!(error.kind(), ErrorKind::InvalidValue | ErrorKind::ValueValidation)) {
        None => Ok(words),
        Some(error) => {
            let text = error.to_string();
            let first = text.lines().next().unwrap_or_default();
            Err(first.trim_start_matches("error: ").to_owned())
        }
    }
}

fn word(long: &str, value: &DeValue<'_>, home: Option<&str>) -> Result<OsString, String> {
    let text = match value {
        // As a shell has it on a command line; a folder named ~ would be made otherwise.
        DeValue::String(text) => match (text.strip_prefix("~/"), home) {
            (Some(rest), Some(home)) => format!("{home}/{rest}"),
            _other => text.to_string(),
        },
        DeValue::Integer(number) if number.radix() == 10 => number.as_str().replace('_', ""),
        DeValue::Float(number) => number.as_str().to_owned(),
        other => return Err(format!("a text or a number is wanted, and this is {}", other.type_str())),
    };
    Ok(format!("--{long}={text}").into())
}

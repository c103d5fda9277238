//! `--config FILE`: the validator's flags in a TOML file, each under its own name, in tables that are for people; or in a start script. A flag on the command line wins.

mod convert;
mod provenance;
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
        parser::ValueSource,
    },
    std::{
        env,
        ffi::OsString,
        fs,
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
    pub line: usize,
    /// The command line has it too, and wins.
    pub is_overruled: bool,
}

/// The words of a command line, with those of its `--config FILE` behind them.
pub fn expand(words: Vec<OsString>) -> Result<Vec<OsString>, Failure> {
    expand_at(words, env::var("HOME").ok().as_deref())
}

/// The same for a user with that home folder.
pub fn expand_at(mut words: Vec<OsString>, home: Option<&str>) -> Result<Vec<OsString>, Failure> {
    for setting in settings(&words, home)?.into_iter().filter(|setting| !setting.is_overruled) {
        // It may stand anywhere, and some commands take all that is behind them for their own.
        let at = if setting.name == LEDGER { 1 } else { words.len() };
        words.splice(at..at, setting.words);
    }
    Ok(words)
}

/// What the file of `--config` says, if these words name one. Named before a command, it says which validator is meant and no more.
fn settings(words: &[OsString], home: Option<&str>) -> Result<Vec<Setting>, Failure> {
    // What is wrong with the words themselves says who reads them for good.
    let Ok(outer) = Cli::command().try_get_matches_from(words) else { return Ok(Vec::new()) };
    let (command, matches) = innermost(Cli::command(), &outer);
    if let Ok(Some(file)) = matches.try_get_one::<PathBuf>("config") {
        return read(file, home, &command, matches);
    }
    let Some(file) = outer.get_one::<PathBuf>("config") else { return Ok(Vec::new()) };
    let mut program = Cli::command();
    program.build();
    let mut settings = read(file, home, &program, &outer)?;
    settings.retain(|setting| setting.name == LEDGER);
    Ok(settings)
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

fn read(file: &Path, home: Option<&str>, command: &Command, matches: &ArgMatches) -> Result<Vec<Setting>, Failure> {
    let text =
        fs::read_to_string(file).map_err(|error| Failure::usage(format!("--config {}: {error}", file.display())))?;
    let text = text.strip_prefix('\u{feff}').unwrap_or(&text);
    if !text.starts_with("#!") {
        return parse(file, text, home, command, matches);
    }
    let mut settings = parse(file, &convert::whole_script(file, text)?, home, command, matches)?;
    for setting in &mut settings {
        setting.line = convert::line_of(text, &setting.name);
    }
    Ok(settings)
}

fn parse(
    file: &Path,
    text: &str,
    home: Option<&str>,
    command: &Command,
    matches: &ArgMatches,
) -> Result<Vec<Setting>, Failure> {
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
        let is_overruled = matches.value_source(arg.get_id().as_str()) == Some(ValueSource::CommandLine);
        settings.push(Setting { name: long, words, line: line_at(at), is_overruled });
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

//! The file of `--config` that says the same as a start script, a unit's flags, or a command line.

use {
    super::innermost,
    crate::args::{AgaveArgs, Cli, Fate},
    clap::{ArgAction, CommandFactory, FromArgMatches, parser::ValueSource},
    std::{
        fmt::Write,
        path::{Path, PathBuf},
    },
    tandem_env::exit::Failure,
    toml::Value,
};

/// The flags in the text of a script, of a unit, or of an environment file of one.
pub fn flags_in(file: &Path, text: &str) -> Result<Vec<String>, Failure> {
    let wrong = |what: &str| {
        Failure::usage(format!("{}: {what}", file.display())).remedy(
            "give the flags of the running validator instead: validator config convert -- $(ps -o args= -p PID | cut -d' ' -f2-)",
        )
    };
    let joined = text.trim_start_matches('\u{feff}').replace("\r\n", "\n").replace("\\\n", " ");
    let starts = joined.lines().map(str::trim_start).filter(|line| !line.starts_with('#') && line.contains("--"));
    let mut found = starts.filter_map(|line| {
        let words = shlex::split(line)?;
        // `FLAGS=--identity K`, and `FLAGS="--identity K …"`.
        let words = match words.first()?.split_once('=') {
            Some((name, first)) if !name.starts_with('-') && !first.is_empty() => {
                let first = shlex::split(first)?;
                first.into_iter().chain(words.into_iter().skip(1)).collect()
            }
            _other => words,
        };
        let start = words.iter().position(|word| word.starts_with('-'))?;
        let is_start = words[..start].last().is_none_or(|program| program.ends_with("validator") || program == "run");
        is_start.then(|| words[start..].to_vec())
    });
    let flags = found.next().ok_or_else(|| wrong("no line of it starts a validator"))?;
    if found.next().is_some() {
        return Err(wrong("more than one line of it starts a validator"));
    }
    let ends = ["&", ";", "|", "&&", "||"];
    let is_flag =
        |word: &String| !ends.contains(&word.as_str()) && !word.starts_with(['>', '<']) && !word.starts_with("2>");
    flags.into_iter().take_while(is_flag).map(|word| without_variables(&word).map_err(|why| wrong(&why))).collect()
}

/// Returns whether this is the unit's environment file with at least one flag behind `FLAGS=`.
pub fn is_environment_file(text: &str) -> bool {
    let sets_flags = |line: &str| line.trim_start().strip_prefix("FLAGS=").is_some_and(|flags| flags.contains("--"));
    !text.starts_with("#!") && text.replace("\\\n", " ").lines().any(sets_flags)
}

/// Splits flags into the file that their `--config` names and all the others.
pub fn without_config(flags: Vec<String>) -> (Option<PathBuf>, Vec<String>) {
    let (mut file, mut others) = (None, Vec::new());
    let mut flags = flags.into_iter();
    while let Some(flag) = flags.next() {
        match flag.strip_prefix("--config=") {
            Some(named) => file = Some(PathBuf::from(named)),
            None if flag == "--config" => file = flags.next().map(PathBuf::from),
            None => others.push(flag),
        }
    }
    (file, others)
}

/// A script that is read in place of being run: it may do nothing but start the validator, for all else would be lost without a word.
pub fn whole_script(file: &Path, text: &str) -> Result<String, Failure> {
    let mut is_continued = false;
    let mut has_started = false;
    for (number, line) in (1..).zip(text.lines()) {
        let first = line.split_whitespace().find(|word| *word != "exec").unwrap_or("#");
        let is_comment = first.starts_with('#');
        let starts = !has_started && !is_comment && first.ends_with("validator") && !first.contains('=');
        if !(is_continued || is_comment || starts || first == "set") {
            let what = format!(
                "{}:{number}: the script is read, not run, and `{first}` is no part of the line that starts the validator",
                file.display()
            );
            return Err(Failure::usage(what).remedy(
                "end each line of flags but the last in a \\, with no comment between them; variables go into /etc/tandem/flags, other commands into the unit",
            ));
        }
        has_started |= starts;
        is_continued = !is_comment && line.ends_with('\\') && !line.contains(" #");
    }
    let named = |failure: Failure| Failure { what: format!("{}: {}", file.display(), failure.what), ..failure };
    to_toml(flags_in(file, text)?).map_err(named)
}

/// In which line of a script a flag stands; the first, where it goes by another name.
pub fn line_of(text: &str, long: &str) -> usize {
    let has_it = |line: &str| line.split([' ', '\t', '=']).any(|word| word.strip_prefix("--") == Some(long));
    text.lines().position(|line| !line.starts_with('#') && has_it(line)).map_or(1, |index| index + 1)
}

/// The home folder stays a `~`: it is that of whoever runs the validator, and that is seldom who converts.
fn without_variables(word: &str) -> Result<String, String> {
    let word = word.replace("${HOME}/", "~/").replace("$HOME/", "~/");
    match word.contains(['$', '`']) {
        true => Err(format!("`{word}` has a value that only the script knows")),
        false => Ok(word),
    }
}

/// Flags, checked as a start would, as a file.
pub fn to_toml(flags: Vec<String>) -> Result<String, Failure> {
    let words = ["validator".to_owned()].into_iter().chain(flags);
    let matches = Cli::command().try_get_matches_from(words).map_err(|error| {
        let error = error.to_string();
        Failure::usage(error.strip_prefix("error: ").unwrap_or(&error).trim_end().to_owned())
    })?;
    let (command, matches) = innermost(Cli::command(), &matches);
    let agave = AgaveArgs::from_arg_matches(matches).unwrap_or_default();
    let why_unneeded = |long: &str| {
        let groups = agave.given();
        let named = format!("--{long}");
        let group = groups.iter().find(|(group, flags)| group.fate == Fate::Unneeded && flags.contains(&named));
        group.map(|(group, _)| group.why)
    };
    let mut file = String::new();
    for arg in command.get_arguments() {
        let id = arg.get_id().as_str();
        let Some(long) = arg.get_long().filter(|_| matches.value_source(id) == Some(ValueSource::CommandLine)) else {
            continue;
        };
        let values = matches.get_raw(id).into_iter().flatten().map(|value| value.to_string_lossy());
        let mut values: Vec<Value> = values.map(|value| value_of(&value)).collect();
        let value = match arg.get_action() {
            ArgAction::SetTrue => Value::Boolean(true),
            ArgAction::Append => Value::Array(values),
            _one => values.pop().unwrap_or(Value::Boolean(true)),
        };
        let line = match why_unneeded(long) {
            Some(why) => writeln!(file, "# {long}: {why}"),
            None => writeln!(file, "{long} = {value}"),
        };
        line.expect("invariant: a text takes all that is written to it");
    }
    Ok(file)
}

/// A number where it would be written just so.
fn value_of(text: &str) -> Value {
    let number = text.parse().ok().filter(|number: &i64| number.to_string() == text);
    number.map_or_else(|| Value::String(text.to_owned()), Value::Integer)
}

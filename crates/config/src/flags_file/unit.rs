//! Reads a service unit with its drop-ins and environment files, by the rules of systemd 252.

mod environment_file;
mod files;
mod syntax;

use {
    super::{
        shell::{Shell, Value},
        start::{Access, Launch, ReadFile, SkippedCommand, Start},
        systemd,
        word::{Field, HOME, Location, Word, is_variable_name, shortened, text_of, with_unix_lines},
    },
    files::Unit,
    std::{io::ErrorKind, path::Path},
    syntax::{Directive, RawWord, split_value},
    tandem_env::exit::Failure,
};

/// The size limit of a systemd unit's command after its variables are expanded.
const COMMAND_BYTES_MAX: usize = 1 << 20;
const ENVIRONMENT_FILES_MAX: usize = 32;

/// Reads a systemd unit, and returns how it starts the validator. `access` reads the files that it names.
pub fn read(origin: &Location, text: &str, access: Access) -> Result<Start, Failure> {
    let (mut shell, open) = (Shell::new(origin, Value::Unset, access), access.open);
    let unit = Unit::load(origin, text, open, &mut shell.start)?;
    if let Some(root) = unit.last("RootDirectory").or_else(|| unit.last("RootImage")) {
        return Err(root
            .place()
            .refuse("the service sees other files than this machine, so its paths mean something else"));
    }
    set_user_and_folder(&unit, &mut shell);
    set_environment(&unit, &mut shell, open)?;
    for directive in unit.list("ExecStartPre").iter().chain(&unit.list("ExecStartPost")) {
        let words = directive.words()?;
        let Some(program) = words.first() else { continue };
        let name = shortened(program.text.rsplit('/').next().unwrap_or_default());
        let words = words.iter().map(|word| word.text.as_str().into()).collect();
        shell.start.skip(SkippedCommand { place: directive.place(), name, words });
    }
    let mut commands = Vec::new();
    for directive in unit.list("ExecStart") {
        let words = directive.words()?;
        commands.extend(words.split(|word| word.is_separator).filter(|words| !words.is_empty()).map(<[_]>::to_vec));
    }
    let is_oneshot = unit.last("Type").is_some_and(|kind| kind.value == "oneshot");
    if let Some(second) = commands.get(1).filter(|_| !is_oneshot) {
        return Err(second[0]
            .place
            .refuse("systemd refuses a second command in ExecStart=; an empty ExecStart= resets it"));
    }
    for command in &commands {
        let fields = command_fields(command, &unit, &mut shell)?;
        shell.run_program(&fields, &command[0].place, true)?;
    }
    shell.finish()
}

/// Reads a systemd environment file whose variable `name` holds the validator's flags.
pub fn read_flags_file(origin: &Location, text: &str, name: &str) -> Result<Start, Failure> {
    let (mut start, mut flags) = (Start::default(), None);
    for variable in environment_file::variables(text) {
        match variable.name == name {
            true => flags = Some(variable),
            false => start.add_variable(&variable.name, true, &origin.at(variable.line)),
        }
    }
    let is_tandem = name == "FLAGS";
    let (line, value) = flags.map_or((1, String::new()), |flags| (flags.line, flags.value));
    systemd::check_text(origin.file.as_deref().unwrap_or(Path::new("")), text, &value)?;
    // A flag gets the next line that mentions it.
    let lines: Vec<&str> = text.lines().collect();
    let mut at = line;
    let words = split_value(&value).into_iter().map(|word| {
        let mut following = lines.iter().skip(at - 1).take(8).map(|line| line.get(..256).unwrap_or(line));
        at += following.position(|line| line.contains(&word)).filter(|_| word.starts_with('-')).unwrap_or(0);
        // systemd leaves `$HOME` as it is, but the meaning is clear.
        let home = format!("{HOME}/");
        Word::new(&word.replace("${HOME}/", &home).replace("$HOME/", &home), &origin.at(at))
    });
    start.add_launch(Launch::new(&origin.at(line), is_tandem, words.collect()))?;
    Ok(start)
}

fn set_user_and_folder(unit: &Unit, shell: &mut Shell) {
    let mut home = HOME.to_owned();
    if let Some(directive) = unit.last("User") {
        let (user, place) = (unit.resolve(&directive.value, &directive.place()), directive.place());
        home = files::home_of(text_of(&user)).unwrap_or(home);
        shell.state.export("HOME", Value::text(&home, &place), &place);
        let is_name = text_of(&user).starts_with(|first: char| !first.is_ascii_digit());
        for name in ["USER", "LOGNAME"].into_iter().filter(|_| is_name) {
            shell.state.export(name, Value::text(text_of(&user), &place), &place);
        }
    }
    if let Some(directive) = unit.last("WorkingDirectory") {
        let folder = match directive.value.trim_start_matches('-') {
            "~" => Ok(Word::new(&home, &directive.place())),
            path => unit.resolve(path, &directive.place()),
        };
        shell.state.change_folder(&folder, &directive.place());
    }
}

/// Exports a systemd unit's variables to `shell`. `EnvironmentFile=` overrides `Environment=`, whichever comes first.
fn set_environment(unit: &Unit, shell: &mut Shell, open: ReadFile) -> Result<(), Failure> {
    let words_of = |key| unit.list(key).into_iter().map(Directive::words).collect::<Result<Vec<_>, _>>();
    for word in words_of("PassEnvironment")?.concat().iter().filter(|word| is_variable_name(&word.text)) {
        let unknown = word.place.unknown(format!("${} comes from systemd's own environment", word.text));
        shell.state.export(&word.text, Value::Unknown(unknown), &word.place);
    }
    for word in words_of("Environment")?.concat() {
        match word.text.split_once('=').filter(|(name, _)| is_variable_name(name)) {
            Some((name, value)) => {
                shell.state.export(name, Value::from_fields(&[unit.resolve(value, &word.place)]), &word.place)
            }
            None => {
                let note = format!("systemd ignores `{}` in Environment=, and so does Tandem", shortened(&word.text));
                shell.start.note(&word.place, note);
            }
        }
    }
    let files = unit.list("EnvironmentFile");
    if let Some(excess) = files.get(ENVIRONMENT_FILES_MAX) {
        return Err(excess.place().refuse("the unit has too many environment files"));
    }
    files.into_iter().try_for_each(|directive| read_environment_file(unit, directive, shell, open))?;
    for word in words_of("UnsetEnvironment")?.concat() {
        let (name, only) = word.text.split_once('=').map_or((&*word.text, None), |(name, value)| (name, Some(value)));
        if is_variable_name(name) && (only.is_none() || shell.state.get(name, &word.place).as_text() == only) {
            shell.state.unset(name, &word.place);
        }
    }
    Ok(())
}

fn read_environment_file(unit: &Unit, directive: &Directive, shell: &mut Shell, open: ReadFile) -> Result<(), Failure> {
    let place = directive.place();
    let name = unit.resolve(directive.value.trim_start_matches('-'), &place);
    let name = text_of(&name).replace(HOME, &unit.user_home.to_string_lossy());
    if !name.starts_with('/') || name.contains(['*', '?', '[']) {
        return shell.forget_all(&place.unknown("the environment file is not named by a plain, absolute path"));
    }
    match open(Path::new(&name)) {
        Ok(text) => {
            let origin = Location::new(Path::new(&name), 1);
            for variable in environment_file::variables(&with_unix_lines(&text)) {
                let place = origin.at(variable.line);
                shell.state.export(&variable.name, Value::text(&variable.value, &place), &place);
            }
        }
        Err(error) if error.kind() == ErrorKind::NotFound && directive.value.starts_with('-') => {
            shell.start.note(&place, format!("the optional file {} does not exist here", shortened(&name)));
        }
        Err(error) => shell.forget_all(&place.unknown(format!("{} cannot be read: {error}", shortened(&name))))?,
    }
    Ok(())
}

/// Returns the arguments of `ExecStart=`, after handling prefixes like `@`, specifiers like `%i`, and variables.
fn command_fields(command: &[RawWord], unit: &Unit, shell: &mut Shell) -> Result<Vec<Field>, Failure> {
    let first = &command[0];
    let program = first.text.trim_start_matches(['@', '-', ':', '+', '!']);
    let prefixes = &first.text[..first.text.len() - program.len()];
    if program.contains('$') {
        return Err(first.place.refuse("systemd replaces no variable in the name of the program"));
    }
    let (mut fields, mut bytes) = (vec![unit.resolve(program, &first.place)], 0);
    for word in command.iter().skip(1 + usize::from(prefixes.contains('@'))) {
        let before = fields.len();
        match unit.resolve(&word.text, &word.place) {
            Ok(word) if !prefixes.contains(':') => fields.extend(with_variables(&word, shell)),
            other => fields.push(other),
        }
        bytes += fields[before..].iter().map(|field| 64 + text_of(field).len()).sum::<usize>();
        if bytes > COMMAND_BYTES_MAX {
            return Err(word.place.refuse("the command expands to too much text"));
        }
    }
    Ok(fields)
}

/// Expands variables like systemd: `$NAME` only as a whole word, which is split, and `${NAME}` anywhere, unsplit.
fn with_variables(word: &Word, shell: &mut Shell) -> Vec<Field> {
    let place = &word.place;
    let mut value_of = |name: &str| match shell.state.get(name, place) {
        Value::Unknown(unknown) => Err(unknown),
        Value::Words(words) if !words.is_empty() => Ok(words[0].clone()),
        Value::Words(_) | Value::Unset | Value::Inherited => {
            shell.start.note(place, format!("the unit does not set ${}, so it is empty", shortened(name)));
            Ok(Word::new("", place))
        }
    };
    if let Some(name) = word.text.strip_prefix('$').filter(|name| !name.starts_with(['{', '$'])) {
        if !is_variable_name(name) {
            let why =
                format!("systemd drops the word `{}`: within a word it replaces only ${{NAME}}", shortened(&word.text));
            return vec![Err(place.unknown(why))];
        }
        return match value_of(name) {
            Ok(value) => split_value(&value.text).iter().map(|text| Ok(Word::new(text, &value.place))).collect(),
            Err(unknown) => vec![Err(unknown)],
        };
    }
    let (mut text, mut rest) = (String::new(), &*word.text);
    while let Some((before, after)) = rest.split_once('$').filter(|_| text.len() <= COMMAND_BYTES_MAX) {
        text.push_str(before);
        let braced = after.strip_prefix('{').and_then(|inner| inner.split_at_checked(inner.find(['}', ':', '$'])?));
        if let Some((name, tail)) = braced.and_then(|(name, tail)| Some((name, tail.strip_prefix('}')?))) {
            match value_of(name) {
                Ok(value) => text.push_str(&value.text),
                Err(unknown) => return vec![Err(unknown)],
            }
            rest = tail;
        } else {
            text.push('$');
            rest = after.strip_prefix('$').unwrap_or(after);
        }
    }
    vec![Ok(Word::new(&(text + rest), place))]
}

//! Detects a configuration file's format from its content, because file names are unreliable.

use {super::word::is_variable_name, toml::de::DeTable};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Format<'a> {
    Toml,
    Firedancer,
    Script,
    Unit,
    /// An environment file of systemd, with the name of the variable that holds the flags.
    Environment(&'a str),
    /// A file that contains only flags.
    Flags,
    /// The file is neither valid TOML nor a recognizable script, systemd unit or list of flags.
    Unclear,
}

/// Detects a configuration file's format. `text` must have no byte order mark.
pub fn format_of(text: &str) -> Format<'_> {
    let lines: Vec<&str> =
        text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with(['#', ';'])).collect();
    let first = lines.first().copied().unwrap_or_default();
    let is_unit_setting =
        |line: &str| line.strip_prefix("ExecStart").is_some_and(|rest| rest.trim_start().starts_with('='));
    if text.starts_with("#!") {
        Format::Script
    } else if (is_header(first) || is_unit_setting(first)) && lines.iter().any(|line| is_unit_setting(line)) {
        Format::Unit
    } else if let Some(name) = flags_variable(&lines) {
        Format::Environment(name)
    } else if let Ok(table) = DeTable::parse(text) {
        if super::firedancer::is_config(table.get_ref()) { Format::Firedancer } else { Format::Toml }
    } else if first.starts_with('-') {
        Format::Flags
    } else if lines.iter().any(|line| is_header(line) || is_toml_setting(line)) {
        Format::Toml
    } else if lines.iter().any(|line| line.contains("--") || line.starts_with("exec ")) {
        Format::Script
    } else {
        Format::Unclear
    }
}

/// Returns whether a text is Tandem's own configuration, and not Firedancer's or a script.
pub fn is_tandem_toml(text: &str) -> bool {
    format_of(text) == Format::Toml
}

/// Returns whether a program is a shell whose scripts can be read.
pub fn is_shell(program: &str) -> bool {
    ["bash", "sh", "dash"].contains(&program)
}

/// Returns the `#!` line of a script that is written for another program than a shell.
pub fn other_interpreter(text: &str) -> Option<&str> {
    let line = text.lines().next().filter(|line| line.starts_with("#!"))?;
    let mut names = line.split(['/', ' ', '\t', '!']);
    // zsh does not split variables into words, but a script that depends on that would fail under it.
    (!names.any(|name| is_shell(name) || name == "zsh")).then_some(line)
}

fn is_header(line: &str) -> bool {
    let name = line.strip_prefix('[').and_then(|line| line.strip_suffix(']'));
    name.is_some_and(|name| !name.contains(' '))
}

/// Returns whether a line is a TOML assignment that would not be valid in a shell script.
fn is_toml_setting(line: &str) -> bool {
    line.split_once('=').is_some_and(|(key, _)| {
        !is_variable_name(key) && !key.starts_with('-') && is_variable_name(&key.trim_end().replace('-', "_"))
    })
}

/// Returns the variable with the validator's flags if `lines` are a systemd environment file. A file that uses the
/// variable or has other commands is a script instead. Other commands are tolerated beside the packaged service's
/// `FLAGS`, so that they can be reported as lines that systemd drops.
fn flags_variable<'a>(lines: &[&'a str]) -> Option<&'a str> {
    let is_used = |name: &str| {
        let uses = [format!("${name}"), format!("${{{name}")];
        lines.iter().any(|line| uses.iter().any(|text| line.contains(text.as_str())))
    };
    let (mut holders, mut is_continued, mut has_commands) = (Vec::new(), false, false);
    for (index, line) in lines.iter().enumerate() {
        match line.split_once('=').filter(|(name, _)| is_variable_name(name) && name.to_uppercase() == *name) {
            Some((name, value)) => {
                let value = value.trim_start_matches(['"', '\'', ' ', '\\']);
                let value = if value.is_empty() { lines.get(index + 1).copied().unwrap_or_default() } else { value };
                if value.starts_with('-') || (name == "FLAGS" && value.starts_with("run ")) {
                    holders.push(name);
                }
            }
            None => has_commands |= !is_continued && !line.starts_with('-'),
        }
        is_continued = line.ends_with('\\');
    }
    match holders.as_slice() {
        names if names.contains(&"FLAGS") => Some("FLAGS"),
        [name] if !has_commands => Some(*name),
        _other => None,
    }
    .filter(|name| !is_used(name))
}

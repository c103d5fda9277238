//! Where each flag of a start comes from.

use {
    super::{expand, innermost, settings},
    crate::args::Cli,
    clap::{ArgAction, CommandFactory, parser::ValueSource},
    serde::Serialize,
    std::{ffi::OsString, path::PathBuf},
    tandem_env::exit::Failure,
};

#[derive(Serialize, PartialEq, Debug)]
pub struct Given {
    pub flag: String,
    /// Empty for a switch.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub values: Vec<String>,
    #[serde(flatten)]
    pub from: Origin,
}

#[derive(Serialize, PartialEq, Eq, Clone, Debug)]
#[serde(tag = "from", rename_all = "camelCase")]
pub enum Origin {
    CommandLine,
    File { file: PathBuf, line: usize },
    Environment,
    Default,
}

/// All flags that a program started with `words` has, in the order of its help.
pub fn provenance(words: Vec<OsString>) -> Result<Vec<Given>, Failure> {
    let in_file = settings(&words, None)?;
    let matches =
        Cli::command().try_get_matches_from(expand(words)?).map_err(|error| Failure::usage(error.to_string()))?;
    let (command, matches) = innermost(Cli::command(), &matches);
    let file = matches.try_get_one::<PathBuf>("config").ok().flatten();
    let given = command.get_arguments().filter_map(|arg| {
        let long = arg.get_long().filter(|long| !["config", "output"].contains(long))?;
        let id = arg.get_id().as_str();
        let setting = in_file.iter().find(|setting| setting.name == long && !setting.is_overruled);
        let is_switch = matches!(arg.get_action(), ArgAction::SetTrue);
        let from = match (matches.value_source(id)?, setting, file) {
            (ValueSource::DefaultValue, ..) if is_switch => return None,
            (ValueSource::DefaultValue, ..) => Origin::Default,
            (ValueSource::EnvVariable, ..) => Origin::Environment,
            (_, Some(setting), Some(file)) => Origin::File { file: file.clone(), line: setting.line },
            _other => Origin::CommandLine,
        };
        let values = if is_switch { None } else { matches.get_raw(id) };
        let values = values.into_iter().flatten().map(|value| value.to_string_lossy().into_owned()).collect();
        Some(Given { flag: long.to_owned(), values, from })
    });
    Ok(given.collect())
}

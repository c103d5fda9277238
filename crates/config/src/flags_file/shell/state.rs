//! Tracks a shell script's variables along one control-flow path.

use {
    super::STEP,
    crate::flags_file::word::{Field, HOME, Location, UnknownValue, Word},
    std::{
        collections::{BTreeMap, BTreeSet},
        rc::Rc,
    },
};

/// The name of the pseudo-variable in which the script reader keeps a shell script's arguments.
pub const ARGUMENTS: &str = "@";
/// The name of the pseudo-variable in which the script reader keeps a shell script's working folder.
pub const FOLDER: &str = ".";
/// The name of the pseudo-variable that is set while `set -a` exports every assignment.
pub const EXPORT_ALL: &str = "-a";

/// The variables that bash, a login or systemd sets, and that are therefore never assumed to be unset.
const PRESET: &str = "CREDENTIALS_DIRECTORY CACHE_DIRECTORY CONFIGURATION_DIRECTORY EPOCHREALTIME EPOCHSECONDS EUID \
    FUNCNAME GROUPS HOSTNAME HOSTTYPE INVOCATION_ID LANG LINENO LOGNAME LOGS_DIRECTORY MACHTYPE OLDPWD OPTARG OPTIND \
    OSTYPE PATH PIPESTATUS PPID PWD RANDOM REPLY RUNTIME_DIRECTORY SECONDS SHELL SHLVL SRANDOM STATE_DIRECTORY UID USER \
    XDG_RUNTIME_DIR _";

#[derive(Clone, Debug)]
pub enum Value {
    Unset,
    /// The script has not set the variable, but may inherit it from its environment.
    Inherited,
    /// A known value, as the elements of a shell array. A scalar variable has one element.
    Words(Rc<[Word]>),
    Unknown(UnknownValue),
}

impl Value {
    /// Creates the value of a scalar shell variable from `text`.
    pub fn text(text: &str, place: &Location) -> Self {
        Self::Words([Word::new(text, place)].into())
    }

    /// Creates a shell array from expanded words. The whole array is unknown if one of them is.
    pub fn from_fields(fields: &[Field]) -> Self {
        fields.iter().cloned().collect::<Result<_, _>>().map_or_else(Self::Unknown, Self::Words)
    }

    /// Returns the text of a scalar shell variable, or `None` if it is unset or unknown.
    pub fn as_text(&self) -> Option<&str> {
        match self {
            Self::Words(words) => words.first().map(|word| &*word.text),
            Self::Unset | Self::Inherited | Self::Unknown(_) => None,
        }
    }

    /// Makes a shell variable unknown if another branch gives it a different value. Returns whether `self` changed.
    fn merge(&mut self, other: &Self, name: &str, cause: &Location) -> bool {
        let texts = |words: &[Word]| words.iter().map(|word| word.text.clone()).collect::<Vec<_>>();
        let unknown = match (&*self, other) {
            (Self::Unknown(_), _) | (Self::Unset, Self::Unset) | (Self::Inherited, Self::Inherited) => return false,
            (Self::Words(own), Self::Words(other)) if Rc::ptr_eq(own, other) || texts(own) == texts(other) => {
                return false;
            }
            (_, Self::Unknown(unknown)) => UnknownValue { program: None, ..unknown.clone() },
            _different => {
                let subject = match name {
                    FOLDER => "the working folder".to_owned(),
                    name => format!("${name}"),
                };
                cause.unknown(format!("{subject} depends on this condition or loop"))
            }
        };
        *self = Self::Unknown(unknown);
        true
    }
}

#[derive(Clone)]
pub struct Variable {
    pub value: Value,
    pub is_exported: bool,
    /// The script line that set the variable.
    pub place: Location,
}

#[derive(Clone)]
pub struct State {
    pub variables: BTreeMap<String, Variable>,
    /// The value assumed for every variable that the script has not set.
    others: Value,
    /// Whether the script can reach this point, which it cannot after `exit`, `exec` or `return`.
    pub is_reached: bool,
}

impl State {
    /// Returns the state at the start of a script. Variables that it does not set have the value `others`.
    pub fn new(others: Value, place: &Location) -> Self {
        let mut state = Self { variables: BTreeMap::new(), others, is_reached: true };
        state.export("HOME", Value::text(HOME, place), place);
        state.export(FOLDER, Value::Inherited, place);
        state.set(ARGUMENTS, Value::Inherited, place);
        state.set("IFS", Value::text(" \t\n", place), place);
        state
    }

    /// Returns a variable's value. `place` is the line that uses it.
    pub fn get(&self, name: &str, place: &Location) -> Value {
        if let Some(variable) = self.variables.get(name) {
            return variable.value.clone();
        }
        if name == "PWD" {
            let folder = self.get(FOLDER, place);
            if folder.as_text().is_some_and(|folder| folder.starts_with('/') || folder.starts_with(HOME)) {
                return folder;
            }
        }
        if name.starts_with("BASH") || PRESET.split_whitespace().any(|preset| preset == name) {
            return Value::Unknown(place.unknown(format!("${name} gets its value only when the service runs")));
        }
        self.others.clone()
    }

    /// Assigns a variable, which stays exported if it was.
    pub fn set(&mut self, name: &str, value: Value, place: &Location) {
        let exports_all = self.variables.get(EXPORT_ALL).is_some_and(|option| !matches!(option.value, Value::Unset));
        let is_exported = exports_all || self.variables.get(name).is_some_and(|variable| variable.is_exported);
        self.variables.insert(name.to_owned(), Variable { value, is_exported, place: place.clone() });
    }

    /// Assigns a variable and exports it.
    pub fn export(&mut self, name: &str, value: Value, place: &Location) {
        self.variables.insert(name.to_owned(), Variable { value, is_exported: true, place: place.clone() });
    }

    /// Marks a variable as unset, even if the environment had it.
    pub fn unset(&mut self, name: &str, place: &Location) {
        let variable = Variable { value: Value::Unset, is_exported: false, place: place.clone() };
        self.variables.insert(name.to_owned(), variable);
    }

    /// Restores a shell variable to a saved value, or removes it if `variable` is `None`.
    pub fn restore(&mut self, name: String, variable: Option<Variable>) {
        match variable {
            Some(variable) => self.variables.insert(name, variable),
            None => self.variables.remove(&name),
        };
    }

    /// Marks every shell variable as unknown, after a command that may have set any of them.
    pub fn forget_all(&mut self, cause: &UnknownValue) {
        self.others = Value::Unknown(cause.clone());
        for (name, variable) in &mut self.variables {
            if !["HOME", "IFS", ARGUMENTS, FOLDER, EXPORT_ALL].contains(&name.as_str()) {
                variable.value = self.others.clone();
            }
        }
    }

    /// Switches to a child script's state, which has only the exported variables and its own `arguments`.
    pub fn enter_process(&mut self, arguments: Value, place: &Location) {
        let is_array = |value: &Value| matches!(value, Value::Words(words) if words.len() != 1);
        self.variables
            .retain(|name, variable| variable.is_exported && name != EXPORT_ALL && !is_array(&variable.value));
        self.set(ARGUMENTS, arguments, place);
        self.set("IFS", Value::text(" \t\n", place), place);
    }

    /// Changes the working folder as `cd` does.
    pub fn change_folder(&mut self, target: &Field, place: &Location) {
        let folder = match (target, self.get(FOLDER, place)) {
            (Err(unknown), _) => Value::Unknown(unknown.clone()),
            (Ok(word), _) if word.text.starts_with('/') || word.text.starts_with(HOME) => {
                Value::text(&word.text, place)
            }
            (Ok(_), unknown @ Value::Unknown(_)) => unknown,
            (Ok(word), current) => Value::text(&format!("{}/{}", current.as_text().unwrap_or("."), word.text), place),
        };
        let is_too_long = folder.as_text().is_some_and(|folder| folder.len() > 4096);
        let folder = if is_too_long { Value::Unknown(place.unknown("the folder's name is too long")) } else { folder };
        self.export(FOLDER, folder, place);
    }

    /// Joins two paths through a script that split at line `cause`. Variables that differ between them become unknown.
    /// Returns whether `self` changed.
    pub fn merge(&mut self, other: &Self, cause: &Location) -> bool {
        if !other.is_reached {
            return false;
        }
        if !self.is_reached {
            self.clone_from(other);
            return true;
        }
        let mut has_changed = false;
        let names: BTreeSet<String> = self.variables.keys().chain(other.variables.keys()).cloned().collect();
        for name in names {
            let theirs = other.variables.get(&name);
            let value = self.get(&name, cause);
            let place = theirs.map_or(cause, |theirs| &theirs.place).clone();
            let own = self.variables.entry(name.clone()).or_insert(Variable { value, is_exported: false, place });
            own.is_exported |= theirs.is_some_and(|theirs| theirs.is_exported);
            has_changed |= own.value.merge(&other.get(&name, cause), &name, cause);
        }
        self.others.merge(&other.others, "*", cause) || has_changed
    }

    /// Estimates the work of copying the script's variables for a branch and merging them back.
    pub fn size(&self) -> usize {
        let size = |value: &Value| match value {
            Value::Words(words) => words.iter().map(|word| 1 + word.text.len() / STEP).sum(),
            Value::Unset | Value::Inherited | Value::Unknown(_) => 0,
        };
        self.variables.iter().map(|(name, variable)| STEP / 2 + name.len() + size(&variable.value)).sum()
    }
}

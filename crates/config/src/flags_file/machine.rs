//! Finds the installed configuration, and the files that a configuration names, from any working folder.

use {
    super::{
        LEDGER, Setting,
        command_line::flag_of,
        format::{Format, format_of},
    },
    clap::{Arg, Command},
    std::{
        env, fs,
        path::{Path, PathBuf},
    },
    tandem_types::Pubkey,
};

/// The environment variable that overrides the installed configuration's path. An empty value turns the lookup off.
const CONFIG_VARIABLE: &str = "TANDEM_CONFIG";

/// Everything outside the command line that decides which files a command uses.
pub(super) struct Machine {
    pub home: Option<String>,
    /// The folder that relative paths start from. It is empty for the process's own working folder.
    pub working_folder: PathBuf,
    /// The value of `TANDEM_CONFIG`.
    pub named_config: Option<PathBuf>,
    /// The folder in which Tandem's system package keeps the files `flags` and `validator.toml`.
    pub package_folder: PathBuf,
    /// The working folder of the packaged systemd service, which is also its default ledger.
    pub service_folder: PathBuf,
    /// The home folder of the user that the packaged systemd service runs as.
    pub service_home: Option<PathBuf>,
}

impl Machine {
    /// Returns this machine's configuration paths, which follow `packaging/tandem-validator.service`.
    pub fn current(home: Option<&str>) -> Self {
        let users = fs::read_to_string("/etc/passwd").unwrap_or_default();
        let service_user = users.lines().find(|line| line.starts_with("sol:"));
        Self {
            home: home.map(str::to_owned),
            working_folder: PathBuf::new(),
            named_config: env::var_os(CONFIG_VARIABLE).map(PathBuf::from),
            package_folder: "/etc/tandem".into(),
            service_folder: "/var/lib/tandem".into(),
            service_home: service_user.and_then(|line| line.split(':').nth(5)).map(PathBuf::from),
        }
    }

    /// Returns the installed configuration: systemd's environment file if it has flags, or else `validator.toml`.
    pub fn installed_config(&self) -> Option<PathBuf> {
        if let Some(named) = &self.named_config {
            return Some(named.clone()).filter(|named| !named.as_os_str().is_empty());
        }
        let flags = self.package_folder.join("flags");
        if fs::read_to_string(&flags).is_ok_and(|text| format_of(&text) == Format::Environment("FLAGS")) {
            return Some(flags);
        }
        // A file that this user may not look at is returned too, so that the command can say why it is not used.
        Some(self.package_folder.join("validator.toml")).filter(|file| !matches!(file.try_exists(), Ok(false)))
    }

    /// Resolves relative paths and `~/` in a configuration file's `settings` as the validator would, and adds the
    /// default ledger. If the user passed `--config` (`is_typed`), that user's working and home folders come first.
    pub fn locate(&self, program: &Command, file: &Path, is_typed: bool, settings: &mut Vec<Setting>) {
        let is_packaged = file.parent().is_some_and(|folder| is_same_file(folder, &self.package_folder));
        if settings.iter().all(|setting| setting.name != LEDGER) {
            let has_local_ledger = is_typed && self.working_folder.join(LEDGER).exists();
            if is_packaged && !has_local_ledger {
                settings.push(Setting::implied(LEDGER, file, &self.service_folder.to_string_lossy()));
            } else if !is_typed {
                settings.push(Setting::implied(LEDGER, file, LEDGER));
            }
        }
        for setting in settings {
            let Some(arg) = flag_of(program, &setting.name).filter(|arg| takes_path(arg)) else { continue };
            let mut values = setting.values();
            if let Some(delimiter) = arg.get_value_delimiter() {
                values = values.iter().flat_map(|value| value.split(delimiter)).map(str::to_owned).collect();
            }
            let folders = [
                is_typed.then(|| self.working_folder.clone()),
                is_packaged.then(|| self.service_folder.clone()),
                setting.file.parent().map(Path::to_owned),
            ];
            let home = self.home.as_ref().map(PathBuf::from);
            let homes = [home.clone().filter(|_| is_typed || !is_packaged), self.service_home.clone(), home];
            let located = values.into_iter().map(|value| match value.strip_prefix("~/") {
                Some(rest) => first_existing(&homes, rest).unwrap_or(value),
                None if is_relative_path(&value) => first_existing(&folders, &value).unwrap_or(value),
                None => value,
            });
            setting.set_values(located);
        }
    }

    /// Searches for a key file that is not in the working folder, next to the configured keys and configuration file.
    pub fn find_key(&self, name: &str, settings: &[Setting]) -> Option<PathBuf> {
        if !is_relative_path(name) || self.working_folder.join(name).symlink_metadata().is_ok() {
            return None;
        }
        let is_key = |setting: &&Setting| ["identity", "authorized-voter", "vote-account"].contains(&&*setting.name);
        let keys = settings.iter().filter(is_key).flat_map(Setting::values).map(PathBuf::from);
        let neighbors = keys.chain(settings.iter().map(|setting| setting.file.clone()));
        let is_key_file = |path: &PathBuf| tandem_identity::KeyFile::exists(path) && (path.is_file() || !path.exists());
        neighbors.filter_map(|neighbor| Some(neighbor.parent()?.join(name))).find(is_key_file)
    }
}

/// Joins `path` to the first of `folders` in which it exists, or else to the first folder.
fn first_existing(folders: &[Option<PathBuf>], path: &str) -> Option<String> {
    let paths: Vec<PathBuf> = folders.iter().flatten().map(|folder| folder.join(path)).collect();
    paths
        .iter()
        .find(|path| tandem_identity::KeyFile::exists(path))
        .or(paths.first())
        .map(|path| path.to_string_lossy().into_owned())
}

/// Returns whether a flag's value may name a file or a folder.
pub(super) fn takes_path(arg: &Arg) -> bool {
    let kind = arg.get_value_names().and_then(<[_]>::first).map_or("", |name| name.as_str());
    ["DIR", "FILE", "KEYPAIR"].contains(&kind) || arg.get_long() == Some("vote-account")
}

/// Returns whether a flag's value is a relative path, and not an address or `-`.
pub(super) fn is_relative_path(value: &str) -> bool {
    value != "-" && value.parse::<Pubkey>().is_err() && Path::new(value).is_relative()
}

pub(super) fn is_same_file(one: &Path, other: &Path) -> bool {
    one == other || one.canonicalize().is_ok_and(|one| other.canonicalize().is_ok_and(|other| one == other))
}

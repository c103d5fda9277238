//! Adds the agave fallback to a pair's configuration folder, and removes it.
//!
//! A machine's subfolder `fallback` holds only its own settings and its client certificate. The other files of the
//! service are derived from the primary's at each change, so they cannot fall behind.

use {
    super::{Folder, MACHINES, Machine, MachineFile},
    crate::text,
    tandem_config::args::PairFallbackArgs,
    tandem_env::exit::Failure,
    tandem_types::Signer,
    toml::{Table, Value},
};

impl Folder {
    /// Returns the index of the machine on which the fallback service should run.
    pub fn fallback(&self) -> Option<usize> {
        self.machines.iter().position(|machine| machine.has_fallback)
    }

    /// Queues the edits for `--fallback`, if that is given. The same host may be named again with other settings.
    pub fn add_fallback(&mut self, args: &PairFallbackArgs) -> Result<(), Failure> {
        let Some(place) = &args.fallback else { return Ok(()) };
        let (place, host) = text::place("--fallback", place, &self.primary()?.place)?;
        let is_host = |it: &&Machine| it.host().eq_ignore_ascii_case(host) || it.place == place;
        let known = self.current().find(is_host).cloned();
        if let Some(machine) = known.as_ref().filter(|machine| machine.has_validator || machine.is_lost) {
            return Err(Failure::usage(format!("{host} is the {} already", machine.name))
                .remedy("the fallback needs a running machine without a Tandem validator"));
        }
        if let Some(other) = self.current().find(|it| it.has_fallback && !is_host(it) || it.loses_fallback) {
            return Err(Failure::refused(format!("the pair still has a fallback on {}", other.host()))
                .remedy("remove it first with `validator pair apply --no-fallback`"));
        }
        let name = known.as_ref().map_or(OWN_MACHINE, |machine| &machine.name);
        let path = format!("{name}/{SETTINGS}");
        let mut settings = if self.has(&path) { self.text(&path)? } else { DEFAULTS.to_owned() };
        for (variable, given) in [(LEDGER, &args.agave_ledger), (USER, &args.agave_user)] {
            let Some(given) = given else { continue };
            settings = text::set_variable(&settings, variable, check_setting(variable, given)?);
        }
        if !self.has(&path) && self.primary()?.etcd.is_some() {
            self.issue_client_certificate(&format!("{name}/fallback/validator"))?;
        }
        self.write(&path, settings);
        if known.is_none() {
            self.edit(MACHINES, |before| format!("{}\n{name} {place}\n", before.trim_end()))?;
        }
        self.read_machines()
    }

    /// Queues the edits that begin the fallback's removal, and that make etcd refuse its certificate.
    pub fn remove_fallback(&mut self) -> Result<(), Failure> {
        let Some(machine) = self.fallback().map(|index| self.machines[index].clone()) else { return Ok(()) };
        if self.primary()?.etcd.is_some() && !machine.is_lost {
            self.rotate_client_name()?;
        }
        self.write(&format!("{}/{REMOVED}", machine.name), "`validator pair apply` finishes this removal.\n");
        self.read_machines()
    }

    /// Queues the edits that end the fallback's removal from the machine `name`.
    pub fn forget_fallback(&mut self, name: &str) -> Result<(), Failure> {
        let is_kept = |line: &&str| line.split_whitespace().next() != Some(OWN_MACHINE);
        self.edit(MACHINES, |before| before.split_inclusive('\n').filter(is_kept).collect())?;
        for file in [SETTINGS, "fallback/validator.pem", "fallback/validator-key.pem", REMOVED] {
            self.replace(&format!("{name}/{file}"), None);
        }
        Ok(())
    }

    /// Returns the files of the fallback service on `machine`.
    pub(super) fn fallback_files(&self, machine: &Machine) -> Result<Vec<MachineFile>, Failure> {
        let (primary, settings) = (self.primary()?, self.text(&format!("{}/{SETTINGS}", machine.name))?);
        let variables = text::variables(&settings);
        let setting = |name| check_setting(name, variables.get(name).map_or("", String::as_str));
        let mut table = self.shared_keys(primary)?;
        table.insert("ledger".into(), setting(LEDGER)?.into());
        let unit = include_str!("../../../../packaging/pair/tandem-fallback.service").replace("@USER@", setting(USER)?);
        let mut files = vec![("flags", settings.into_bytes()), ("service", unit.into_bytes())];
        for (key, name) in KEY_FILES {
            let (own, shared) =
                (format!("{}/fallback/{name}", machine.name), format!("{}/tandem/{name}", primary.name));
            files.push((name, self.read(if self.has(&own) { &own } else { &shared })?));
            table.insert(key.into(), format!("{FALLBACK_DIR}/{name}").into());
        }
        let toml = format!("# Written by `validator pair` from the primary's validator.toml.\n{table}");
        files.push(("fallback.toml", toml.into_bytes()));
        Ok(files.into_iter().map(|(name, bytes)| MachineFile { source: format!("fallback/{name}"), bytes }).collect())
    }

    /// Returns the settings that the service shares with a validator. Tokens may also stand in its environment file.
    fn shared_keys(&self, validator: &Machine) -> Result<Table, Failure> {
        let (toml, flags) = (validator.toml(), format!("{}/tandem/flags", validator.name));
        let keys = text::keys(&self.text(&toml)?).ok_or_else(|| self.failure(&toml, &"it is not valid TOML"))?;
        let voter = keys.get_key_value("authorized-voter");
        let voter = voter.and_then(|(key, files)| Some((key.clone(), self.newest_voter(validator, files)?)));
        let variables = text::variables(&self.text(&flags).unwrap_or_default()).into_iter();
        let variables = variables.map(|(name, value)| (name.to_lowercase().replace('_', "-"), value.into()));
        let is_notify = |key: &str| NOTIFY_PREFIXES.iter().any(|prefix| key.starts_with(prefix));
        let keys = keys.into_iter().filter(|(key, _)| is_notify(key) || SHARED_KEYS.contains(&key.as_str()));
        Ok(variables.filter(|(key, _)| NOTIFY_VARIABLES.contains(&key.as_str())).chain(keys).chain(voter).collect())
    }

    /// Returns the address of the last of a validator's voters. The service only checks that agave has its key.
    fn newest_voter(&self, validator: &Machine, files: &Value) -> Option<Value> {
        let name = files.as_array().map_or(Some(files), |list| list.last())?.as_str()?.strip_prefix("/etc/tandem/")?;
        let bytes = self.read(&format!("{}/tandem/{name}", validator.name)).ok()?;
        Some(tandem_identity::read_keypair(&mut &bytes[..], name).ok()?.pubkey().to_string().into())
    }

    /// Returns the first machine that has a validator.
    pub fn primary(&self) -> Result<&Machine, Failure> {
        self.current().find(|it| it.has_validator).ok_or_else(|| self.failure(MACHINES, &"it lists no validator"))
    }
}

fn check_setting<'a>(variable: &str, value: &'a str) -> Result<&'a str, Failure> {
    let (is_valid, kind) = match variable {
        USER => (text::is_user(value), "a user name"),
        _ => (
            value.starts_with('/') && !value.contains(|it: char| it.is_control() || "\"'\\".contains(it)),
            "a full path",
        ),
    };
    let flag = variable.to_lowercase().replace('_', "-");
    if is_valid { Ok(value) } else { Err(Failure::usage(format!("--{flag} {value:?} is not {kind}"))) }
}

/// The folder in which the service's files are installed.
pub const FALLBACK_DIR: &str = "/etc/tandem-fallback";
/// The name of a fallback's machine that is not the third one.
pub(super) const OWN_MACHINE: &str = "fallback";
pub(super) const SETTINGS: &str = "fallback/flags";
/// The file that exists while the fallback's removal is unfinished.
pub(super) const REMOVED: &str = "fallback/removed";
const LEDGER: &str = "AGAVE_LEDGER";
const USER: &str = "AGAVE_USER";
const DEFAULTS: &str = "AGAVE_LEDGER=/mnt/ledger\nAGAVE_USER=sol\n\
    # More flags of `validator fallback`, such as --takeover-after.\nFLAGS=\n";
const KEY_FILES: [(&str, &str); 4] = [
    ("identity", "validator-keypair.json"),
    ("etcd-cacert-file", "etcd-ca.pem"),
    ("etcd-cert-file", "validator.pem"),
    ("etcd-key-file", "validator-key.pem"),
];
const SHARED_KEYS: [&str; 8] = [
    "vote-account",
    "cluster",
    "expected-genesis-hash",
    "tower-storage",
    "etcd-endpoint",
    "etcd-endpoints",
    "etcd-domain-name",
    "failover-after-exit",
];
/// The starts of the receivers' keys. `heartbeat-url` is left out, because its silence reports two dead validators.
const NOTIFY_PREFIXES: [&str; 5] = ["telegram-", "slack-", "discord-", "pagerduty-", "notify-"];
const NOTIFY_VARIABLES: [&str; 5] =
    ["telegram-bot-token", "telegram-chat-id", "slack-webhook", "discord-webhook", "pagerduty-integration-key"];

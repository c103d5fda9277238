//! Turns the `config.toml` of Frankendancer (`fdctl`) or Firedancer into flags.

use {
    super::{
        start::Start,
        word::{HOME, Location, Word, shortened},
    },
    std::collections::BTreeMap,
    tandem_env::exit::Failure,
    toml::de::{DeTable, DeValue},
};

/// Firedancer's keys, each with the flag that gets its value. A list repeats the flag, and "" or 0 omits it.
const VALUES: [(&str, &str); 39] = [
    ("consensus.identity_path", "identity"),
    ("paths.identity_key", "identity"),
    ("consensus.vote_account_path", "vote-account"),
    ("paths.vote_account", "vote-account"),
    ("consensus.authorized_voter_paths", "authorized-voter"),
    ("paths.authorized_voter_paths", "authorized-voter"),
    ("consensus.expected_genesis_hash", "expected-genesis-hash"),
    ("consensus.expected_shred_version", "expected-shred-version"),
    ("consensus.wait_for_supermajority_at_slot", "wait-for-supermajority"),
    ("consensus.hard_fork_at_slots", "hard-fork"),
    ("consensus.known_validators", "known-validator"),
    ("snapshots.sources.gossip.allow_list", "known-validator"),
    ("dynamic_port_range", "dynamic-port-range"),
    ("gossip.entrypoints", "entrypoint"),
    ("gossip.port", "gossip-port"),
    ("gossip.host", "gossip-host"),
    ("net.bind_address", "bind-address"),
    ("log.path", "log"),
    ("ledger.path", "ledger"),
    ("ledger.accounts_path", "accounts"),
    ("ledger.limit_size", "limit-ledger-size"),
    ("ledger.account_indexes", "account-index"),
    ("ledger.snapshot_archive_format", "snapshot-archive-format"),
    ("rpc.port", "rpc-port"),
    ("rpc.bind_address", "rpc-bind-address"),
    ("rpc.public_address", "public-rpc-address"),
    ("snapshots.path", "snapshots"),
    ("paths.snapshots", "snapshots"),
    ("snapshots.maximum_full_snapshots_to_retain", "maximum-full-snapshots-to-retain"),
    ("snapshots.max_full_snapshots_to_keep", "maximum-full-snapshots-to-retain"),
    ("snapshots.maximum_incremental_snapshots_to_retain", "maximum-incremental-snapshots-to-retain"),
    ("snapshots.max_incremental_snapshots_to_keep", "maximum-incremental-snapshots-to-retain"),
    ("snapshots.minimum_snapshot_download_speed", "minimal-snapshot-download-speed"),
    ("snapshots.maximum_snapshot_download_abort", "maximum-snapshot-download-abort"),
    ("tiles.shred.additional_shred_destinations_leader", "shred-receiver-address"),
    ("tiles.shred.additional_shred_destinations_retransmit", "shred-retransmit-receiver-address"),
    ("tiles.metric.prometheus_listen_port", "metrics-port"),
    ("tiles.metric.prometheus_listen_address", "metrics-bind-address"),
    ("ledger.account_index_include_keys", "account-index-include-key"),
];

/// Firedancer's boolean keys, each with the value that turns on a flag, and that flag.
const SWITCHES: [(&str, bool, &str); 13] = [
    ("consensus.snapshot_fetch", false, "no-snapshot-fetch"),
    ("consensus.genesis_fetch", false, "no-genesis-fetch"),
    ("snapshots.genesis_download", false, "no-genesis-fetch"),
    ("gossip.port_check", false, "no-port-check"),
    ("ledger.require_tower", true, "require-tower"),
    ("rpc.full_api", true, "full-rpc-api"),
    ("rpc.private", true, "private-rpc"),
    ("rpc.transaction_history", true, "enable-rpc-transaction-history"),
    ("rpc.extended_tx_metadata_storage", true, "enable-extended-tx-metadata-storage"),
    ("rpc.pubsub_enable_block_subscription", true, "rpc-pubsub-enable-block-subscription"),
    ("rpc.pubsub_enable_vote_subscription", true, "rpc-pubsub-enable-vote-subscription"),
    ("rpc.bigtable_ledger_storage", true, "enable-rpc-bigtable-ledger-storage"),
    ("development.gossip.allow_private_address", true, "allow-private-addr"),
];

/// Firedancer's bundle keys with their Tandem flags. They apply only if `tiles.bundle.enabled` is set.
const BUNDLE_VALUES: [(&str, &str); 5] = [
    ("tiles.bundle.url", "block-engine-url"),
    ("tiles.bundle.tip_payment_program_addr", "tip-payment-program-pubkey"),
    ("tiles.bundle.tip_distribution_program_addr", "tip-distribution-program-pubkey"),
    ("tiles.bundle.tip_distribution_authority", "merkle-root-upload-authority"),
    ("tiles.bundle.commission_bps", "commission-bps"),
];

/// Returns whether a TOML file is Firedancer's: it has a known Firedancer key, and no key named like a Tandem flag.
pub fn is_config(table: &DeTable<'_>) -> bool {
    let keys = keys_of(table, "");
    let is_flag =
        |key: &str| key.contains('-') || ["identity", "entrypoint"].contains(&key.rsplit('.').next().unwrap_or(key));
    keys.iter().any(|(key, ..)| key.contains('.') && VALUES.iter().any(|(known, _)| known == key))
        && !keys.iter().any(|(key, ..)| is_flag(key))
}

/// Converts Firedancer's configuration to Tandem's flags. Keys without an equivalent get a note in `start`.
pub fn flags(origin: &Location, text: &str, start: &mut Start) -> Result<Vec<Word>, Failure> {
    let line_starts: Vec<usize> = text.match_indices('\n').map(|(at, _)| at).collect();
    let place_at = |at: usize| origin.at(line_starts.partition_point(|end| *end < at) + 1);
    let table = DeTable::parse(text)
        .map_err(|error| place_at(error.span().map_or(0, |span| span.start)).refuse(error.message()))?;
    let keys = keys_of(table.get_ref(), "").into_iter().map(|(key, at, value)| (key, (place_at(at), value)));
    let mut config = Config { keys: keys.collect(), origin, words: Vec::new(), user: None, name: String::new() };
    config.user = config.text("user")?.map(|user| user.text.to_string());
    config.name = config.text("name")?.map_or("fd1".to_owned(), |name| name.text.to_string());
    if config.name.len() > 256 || config.user.as_ref().is_some_and(|user| user.len() > 256) {
        return Err(origin.refuse("`name` or `user` is too long"));
    }
    let is_frankendancer = !config.keys.keys().any(|key| key.starts_with("paths."));

    VALUES.iter().try_for_each(|(key, flag)| config.take(key, flag))?;
    for (key, value, flag) in SWITCHES {
        if let Some((_, place)) = config.switch(key)?.filter(|(given, _)| *given == value) {
            config.words.push(Word::new(&format!("--{flag}"), &place));
        }
    }
    config.dependent_keys()?;
    config.snapshots()?;
    config.accounts()?;
    config.tiles(start)?;
    config.defaults(is_frankendancer)?;
    if let Some(metrics) = config.text("reporting.solana_metrics_config")? {
        start.add_variable("SOLANA_METRICS_CONFIG", true, &metrics.place);
    }
    let mut others: Vec<_> = config.keys.iter().map(|(key, (place, _))| (place.line, shortened(key))).collect();
    others.sort();
    if let Some((line, _)) = others.first() {
        let keys: Vec<&str> = others.iter().map(|(_, key)| key.as_str()).collect();
        start.note(&origin.at(*line), format!("these keys have no equivalent and are left out: {}", keys.join(", ")));
    }
    Ok(config.words)
}

/// Lists the dotted name, the byte offset and the value of each key in a TOML table.
fn keys_of<'a, 'b>(table: &'a DeTable<'b>, prefix: &str) -> Vec<(String, usize, &'a DeValue<'b>)> {
    let keys = table.iter().flat_map(|(key, value)| {
        let name = format!("{prefix}{}", key.get_ref());
        match value.get_ref() {
            DeValue::Table(inner) if name.len() < 256 => keys_of(inner, &format!("{name}.")),
            value => vec![(name, key.span().start, value)],
        }
    });
    keys.collect()
}

struct Config<'a> {
    /// The Firedancer configuration keys that have not been converted to flags yet.
    keys: BTreeMap<String, (Location, &'a DeValue<'a>)>,
    origin: &'a Location,
    words: Vec<Word>,
    user: Option<String>,
    name: String,
}

impl Config<'_> {
    /// Converts the keys that Firedancer ignores unless another key is set.
    fn dependent_keys(&mut self) -> Result<(), Failure> {
        if self.has("wait-for-supermajority") {
            self.take("consensus.expected_bank_hash", "expected-bank-hash")?;
        }
        if !self.has("account-index-include-key") {
            self.take("ledger.account_index_exclude_keys", "account-index-exclude-key")?;
        }
        let (only_known, place) = self.switch("rpc.only_known")?.unwrap_or((true, self.origin.clone()));
        let allows_any = self.switch("snapshots.sources.gossip.allow_any")?.is_some_and(|(allows, _)| allows);
        if only_known && !allows_any && self.has("known-validator") {
            self.words.push(Word::new("--only-known-rpc", &place));
        }
        Ok(())
    }

    fn snapshots(&mut self) -> Result<(), Failure> {
        let (full, incremental) =
            ("snapshots.full_snapshot_interval_slots", "snapshots.incremental_snapshot_interval_slots");
        if let Some(folder) = self.text("snapshots.incremental_path")? {
            let same = format!("--snapshots={}", folder.text.trim_end_matches('/'));
            if self.words.iter().all(|word| word.text.trim_end_matches('/') != same) {
                self.push("incremental-snapshot-archive-path", &folder);
            }
        }
        match (self.switch("snapshots.enabled")?, self.switch("snapshots.incremental_snapshots")?) {
            (Some((false, place)), _) => self.words.push(Word::new("--no-snapshots", &place)),
            (_, Some((false, place))) => {
                self.words.push(Word::new("--no-incremental-snapshots", &place));
                self.take(full, "snapshot-interval-slots")?;
                self.default("snapshot-interval-slots", "25000");
            }
            _both => {
                self.take(full, "full-snapshot-interval-slots")?;
                self.take(incremental, "snapshot-interval-slots")?;
            }
        }
        Ok(())
    }

    /// Converts Firedancer's accounts path. It names a single file, so Tandem gets the folder of that file.
    fn accounts(&mut self) -> Result<(), Failure> {
        let Some(file) = self.text("paths.accounts")? else { return Ok(()) };
        match file.text.rsplit_once('/') {
            Some((folder, _)) if !folder.is_empty() => self.push("accounts", &Word::new(folder, &file.place)),
            Some(_) | None => self.push("accounts", &Word::new(&format!("{}.tandem", file.text), &file.place)),
        }
        Ok(())
    }

    fn tiles(&mut self, start: &mut Start) -> Result<(), Failure> {
        if self.switch("tiles.bundle.enabled")?.is_some_and(|(is_on, _)| is_on) {
            BUNDLE_VALUES.iter().try_for_each(|(key, flag)| self.take(key, flag))?;
            self.default("commission-bps", "0");
        }
        if self.switch("tiles.rpc.enabled")?.is_some_and(|(is_on, _)| is_on) {
            self.take("tiles.rpc.rpc_listen_port", "rpc-port")?;
            self.take("tiles.rpc.rpc_listen_address", "rpc-bind-address")?;
            self.default("rpc-port", "8899");
            self.default("rpc-bind-address", "127.0.0.1");
            self.words.extend(["--private-rpc", "--full-rpc-api"].map(|flag| Word::new(flag, self.origin)));
        }
        // The GUI's default port is 80, which the packaged service may not open.
        let has_port = self.keys.contains_key("tiles.gui.gui_listen_port");
        if has_port && self.switch("tiles.gui.enabled")?.is_none_or(|(is_on, _)| is_on) {
            if let Some(port) = self.text("tiles.gui.gui_listen_port")?.filter(|port| &*port.text != "0") {
                let moved = port.text.parse::<u16>().ok().filter(|port| *port < 1024).map(|port| port + 18_000);
                if let Some(moved) = moved {
                    let why = "because the packaged service may not open a port below 1024";
                    start
                        .note(&port.place, format!("the dashboard gets port {moved} in place of {}, {why}", port.text));
                }
                let text = moved.map_or_else(|| port.text.to_string(), |moved| moved.to_string());
                self.push("dashboard-port", &Word::new(&text, &port.place));
            }
            self.take("tiles.gui.gui_listen_address", "dashboard-bind-address")?;
        }
        if self.has("metrics-port") || self.has("metrics-bind-address") {
            self.default("metrics-port", "7999");
            self.default("metrics-bind-address", "127.0.0.1");
        }
        Ok(())
    }

    /// Adds flags for Firedancer's default paths, ports and ledger size, so that Tandem fits the machine's setup.
    fn defaults(&mut self, is_frankendancer: bool) -> Result<(), Failure> {
        let base = self.text("scratch_directory")?.or(self.text("paths.base")?);
        let base = match base {
            Some(base) => base.text.to_string(),
            None => self.substitute("/home/{user}/.firedancer/{name}", self.origin)?,
        };
        self.default("identity", &format!("{base}/identity.json"));
        self.default("ledger", &format!("{base}/ledger"));
        self.default("limit-ledger-size", "200000000");
        self.default("gossip-port", "8001");
        match is_frankendancer {
            true => self.default("dynamic-port-range", "8900-9000"),
            false => self.default("snapshots", &format!("{base}/snapshots")),
        }
        Ok(())
    }

    fn take(&mut self, key: &str, flag: &str) -> Result<(), Failure> {
        self.values(key)?.iter().filter(|value| &*value.text != "0").for_each(|value| self.push(flag, value));
        Ok(())
    }

    fn push(&mut self, flag: &str, value: &Word) {
        self.words.push(Word::new(&format!("--{flag}={}", value.text), &value.place));
    }

    fn default(&mut self, flag: &str, value: &str) {
        if !self.has(flag) {
            self.push(flag, &Word::new(value, self.origin));
        }
    }

    fn has(&self, flag: &str) -> bool {
        let start = format!("--{flag}=");
        self.words.iter().any(|word| word.text.starts_with(&start))
    }

    fn text(&mut self, key: &str) -> Result<Option<Word>, Failure> {
        Ok(self.values(key)?.pop())
    }

    /// Returns the non-empty values of a key in Firedancer's configuration, and marks the key as converted.
    fn values(&mut self, key: &str) -> Result<Vec<Word>, Failure> {
        let Some((place, value)) = self.keys.remove(key) else { return Ok(Vec::new()) };
        let values = match value {
            DeValue::Array(values) => values.iter().map(|value| value.get_ref()).collect(),
            single => vec![single],
        };
        let mut words = Vec::new();
        for value in values {
            let text = match value {
                DeValue::String(text) if text.len() <= 4096 => self.substitute(text, &place)?,
                DeValue::Integer(number) if number.radix() == 10 => number.as_str().replace('_', ""),
                _other => return Err(Failure::usage(place.message(format!("`{key}` must be a text or a number")))),
            };
            words.extend((!text.is_empty()).then(|| Word::new(&text, &place)));
        }
        Ok(words)
    }

    fn switch(&mut self, key: &str) -> Result<Option<(bool, Location)>, Failure> {
        match self.keys.remove(key) {
            None => Ok(None),
            Some((place, DeValue::Boolean(value))) => Ok(Some((*value, place))),
            Some((place, _)) => Err(Failure::usage(place.message(format!("`{key}` must be true or false")))),
        }
    }

    /// Expands `{user}` and `{name}` in a Firedancer setting. If no user is set, `/home/{user}` is the home folder.
    fn substitute(&self, text: &str, place: &Location) -> Result<String, Failure> {
        let text = text.replacen("{name}", &self.name, 4);
        let text = match &self.user {
            Some(user) => text.replacen("{user}", user, 4),
            None => text.strip_prefix("/home/{user}").map(|rest| format!("{HOME}{rest}")).unwrap_or(text),
        };
        match text.contains("{user}") {
            true => {
                Err(Failure::usage(place.message("`{user}` is not known")).remedy("add the key `user` to the file"))
            }
            false => Ok(text),
        }
    }
}

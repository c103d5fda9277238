//! Decides who holds the identity and the authorized voters on a validator's machine: see "Where the keys are".
//!
//! The folder stores only that choice, in `tandem/key-custody`. The rest is derived from the key files at each change.

use {
    super::{Folder, Machine, MachineFile},
    crate::text,
    clap::ValueEnum,
    tandem_config::args::KeyCustody,
    tandem_env::exit::Failure,
    tandem_types::{Pubkey, Signer},
    toml::Value,
};

impl Folder {
    /// Queues the edits for `--keys`.
    pub fn set_custody(&mut self, custody: KeyCustody) {
        let validators = self.current().filter(|machine| machine.has_validator);
        for path in validators.map(|machine| format!("{}/{CUSTODY}", machine.name)).collect::<Vec<_>>() {
            self.write(&path, line(custody));
        }
    }

    /// Returns who should hold the keys on `machine`.
    pub fn custody(&self, machine: &Machine) -> Result<KeyCustody, Failure> {
        let path = format!("{}/{CUSTODY}", machine.name);
        if !self.has(&path) {
            return Ok(KeyCustody::Validator);
        }
        KeyCustody::from_str(self.text(&path)?.trim(), false)
            .map_err(|_| self.failure(&path, &"it must say validator, signer or memory"))
    }

    /// Returns the files to send to `machine`. Without a signer there, keys that may be on disk go to the validator.
    pub fn files_for(&self, machine: &Machine, has_signer: bool) -> Result<Vec<MachineFile>, Failure> {
        let custody = match self.custody(machine)? {
            KeyCustody::Signer if !has_signer => KeyCustody::Validator,
            wanted => wanted,
        };
        let mut files = self.files(machine)?;
        files.iter_mut().filter(|file| file.source == CUSTODY).for_each(|file| file.bytes = line(custody));
        if custody == KeyCustody::Validator {
            return Ok(files);
        }
        let in_use = self.staked_keys(machine)?;
        for file in std::mem::take(&mut files) {
            let name = file.source.strip_prefix("tandem/").unwrap_or_default();
            let is_in_use = in_use.iter().any(|key| key == name);
            // A former voter must not fall back to the validator's user.
            let is_staked = is_in_use || name == IDENTITY || name.starts_with("authorized-voter-");
            if is_staked {
                let key =
                    tandem_identity::read_keypair(&mut &file.bytes[..], &format!("{}/{}", machine.name, file.source));
                let marker = format!("{} {SOCKET}\n", key.map_err(Failure::usage)?.pubkey());
                files.push(MachineFile { source: format!("{}{MARKER}", file.source), bytes: marker.into() });
            }
            if is_in_use {
                files.push(MachineFile { source: format!("signer/{name}"), bytes: file.bytes.clone() });
            }
            if !is_staked || custody == KeyCustody::Signer {
                files.push(file);
            }
        }
        Ok(files)
    }

    /// Returns the file names of the identity and the voters that a machine's configuration uses.
    fn staked_keys(&self, machine: &Machine) -> Result<Vec<String>, Failure> {
        let toml = machine.toml();
        let content = self.text(&toml)?;
        content.parse::<toml::Table>().map_err(|error| self.failure(&toml, &error))?;
        let keys = text::keys(&content).unwrap_or_default();
        if keys.get("vote-account").and_then(Value::as_str).is_some_and(|it| it.parse::<Pubkey>().is_err()) {
            return Err(self.failure(&toml, &"the signer needs vote-account as an address, and not as a file"));
        }
        let values = ["identity", "authorized-voter"].into_iter().filter_map(|name| keys.get(name));
        let paths = values.flat_map(|value| value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice));
        let name = |path: &str| {
            let name =
                path.strip_prefix("/etc/tandem/").filter(|it| self.has(&format!("{}/tandem/{it}", machine.name)));
            name.map(str::to_owned).ok_or_else(|| {
                self.failure(&toml, &format!("the signer cannot get {path}, which is not in the pair's folder"))
                    .remedy("put the key beside that file and name it as /etc/tandem/NAME, or use --keys validator")
            })
        };
        paths.filter_map(Value::as_str).filter(|path| !path.ends_with(UNSTAKED)).map(name).collect()
    }
}

impl MachineFile {
    /// Returns whether this is a key, other than the standby's own, that `files` leave to the validator's user.
    pub fn is_exposed_key(&self, files: &[Self]) -> bool {
        let is_marked = files.iter().any(|file| file.source.strip_suffix(MARKER) == Some(&self.source));
        let is_key = tandem_identity::read_keypair(&mut &self.bytes[..], "").is_ok();
        is_key && !is_marked && self.source.starts_with("tandem/") && !self.source.ends_with(UNSTAKED)
    }

    /// Returns the address of this file's key, if it is one for the signer's memory.
    pub fn signer_key(&self) -> Option<String> {
        let name = self.source.strip_prefix("signer/")?;
        Some(tandem_identity::read_keypair(&mut &self.bytes[..], name).ok()?.pubkey().to_string())
    }
}

fn line(custody: KeyCustody) -> Vec<u8> {
    format!("{custody:?}\n").to_lowercase().into()
}

/// The suffix of the file that tells a validator to ask the signer instead of opening a key file.
pub const MARKER: &str = ".signer";
pub const CUSTODY: &str = "tandem/key-custody";
const IDENTITY: &str = "validator-keypair.json";
/// The standby's own key, which it needs to start while the signer is empty.
const UNSTAKED: &str = "/secondary-validator-keypair.json";
const SOCKET: &str = "/run/tandem-signer/socket";

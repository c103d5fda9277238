//! The configuration folder from `validator pair init`, which holds the desired files of a failover pair's machines.
//!
//! A `validator pair` command edits it in memory, and writes the edits only once its plan and checks have passed.

mod certificates;
mod fallback;
mod keys;
#[cfg(test)]
mod tests;

pub use {
    certificates::DOMAIN,
    fallback::FALLBACK_DIR,
    keys::{CUSTODY, MARKER},
};

use {
    crate::{
        firewall::{self, Hosts},
        text::{self, Settings},
    },
    std::{
        collections::BTreeSet,
        fs::{self, File, TryLockError},
        os::unix::fs::PermissionsExt,
        path::{Path, PathBuf},
    },
    tandem_env::{exit::Failure, write_durably},
};

pub struct Folder {
    pub dir: PathBuf,
    /// The pair's machines, followed by those that `pair replace` has not finished removing.
    pub machines: Vec<Machine>,
    /// The file edits that are not written to disk yet, in order. `None` removes a file.
    edits: Vec<(PathBuf, Option<Vec<u8>>)>,
    lock: Option<File>,
}

#[derive(Clone, Debug)]
pub struct Machine {
    /// The machine's name and subfolder: `primary`, `secondary`, `third` or `fallback`.
    pub name: String,
    /// The ssh destination, as `USER@HOST`.
    pub place: String,
    /// The variables in this machine's `etcd/default`, or `None` if the operator manages etcd.
    pub etcd: Option<Settings>,
    pub has_validator: bool,
    /// Whether the fallback service should run here, beside the operator's agave.
    pub has_fallback: bool,
    /// Whether the fallback service is being removed from this machine.
    pub loses_fallback: bool,
    pub is_retired: bool,
    /// Whether `pair rescue` has declared this machine lost. It is never contacted, and stays listed until replaced.
    pub is_lost: bool,
}

pub struct MachineFile {
    /// The file's path within this machine's subfolder of the pair's configuration folder.
    pub source: String,
    pub bytes: Vec<u8>,
}

impl Folder {
    /// Reads the pair's configuration folder, and changes nothing.
    pub fn open(dir: &Path) -> Result<Self, Failure> {
        let dir = dir.canonicalize().ok().filter(|dir| dir.join(MACHINES).exists()).ok_or_else(|| {
            Failure::usage(format!("{} is not the folder of a pair", dir.display()))
                .remedy("run this where `validator pair init` has written pair/, or name that folder with --dir")
        })?;
        let mut folder = Self { dir, machines: Vec::new(), edits: Vec::new(), lock: None };
        folder.read_machines()?;
        Ok(folder)
    }

    /// Reads and locks the pair's configuration folder. No other command can change the pair until it is dropped.
    pub fn lock(dir: &Path) -> Result<Self, Failure> {
        let mut folder = Self::open(dir)?;
        let file = File::open(&folder.dir).map_err(|error| folder.failure("", &error))?;
        // A file system without locks is no obstacle, because each machine is locked too.
        if let Err(TryLockError::WouldBlock) = file.try_lock() {
            return Err(Failure::refused(format!("another `validator pair` command is using {}", dir.display()))
                .remedy("wait until it has ended"));
        }
        folder.lock = Some(file);
        folder.read_machines()?;
        Ok(folder)
    }

    /// Reads the list of machines again, including the edits that are not written to disk yet.
    pub fn read_machines(&mut self) -> Result<(), Failure> {
        self.machines.clear();
        for (file, is_retired) in [(MACHINES, false), (RETIRED, true)] {
            let text = if self.has(file) { self.text(file)? } else { String::new() };
            for line in text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#')) {
                let mut words = line.split_whitespace();
                let (name, place) = (words.next().unwrap_or_default(), words.next().unwrap_or("-"));
                let [has_fallback, loses_fallback] =
                    [fallback::SETTINGS, fallback::REMOVED].map(|file| self.has(&format!("{name}/{file}")));
                if place.starts_with('-') || name.contains(['/', '.']) || !has_fallback && !self.dir.join(name).is_dir()
                {
                    return Err(self.failure(file, &format!("{line:?} is not a machine's subfolder and USER@HOST")));
                }
                let settings = format!("{name}/etcd/default");
                let etcd = self.has(&settings).then(|| self.text(&settings)).transpose()?;
                self.machines.push(Machine {
                    name: name.to_owned(),
                    place: place.to_owned(),
                    etcd: etcd.as_deref().map(text::variables),
                    has_validator: self.has(&format!("{name}/tandem")),
                    has_fallback: has_fallback && !loses_fallback && !is_retired,
                    loses_fallback,
                    is_retired,
                    is_lost: if is_retired { words.next() == Some(LOST) } else { self.has(&format!("{name}/{LOST}")) },
                });
            }
        }
        Ok(())
    }

    /// Returns the index of the machine with this name.
    pub fn find(&self, name: &str) -> Result<usize, Failure> {
        self.machines.iter().position(|machine| machine.name == name).ok_or_else(|| {
            let names: Vec<&str> = self.current().map(|machine| machine.name.as_str()).collect();
            Failure::usage(format!("{name} is none of: {}", names.join(" ")))
        })
    }

    /// Returns the pair's machines, without those that are being replaced.
    pub fn current(&self) -> impl Iterator<Item = &Machine> {
        self.machines.iter().filter(|machine| !machine.is_retired)
    }

    /// Returns the files in the pair's configuration folder that belong to `machine`, whoever holds its keys.
    pub fn files(&self, machine: &Machine) -> Result<Vec<MachineFile>, Failure> {
        let own = Path::new(&machine.name);
        let mut sources: BTreeSet<String> =
            ["sysctl.conf", "wait-for-migration", FIREWALL, PAIR_PORT].map(String::from).into();
        for part in ["etcd", "tandem"] {
            let stored = fs::read_dir(self.dir.join(own).join(part)).into_iter().flatten().flatten();
            let edited = self.edits.iter().filter(|(path, _)| path.parent() == Some(&own.join(part)));
            let paths = stored.map(|entry| entry.path()).chain(edited.map(|(path, _)| path.clone()));
            let names = paths.filter_map(|path| path.file_name()?.to_str().map(str::to_owned));
            let is_installed = |name: &String| !name.starts_with('.') && !name.ends_with(".new");
            sources.extend(names.filter(is_installed).map(|name| format!("{part}/{name}")));
        }
        let sources = sources.into_iter().map(|source| (format!("{}/{source}", machine.name), source));
        let present = sources.filter(|(path, _)| self.has(path));
        let stored = present.map(|(path, source)| Ok(MachineFile { source, bytes: self.read(&path)? }));
        let derived = if machine.has_fallback { self.fallback_files(machine)? } else { Vec::new() };
        stored.chain(derived.into_iter().map(Ok)).collect()
    }

    /// Returns whether `path` exists in the pair's configuration folder, even as a broken symbolic link.
    pub fn has(&self, path: &str) -> bool {
        self.edit_of(Path::new(path)).map_or_else(|| self.dir.join(path).symlink_metadata().is_ok(), Option::is_some)
    }

    /// Reads a file of the pair's configuration folder, following symbolic links.
    pub fn read(&self, path: &str) -> Result<Vec<u8>, Failure> {
        if let Some(Some(bytes)) = self.edit_of(Path::new(path)).or_else(|| self.edit_of(&self.resolve(path))) {
            return Ok(bytes.clone());
        }
        tandem_env::limits::read_file(self.dir.join(path), FILE_BYTES_MAX).map_err(|error| {
            match self.dir.join(path).read_link() {
                Ok(target) => self.failure(path, &format!("the file that it links to, {}: {error}", target.display())),
                Err(_) => self.failure(path, &error),
            }
        })
    }

    /// Reads a UTF-8 file of the pair's configuration folder, and strips a leading byte order mark.
    pub fn text(&self, path: &str) -> Result<String, Failure> {
        let text = String::from_utf8(self.read(path)?).map_err(|_| self.failure(path, &"it is not UTF-8 text"))?;
        Ok(text.trim_start_matches('\u{feff}').to_owned())
    }

    /// Queues a write of the file at `path` until `commit`. If `path` is a symbolic link, its target is written.
    pub fn write(&mut self, path: &str, bytes: impl Into<Vec<u8>>) {
        self.edits.push((self.resolve(path), Some(bytes.into())));
    }

    /// Queues replacing `path` with `bytes`, or removing it for `None`. A symbolic link's target is left untouched.
    pub fn replace(&mut self, path: &str, bytes: Option<Vec<u8>>) {
        self.edits.push((path.into(), bytes));
    }

    /// Queues a rewrite of a text file in the pair's configuration folder, with `change` applied to its content.
    pub fn edit(&mut self, path: &str, change: impl FnOnce(&str) -> String) -> Result<(), Failure> {
        let before = self.text(path)?;
        Some(change(&before)).filter(|after| *after != before).into_iter().for_each(|after| self.write(path, after));
        Ok(())
    }

    /// Regenerates each machine's nftables file, except one from which the operator has removed Tandem's header line.
    pub fn update_firewalls(&mut self, creates_missing: bool) -> Result<(), Failure> {
        let machines: Vec<Machine> = self.current().cloned().collect();
        let present = || machines.iter().filter(|machine| !machine.is_lost);
        let validators: Vec<&str> = present().filter(|it| it.has_validator).map(Machine::host).collect();
        let members: Vec<&str> = present().filter(|it| it.etcd.is_some()).map(Machine::host).collect();
        let fallback = present().find(|it| it.has_fallback).map(Machine::host);
        let hosts = Hosts { validators: &validators, members: &members, fallback };
        for machine in machines.iter().filter(|machine| !machine.is_only_fallback()) {
            let path = format!("{}/{FIREWALL}", machine.name);
            let before = self.has(&path).then(|| self.text(&path)).transpose()?;
            if before.as_ref().map_or(creates_missing, |text| text.starts_with(firewall::HEADER)) {
                let toml = machine.has_validator.then(|| self.text(&machine.toml())).transpose()?;
                let port = firewall::ssh_port(before.as_deref().unwrap_or_default());
                let after = firewall::rules(&hosts, toml.as_deref(), port);
                if before.as_ref() != Some(&after) {
                    self.write(&path, after);
                }
            }
        }
        Ok(())
    }

    /// Queues this version of the folder's scripts that run as root. A replaced one stays as `FILE.before`.
    pub fn update_scripts(&mut self) {
        let installers = self.current().map(|machine| (format!("{}/install", machine.name), crate::ssh::MACHINE));
        let scripts: Vec<_> = installers.chain([("history.sh".to_owned(), HISTORY_SCRIPT)]).collect();
        for (path, script) in scripts {
            if let Some(before) = self.read(&path).ok().filter(|before| before != script.as_bytes()) {
                self.write(&format!("{path}.before"), before);
                self.write(&path, script);
            }
        }
    }

    /// Writes the pending file edits to disk in their order, each one durably.
    pub fn commit(&mut self) -> Result<(), Failure> {
        for (path, bytes) in std::mem::take(&mut self.edits) {
            let path = self.dir.join(path);
            if let Some(parent) = path.parent().filter(|_| bytes.is_some()) {
                fs::create_dir_all(parent)
                    .map_err(|error| Failure::failed(format!("{}: {error}", parent.display())))?;
            }
            match bytes {
                Some(bytes) => {
                    write_durably(&path, &bytes)
                        .map_err(|error| Failure::caused(tandem_env::exit::Status::Failed, &error))?;
                    if path.ends_with("install") {
                        fs::set_permissions(&path, fs::Permissions::from_mode(0o700))
                            .map_err(|error| Failure::failed(format!("{}: {error}", path.display())))?;
                    }
                }
                None if path.symlink_metadata().is_err() => {}
                None => {
                    fs::remove_file(&path).map_err(|error| Failure::failed(format!("{}: {error}", path.display())))?
                }
            }
        }
        Ok(())
    }

    fn edit_of(&self, path: &Path) -> Option<&Option<Vec<u8>>> {
        self.edits.iter().rev().find(|(edited, _)| edited == path).map(|(_, bytes)| bytes)
    }

    /// Resolves the symbolic links in `path`. The result is relative if it is within the pair's folder.
    fn resolve(&self, path: &str) -> PathBuf {
        let Ok(real) = self.dir.join(path).canonicalize() else { return path.into() };
        real.strip_prefix(&self.dir).map_or_else(|_| real.clone(), Path::to_owned)
    }

    fn failure(&self, path: &str, why: &dyn std::fmt::Display) -> Failure {
        Failure::usage(format!("{}: {why}", self.dir.join(path).display()))
    }
}

impl Machine {
    /// Returns the machine's name as it is shown to the operator.
    pub fn label(&self) -> String {
        if self.is_retired { format!("old {}", self.name) } else { self.name.clone() }
    }

    /// Returns true for the fallback's own machine, which has neither a validator nor an etcd member.
    pub fn is_only_fallback(&self) -> bool {
        self.name == fallback::OWN_MACHINE && !self.has_validator && self.etcd.is_none()
    }

    /// Returns the host at which the other machines reach this one, which may differ from its ssh host.
    pub fn host(&self) -> &str {
        let for_ssh = || self.place.rsplit('@').next().unwrap_or_default();
        text::host_and_port(self.peer_url()).filter(|_| !self.is_retired).map_or_else(for_ssh, |(host, _)| host)
    }

    /// Returns the URL at which the other etcd members reach this machine's member.
    pub fn peer_url(&self) -> &str {
        self.setting("ETCD_INITIAL_ADVERTISE_PEER_URLS")
    }

    /// Returns an environment variable of this machine's etcd, or an empty string.
    pub fn setting(&self, name: &str) -> &str {
        self.etcd.as_ref().and_then(|settings| settings.get(name)).map_or("", String::as_str)
    }

    /// Returns the path of this machine's `validator.toml` within the pair's folder.
    pub fn toml(&self) -> String {
        format!("{}/tandem/validator.toml", self.name)
    }
}

impl MachineFile {
    /// Returns where the file is installed, if it belongs to etcd, the validator or the fallback.
    pub fn target(&self) -> Option<String> {
        match self.source.split_once('/').or((self.source == PAIR_PORT).then_some(("", PAIR_PORT)))? {
            ("etcd", "default") => Some(ETCD_SETTINGS.to_owned()),
            ("etcd", SANDBOX) => Some(format!("/etc/systemd/system/etcd.service.d/{SANDBOX}")),
            ("etcd", name) => name.ends_with(".pem").then(|| format!("/etc/etcd/{name}")),
            ("fallback", "service") => Some("/etc/systemd/system/tandem-fallback.service".to_owned()),
            ("fallback", name) => Some(format!("{FALLBACK_DIR}/{name}")),
            ("signer", _) => None,
            (_, name) => Some(format!("/etc/tandem/{name}")),
        }
    }
}

/// The file that lists each machine's name and ssh destination.
pub const MACHINES: &str = "machines";
/// The file that lists the name and ssh destination of each machine that an unfinished `pair replace` removes.
pub const RETIRED: &str = "retired";
/// The word that marks a machine as never to be contacted: a file name in its subfolder, or a field in `retired`.
pub const LOST: &str = "lost";
/// The file that exists while `pair rescue` is unfinished.
pub const RESCUE: &str = "rescue.json";
pub const FIREWALL: &str = "nftables.conf";
pub const ETCD_SETTINGS: &str = "/etc/default/etcd";
/// The drop-in that confines etcd's service.
pub const SANDBOX: &str = "sandbox.conf";
pub const DATA_DIR: &str = "ETCD_DATA_DIR";
pub const PEER_NAME: &str = "ETCD_PEER_CERT_ALLOWED_HOSTNAME";
/// The file with the name that the pair's port demands. It is installed after both validators' certificates.
pub const PAIR_PORT: &str = tandem_etcd::PairTls::NAME_FILE;
pub const TOKEN: &str = "ETCD_INITIAL_CLUSTER_TOKEN";
pub const HISTORY_SCRIPT: &str = include_str!("../../../packaging/pair/history.sh");
const FILE_BYTES_MAX: u64 = 16 << 20;

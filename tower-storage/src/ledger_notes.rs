//! Defines files in the ledger folder that tell later runs and tools which vote store and hard fork a validator uses.

use {
    crate::store::ChainFork,
    serde::{Deserialize, Serialize},
    std::{
        collections::BTreeMap,
        fs::{self, File, TryLockError},
        io,
        path::{Path, PathBuf},
    },
    tandem_types::{Hash, Pubkey},
};

/// The kind of vote store, `file` or `etcd`, that each identity was last used with in a ledger folder.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct LastStores(pub BTreeMap<String, String>);

impl LastStores {
    /// Returns the path of the file that lists each identity's last kind of vote store.
    pub fn path(ledger: &Path) -> PathBuf {
        ledger.join("tower-storage")
    }

    /// Reads each identity's last kind of vote store. Tolerates a missing file and lines without an identity.
    pub fn read(ledger: &Path) -> io::Result<Self> {
        let text = match fs::read_to_string(Self::path(ledger)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => String::new(),
            other => other?,
        };
        let line = |line: &str| {
            let (identity, kind) = line.split_once(' ')?;
            identity.parse::<Pubkey>().ok()?;
            Some((identity.to_owned(), kind.trim().to_owned()))
        };
        Ok(Self(text.lines().filter_map(line).collect()))
    }

    /// Returns whether the identity was last used with etcd, or with a kind of vote store unknown to this version.
    pub fn is_shared(&self, identity: &Pubkey) -> bool {
        self.0.get(&identity.to_string()).is_some_and(|kind| kind != "file")
    }

    /// Serializes each identity's last kind of vote store, one per line.
    pub fn encode(&self) -> String {
        self.0.iter().map(|(identity, kind)| format!("{identity} {kind}\n")).collect()
    }
}

/// The chain and vote store folder of the validator that last used a ledger folder, saved in `vote-chain.json`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct LastRun {
    /// The genesis hash in base58.
    pub genesis_hash: String,
    pub chain: ChainFork,
    /// The folder of the file-based vote store, if `--tower` named one.
    pub store_folder: Option<String>,
    /// Whether the validator that last used this ledger folder is still running.
    #[serde(skip)]
    pub is_running: bool,
}

impl LastRun {
    /// Returns the path of the file that describes the ledger folder's latest validator, which locks it while running.
    pub fn path(ledger: &Path) -> PathBuf {
        ledger.join("vote-chain.json")
    }

    /// Reads the description of the latest validator run. Returns `None` if it is missing or of another cluster.
    pub fn read(ledger: &Path, genesis_hash: &Hash) -> io::Result<Option<Self>> {
        let file = match File::open(Self::path(ledger)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            other => other?,
        };
        let run: Self = serde_json::from_reader(io::BufReader::new(&file))?;
        let is_running = matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock));
        Ok(Some(Self { is_running, ..run }).filter(|run| run.genesis_hash == genesis_hash.to_string()))
    }

    /// Serializes the description of this validator run.
    pub fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("invariant: numbers and strings always encode")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_run_counts_as_running_only_while_its_file_is_locked() {
        let (folder, genesis_hash) = (tempfile::tempdir().unwrap(), Hash::default());
        let read = || LastRun::read(folder.path(), &genesis_hash);
        assert_eq!(read().unwrap(), None);
        let chain = ChainFork { last: Some(20), shred_version: Some(7), ..ChainFork::default() };
        let run = LastRun { genesis_hash: genesis_hash.to_string(), chain, store_folder: None, is_running: false };
        fs::write(LastRun::path(folder.path()), run.encode()).unwrap();
        let validator = File::open(LastRun::path(folder.path())).unwrap();
        validator.lock().unwrap();
        assert!(read().unwrap().unwrap().is_running);
        validator.unlock().unwrap();
        assert_eq!(read().unwrap(), Some(run));
        assert_eq!(LastRun::read(folder.path(), &Hash::new_from_array([1; 32])).unwrap(), None);
        fs::write(LastRun::path(folder.path()), "{").unwrap();
        assert!(read().is_err());
    }
}

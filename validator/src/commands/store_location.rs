//! Locates and opens an identity's vote store for a command, from the same flags that the validator uses.

use {
    crate::{args::StoreLocationArgs, config::tower_storage},
    std::{path::Path, time::Duration},
    tandem_env::{
        exit::{Failure, Status},
        random_instance_id,
    },
    tandem_etcd::EtcdKv,
    tandem_fence::{client::Limits, kv::Kv},
    tandem_genesis::{GENESIS_FILE, Genesis},
    tandem_identity::{KeyFile, read_address},
    tandem_node::config::{Config, TowerStorage},
    tandem_tower_storage::{FileKv, FileKvReader, StoreError, SystemRetryClock, VoteStore, VoteStoreConfig},
    tandem_types::{Hash, Pubkey},
};

/// The location of a vote history: a vote store, a genesis hash and an identity.
pub struct StoreLocation {
    pub genesis_hash: Hash,
    pub identity: Pubkey,
    storage: TowerStorage,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Access {
    Read,
    Write,
}

impl StoreLocation {
    /// Locates the vote store from a command's flags. Fails without `--identity`.
    pub fn new(ledger: &Path, args: &StoreLocationArgs) -> Result<Self, Failure> {
        let Some(identity) = args.identity.as_deref() else {
            return Err(Failure::usage("no --identity is given")
                .remedy("give --identity with the address or the keypair file of the vote account's identity"));
        };
        Self::of(ledger, args, address("--identity", identity)?)
    }

    /// Locates the vote store from a command's flags, for an identity that the caller already knows.
    pub fn of(ledger: &Path, args: &StoreLocationArgs, identity: Pubkey) -> Result<Self, Failure> {
        let storage = tower_storage(ledger, &args.store)?;
        Ok(Self { genesis_hash: genesis_hash(ledger, args.genesis_hash.as_deref())?, identity, storage })
    }

    /// Locates the vote store of the identity that a validator is started with.
    pub fn of_start(config: &Config) -> Result<Self, Failure> {
        let genesis_hash = config.expected_genesis_hash.map_or_else(|| genesis_hash(&config.ledger, None), Ok)?;
        Ok(Self { genesis_hash, identity: config.keys.identity.pubkey(), storage: config.tower_storage.clone() })
    }

    /// Opens the vote store. Fails if etcd is unreachable, or if a file store is locked and `access` is `Write`.
    pub fn open(&self, access: Access, vote_account: Option<Pubkey>) -> Result<VoteStore, Failure> {
        let (kv, mirror): (Box<dyn Kv>, bool) = match (&self.storage, access) {
            (TowerStorage::File { dir }, Access::Read) => (Box::new(FileKvReader::new(dir)), false),
            (TowerStorage::File { dir }, Access::Write) => {
                (Box::new(FileKv::open(dir).map_err(|error| Failure::caused(Status::Refused, &error))?), false)
            }
            (TowerStorage::Etcd { options, mirror_agave_keys }, Access::Read | Access::Write) => {
                let kv = EtcdKv::open(options.clone()).map_err(|error| Failure::caused(Status::Usage, &error))?;
                kv.check(CHECK_DEADLINE).map_err(|error| Failure::caused(Status::StoreLost, &error))?;
                (Box::new(kv), *mirror_agave_keys)
            }
        };
        let opening = VoteStoreConfig {
            genesis_hash: self.genesis_hash,
            identity: self.identity,
            vote_account,
            instance: random_instance_id(),
            limits: Limits { call_deadline: Duration::from_secs(1), write_timeout: Duration::from_secs(5) },
        };
        let store = VoteStore::open(kv, Box::new(SystemRetryClock::start()), opening).find_account();
        Ok(if mirror { store.mirror_agave() } else { store })
    }
}

/// Converts a vote store error to a CLI failure, whose exit status tells an unreachable from a quarantined store.
pub fn store_failure(error: &StoreError) -> Failure {
    let status = match error {
        StoreError::Unavailable { .. } => Status::StoreLost,
        StoreError::Quarantined { .. } => Status::Refused,
        StoreError::Fenced { .. } => Status::Fenced,
        StoreError::NotOwner => Status::Failed,
    };
    Failure::caused(status, error)
}

/// Parses an address, or reads the public key of a keypair file.
pub fn address(flag: &str, text: &str) -> Result<Pubkey, Failure> {
    if let Ok(address) = text.parse() {
        return Ok(address);
    }
    if !KeyFile::exists(Path::new(text)) {
        return Err(Failure::usage(format!("{flag} {text}: neither an address nor a keypair file"))
            .remedy("give an address in base58, or the path of a keypair file"));
    }
    read_address(Path::new(text))
}

/// Parses the `given` genesis hash, or else reads it from the genesis in `ledger`.
pub fn genesis_hash(ledger: &Path, given: Option<&str>) -> Result<Hash, Failure> {
    if let Some(text) = given {
        return text.parse().map_err(|error| {
            Failure::usage(format!("--genesis-hash {text}: {error}"))
                .remedy("give it in base58, as `solana genesis-hash` prints it")
        });
    }
    let file = ledger.join(GENESIS_FILE);
    let genesis = Genesis::load(ledger).map_err(|error| {
        Failure::usage(format!("the vote store's keys need the genesis hash, but {}: {error}", file.display()))
            .remedy("name the ledger folder with --ledger, or give --genesis-hash")
    })?;
    Ok(genesis.hash)
}

const CHECK_DEADLINE: Duration = Duration::from_secs(5);

//! Opens the vote store's backend, which is a locked folder or etcd.

use {
    super::{
        last_seen_file, last_store,
        watch::{self, WatchGeneration},
    },
    crate::{
        config::{Config, TowerStorage},
        topology::RoleInput,
    },
    arc_swap::ArcSwapOption,
    std::{
        path::{Path, PathBuf},
        sync::{Arc, atomic::AtomicU64},
        time::Duration,
    },
    tandem_admin::store_inspector::{SharedIdentity, StoreInspector},
    tandem_env::{
        BlockingSender,
        exit::{Failure, Status},
    },
    tandem_etcd::{CheckError, EndpointMetrics, EtcdKv},
    tandem_failover::{OpenStore, check_store_at_start},
    tandem_fence::{
        Keys,
        client::Limits,
        kv::{Kv, Op, Txn},
    },
    tandem_role::OnLoss,
    tandem_tower_storage::{ChainFork, FileKv, LastRun, LastSeen, SystemRetryClock, VoteStore, VoteStoreConfig},
    tandem_types::{Hash, InstanceId, Pubkey},
};

#[derive(Clone)]
pub enum Store {
    File(PathBuf),
    Etcd {
        kv: EtcdKv,
        mirror_agave_keys: bool,
        /// The number of etcd watches started so far. Only the newest one's events are forwarded.
        watched: Arc<AtomicU64>,
    },
}

/// The timeout of one vote store transaction. `--etcd-write-timeout` limits a whole operation with its retries.
pub const CALL_DEADLINE: Duration = Duration::from_millis(1_000);
/// A start waits this long for etcd's first answer.
const CHECK_DEADLINE: Duration = Duration::from_secs(5);
/// The most keys scanned to learn which identity a file vote store belongs to. A real store has far fewer.
const SCANNED_KEYS_MAX: u32 = 10_000;

/// Opens and checks the vote store, so that a wrong certificate is reported now and not at the first vote. With
/// `--on-store-loss standby`, a node starts during an outage of etcd and follows the chain meanwhile.
pub fn open(config: &Config, _runtime: &tokio::runtime::Runtime) -> Result<Store, Failure> {
    match &config.tower_storage {
        TowerStorage::File { dir } => Ok(Store::File(dir.clone())),
        TowerStorage::Etcd { options, mirror_agave_keys } => {
            let kv = EtcdKv::open(options.clone()).map_err(|error| Failure::caused(Status::Usage, &error))?;
            match kv.check(CHECK_DEADLINE) {
                Ok(report) => report.warnings.iter().for_each(|warning| tracing::warn!("{warning}")),
                Err(error @ CheckError::NoMember { is_outage: true, .. })
                    if config.roles.on_store_loss == OnLoss::Standby =>
                {
                    tracing::error!("this node follows the chain, and cannot vote until etcd answers; {error}");
                }
                Err(error) => return Err(Failure::caused(Status::StoreLost, &error)),
            }
            Ok(Store::Etcd { kv, mirror_agave_keys: *mirror_agave_keys, watched: Arc::default() })
        }
    }
}

/// Fails if the file store holds only records of another identity or cluster. The operator has then mixed up folders,
/// and starting empty would forget the votes already cast. A spare of several validators keeps them all in one folder,
/// so other identities are expected if it has `seen` this store for ours before.
fn check_is_ours(kv: &mut FileKv, keys: &Keys, seen: Option<&LastSeen>) -> Result<(), Failure> {
    let everything = Op::GetPrefix { prefix: String::new(), limit: SCANNED_KEYS_MAX };
    let reply = kv
        .txn(&Txn { then: vec![everything], ..Txn::default() }, CALL_DEADLINE)
        .map_err(|error| Failure::caused(Status::Failed, &error))?;
    let found: Vec<&str> = reply.reads.iter().flatten().map(|entry| entry.key.as_str()).collect();
    // Records of our vote account under another identity count as ours, because the claim takes them over.
    let account = keys.account().map(|(_, name)| name);
    let is_ours = |key: &&str| key.starts_with(keys.prefix()) || account.as_deref() == Some(*key);
    let of_an_identity = found.iter().find(|key| key.ends_with("/owner")).or(found.first());
    let Some(other) = of_an_identity.filter(|_| !found.iter().any(is_ours)) else {
        return Ok(());
    };
    // /tandem/v1/<genesis hash>/<identity>/…
    let mut parts = other.split('/').skip(3);
    let (cluster, identity) = (parts.next().unwrap_or("?"), parts.next().unwrap_or("?"));
    if seen.is_some_and(|seen| seen.store_id == Some(reply.store_id)) && keys.prefix().contains(cluster) {
        return Ok(());
    }
    Err(Failure::refused(format!(
        "the tower store {} is of another identity, {identity} on the cluster with genesis hash {cluster}, and has \
         none of our votes",
        kv.describe()
    ))
    .remedy("give this validator its own store with --tower DIR, or bring its own folder back"))
}

impl Store {
    /// Describes the vote store's location for the node's status.
    pub fn name(&self) -> String {
        match self {
            Store::File(folder) => format!("folder {}", folder.display()),
            Store::Etcd { kv, .. } => kv.describe(),
        }
    }

    /// Calls `read` with the metrics of each etcd member.
    pub fn with_endpoints<T>(&self, read: impl FnOnce(&[EndpointMetrics<'_>]) -> T) -> T {
        match self {
            Store::File(_) => read(&[]),
            Store::Etcd { kv, .. } => kv.with_endpoints(read),
        }
    }

    /// Returns the folder of a file vote store, unless it is the default one.
    pub fn custom_folder(&self, ledger: &Path) -> Option<String> {
        let Store::File(folder) = self else { return None };
        let absolute = |path: &Path| std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
        let folder = absolute(folder);
        (folder != absolute(&ledger.join("tower-store"))).then(|| folder.display().to_string())
    }

    /// Returns the function with which the store stage opens an identity's vote store.
    pub fn opener(&self, config: &Config, (genesis_hash, fork): (Hash, ChainFork), instance: InstanceId) -> OpenStore {
        let limits = Limits { call_deadline: CALL_DEADLINE, write_timeout: config.roles.write_timeout };
        let place = self.clone();
        let (ledger, leave_etcd) = (config.ledger.clone(), config.leave_etcd);
        let run = LastRun {
            genesis_hash: genesis_hash.to_string(),
            chain: fork,
            store_folder: self.custom_folder(&ledger),
            is_running: true,
        };
        let mut announcement = None;
        let configured = config.vote_account;
        Box::new(move |identity, vote_account| {
            let kind = match &place {
                Store::File(_) => last_store::Kind::File,
                Store::Etcd { .. } => last_store::Kind::Etcd,
            };
            let change = last_store::check(&ledger, identity, kind, leave_etcd)?;
            let (known, memory) = last_seen_file::open(&ledger, identity)?;
            let kv: Box<dyn Kv> = match &place {
                Store::File(folder) => {
                    let mut kv = FileKv::open(folder).map_err(|error| Failure::caused(Status::Failed, &error))?;
                    let keys = Keys::new(&genesis_hash, identity);
                    let keys = vote_account.iter().fold(keys, Keys::for_account);
                    if vote_account.is_none() || vote_account == configured {
                        check_is_ours(&mut kv, &keys, known.as_ref())?;
                    }
                    Box::new(kv)
                }
                Store::Etcd { kv, .. } => Box::new(kv.repeating()),
            };
            let mirror = matches!(place, Store::Etcd { mirror_agave_keys: true, .. });
            let opening = VoteStoreConfig { genesis_hash, identity: *identity, vote_account, instance, limits };
            let mut store = VoteStore::open(kv, Box::new(SystemRetryClock::start()), opening).in_chain(fork);
            if mirror {
                store = store.mirror_agave();
            }
            if let Some(known) = &known {
                match change {
                    last_store::Change::None => store.remember(known),
                    last_store::Change::OtherKind => store.remember(&known.of_another_store()),
                }
            }
            if announcement.is_none() {
                announcement = Some(last_store::announce(&ledger, &run)?);
            }
            check_store_at_start(&mut store, known.is_some())?;
            Ok((store, memory))
        })
    }

    /// Returns the handle through which `validator failover` accesses etcd, or `None` with a file store.
    pub fn inspector(
        &self,
        (genesis_hash, fork): (Hash, ChainFork),
        pair_identity: SharedIdentity,
        vote_account: Arc<ArcSwapOption<Pubkey>>,
        config: &Config,
    ) -> Option<StoreInspector> {
        match self {
            Store::File(_) => None,
            Store::Etcd { kv, .. } => {
                let host = config.roles.host.clone();
                Some(StoreInspector {
                    kv: kv.clone(),
                    genesis_hash,
                    chain: Some(fork),
                    pair_identity,
                    vote_account,
                    host,
                    presence: Default::default(),
                })
            }
        }
    }

    /// Watches etcd for handover requests and a new owner of the identity, to react sooner. Replaces any earlier watch.
    pub fn watch(
        &self,
        genesis_hash: &Hash,
        identity: &Pubkey,
        role: BlockingSender<RoleInput>,
    ) -> Result<(), Failure> {
        match self {
            Store::File(_) => Ok(()),
            Store::Etcd { kv, mirror_agave_keys, watched } => {
                let keys = Keys::new(genesis_hash, identity);
                let keys = if *mirror_agave_keys { keys.mirror_agave(identity) } else { keys };
                watch::spawn(kv, &keys, role, WatchGeneration::next(watched))
            }
        }
    }
}

//! Opens the blockstore and transaction history, fetches missing archives, and loads and checks the genesis.

use {
    super::{runtime, store::Store},
    crate::{config::Config, services::pair},
    std::{path::PathBuf, time::Duration},
    tandem_bank::Bank,
    tandem_bootstrap::{
        ArchiveNeed, FetchOptions, GossipSpy, LocalNode, Network, Observer, Server, Survey, fetch, survey,
    },
    tandem_chain::{DiskError, DiskWriter},
    tandem_env::{
        disk_remedy,
        exit::{Failure, Status},
    },
    tandem_genesis::{ARCHIVE_FILE, Genesis, NewClusterMarker},
    tandem_ledger::{Blockstore, BlockstoreError, BlockstoreReader, Limit, Options},
    tandem_monitor::catch_up::Cluster,
    tandem_types::Slot,
    tokio::runtime::Runtime,
};

/// Locks and opens the blockstore, which keeps at most `files_open_max` slot files open.
pub fn open_blockstore(config: &Config, files_open_max: usize) -> Result<(Blockstore, BlockstoreReader), Failure> {
    let limit = config.ledger_shreds_max.map(|shreds_max| Limit { shreds_max, slots_min: SLOTS_KEPT_MIN });
    let options = Options { recent_bytes_max: 16 << 20, code_bytes_max: 32 << 20, files_open_max, limit };
    Blockstore::open(&config.ledger, options).map_err(|error| {
        let remedy = match &error {
            BlockstoreError::Io { source, .. } => disk_remedy(source).trim_start_matches("; "),
            _other => "",
        };
        let failure = Failure::caused(Status::Failed, &error);
        if remedy.is_empty() { failure } else { failure.remedy(remedy) }
    })
}

/// Opens the on-disk transaction history at `root`, or returns `None` if it is disabled.
pub fn open_history(config: &Config, root: &Bank) -> Result<Option<DiskWriter>, Failure> {
    if !config.transaction_history {
        return Ok(None);
    }
    let opened = DiskWriter::open(&config.ledger.join("history"), root.slot());
    opened.map(Some).map_err(|error| {
        let remedy = match error {
            DiskError::Format { .. } => "move that folder away: the history begins anew, and nothing else needs it",
            DiskError::Io { .. } => "check free space, and that this user may write the ledger folder",
        };
        Failure::caused(Status::Failed, &error).remedy(remedy)
    })
}

/// Downloads the genesis and snapshots that the node lacks. `kept` is the root slot on disk and its age. Returns the
/// archives that were assembled from several partial downloads.
pub fn fetch_missing(
    config: &Config,
    blockstore: &BlockstoreReader,
    (wanted, kept, observer): (ArchiveNeed, Option<(Slot, Duration)>, &dyn Observer),
    (store, listening): (&Store, &GossipSpy),
    runtime: &Runtime,
) -> Result<Vec<PathBuf>, Failure> {
    let here = LocalNode {
        folder: &config.ledger,
        ledger: blockstore,
        snapshots: config.snapshots.as_deref(),
        kept,
        genesis_hash: config.expected_genesis_hash,
        restart_slot: config.restarted_at.map(|(slot, _)| slot),
        wanted,
        observer,
    };
    let here_now = Genesis::load(&config.ledger).ok().map(|genesis| genesis.hash);
    let pair = pair::others(config, store, config.expected_genesis_hash.or(here_now));
    let local_age_max =
        if wanted == ArchiveNeed::Increment { catch_up_slots(config) } else { config.fetch.local_age_max };
    fetch(
        &here,
        &FetchOptions { local_age_max, ..config.fetch.clone() },
        (&bootstrap_network(config, pair), listening),
        runtime,
    )
}

/// Returns the lag in slots beyond which loading a newer incremental snapshot is faster than repair and replay.
pub fn catch_up_slots(config: &Config) -> u64 {
    config.fetch.local_age_max.min(200)
}

/// Asks gossip which snapshots the cluster's nodes offer, for `timeout` at most. Writes nothing to disk.
pub fn survey_cluster(config: &Config, timeout: Duration) -> Result<Survey, Failure> {
    if config.portable_crypto {
        tandem_types::use_portable_crypto();
    }
    survey(&bootstrap_network(config, Vec::new()), &config.fetch, timeout, &runtime::start()?)
}

/// Returns the network settings for bootstrap, when the node is not yet in gossip under its own identity.
pub fn bootstrap_network(config: &Config, pair: Vec<Server>) -> Network {
    Network {
        bind: config.network.bind,
        announce: config.network.announce,
        ports: config.network.ports.first..=config.network.ports.last,
        gossip_port: config.network.gossip_port,
        entrypoints: config.network.entrypoints.clone(),
        pair,
        allow_private_addresses: config.network.allow_private_addresses,
        shred_version: config.expected_shred_version,
    }
}

/// Loads the genesis from the ledger folder. Fails if it is not the expected one, or not that of the stored blocks.
pub fn load_genesis(config: &Config, blockstore: &BlockstoreReader) -> Result<Genesis, Failure> {
    let genesis = Genesis::load(&config.ledger).map_err(|error| Failure::caused(Status::Failed, &error))?;
    let genesis = Genesis { features: config.features.clone(), ..genesis };
    if let Some(expected) = &config.expected_genesis_hash
        && genesis.hash != *expected
    {
        return Err(Failure::refused(format!(
            "the genesis in {} has hash {}, not the expected {expected}",
            config.ledger.display(),
            genesis.hash
        ))
        .remedy("give the ledger folder the cluster's genesis.bin, or correct --expected-genesis-hash"));
    }
    pin_genesis(config, blockstore, &genesis)?;
    // The operator may have copied only genesis.bin, but nodes that join through this one fetch the archive.
    if !config.ledger.join(ARCHIVE_FILE).exists()
        && let Err(error) = genesis.write(&config.ledger)
    {
        tracing::warn!("others cannot fetch the genesis from this node: {error}");
    }
    Ok(genesis)
}

/// Returns whether this node joins, bootstraps or restarts a cluster (at the slot `restarted`), and the marker file
/// that permits bootstrapping. That marker is removed once the node votes, or has a root or an entrypoint.
pub fn cluster_start(
    config: &Config,
    root: Slot,
    restarted: Option<Slot>,
) -> Result<(Cluster, NewClusterMarker), Failure> {
    let mut new_cluster_marker = NewClusterMarker::read(&config.ledger);
    let is_joined = !config.network.entrypoints.is_empty();
    if is_joined || root > 0 {
        new_cluster_marker.end().map_err(|error| Failure::caused(Status::Failed, &error))?;
    }
    let cluster = match (restarted, is_joined, new_cluster_marker.is_present()) {
        (Some(slot), ..) => Cluster::Restarted(slot),
        (None, true, _) => Cluster::Joined,
        (None, false, true) => Cluster::Begun,
        (None, false, false) => Cluster::Unspecified,
    };
    Ok((cluster, new_cluster_marker))
}

/// Ties the ledger folder to one genesis hash, since another genesis would invalidate its blocks and its record of our
/// own slots. The genesis may still be replaced while the blockstore is empty.
fn pin_genesis(config: &Config, blockstore: &BlockstoreReader, genesis: &Genesis) -> Result<(), Failure> {
    let path = config.ledger.join(GENESIS_HASH_FILE);
    let failure = |doing: &str, error: std::io::Error| {
        Failure::failed(format!("{doing} {}: {error}", path.display()))
            .remedy("check free space, and that this user may write the ledger folder")
    };
    let ours = genesis.hash.to_string();
    let known = match std::fs::read_to_string(&path) {
        Ok(known) => known.trim().to_owned(),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => String::new(),
        Err(error) => return Err(failure("reading", error)),
    };
    if known == ours {
        Ok(())
    } else if known.is_empty() || blockstore.highest_slot().is_none() {
        std::fs::write(&path, format!("{ours}\n")).map_err(|error| failure("writing", error))
    } else {
        Err(Failure::refused(format!(
            "the ledger {} is from the cluster with genesis hash {known}, but the genesis in it now has hash {ours}",
            config.ledger.display()
        ))
        .remedy("put the ledger's own genesis.bin back, or give the other cluster an empty folder with --ledger"))
    }
}

/// The fewest slots that blockstore cleanup keeps, because after a power cut replay resumes at the last durable root.
const SLOTS_KEPT_MIN: usize = 1_024;
const GENESIS_HASH_FILE: &str = "genesis-hash";

/// Refuses to start a voting node if the genesis has no usable staked vote account. A non-voting node only warns.
pub fn check_leaders(config: &Config, root: &Bank) -> Result<(), Failure> {
    if root.leader_schedule(root.epoch()).is_some() {
        return Ok(());
    }
    let what =
        format!("no vote account in the genesis of {} has stake: nobody can lead from it", config.ledger.display());
    if config.voting && config.vote_account.is_some() {
        return Err(Failure::refused(what).remedy(
            "make a genesis with a bootstrap validator that has stake; to look at this one, leave --vote-account out",
        ));
    }
    tracing::warn!("{what}; this node stays at slot 0");
    Ok(())
}

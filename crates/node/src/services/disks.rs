//! Measures the node's disks and etcd's quota once a minute, for the health verdict and the metrics.

use {
    crate::{
        config::{Config, TowerStorage},
        startup::store::Store,
    },
    std::{
        collections::BTreeMap,
        path,
        sync::{Arc, Weak},
        thread,
        time::{Duration, Instant},
    },
    tandem_admin::disks::{Folders, LEFTOVER_REMEDY, Leftover, Trend},
    tandem_env::{
        exit::Failure,
        machine::{DiskSpace, disk_space, format_size},
    },
    tandem_etcd::EtcdKv,
    tandem_node_state::NodeState,
    tandem_status::disks::{DiskUsage, ETCD},
};

/// Starts the thread that measures disk use. It ends after the node state is dropped.
pub fn watch(config: &Config, store: &Store, node_state: &Arc<NodeState>) -> Result<(), Failure> {
    let folders = Folders {
        ledger: config.ledger.clone(),
        accounts: config.accounts.clone(),
        other_accounts: config.other_accounts.clone(),
        snapshots: config.archives.clone(),
        vote_history: match &config.tower_storage {
            TowerStorage::File { dir } => Some(dir.clone()),
            TowerStorage::Etcd { .. } => None,
        },
        log: config.log.clone(),
        release_log: config.release_log.clone(),
    };
    let etcd = match store {
        Store::Etcd { kv, .. } => Some(kv.clone()),
        Store::File(_) => None,
    };
    let node_state = Arc::downgrade(node_state);
    let spawned = thread::Builder::new().name("disks".into()).spawn(move || run(&folders, etcd.as_ref(), &node_state));
    spawned.map(drop).map_err(|error| Failure::failed(format!("starting the thread that measures the disks: {error}")))
}

fn run(folders: &Folders, etcd: Option<&EtcdKv>, node_state: &Weak<NodeState>) {
    for Leftover { path, bytes } in folders.agave_leftovers() {
        let (path, size) = (path.display(), format_size(bytes));
        tracing::info!("{path} is agave's, and takes {size}; {LEFTOVER_REMEDY}");
    }
    let started = Instant::now();
    let mut trends: BTreeMap<String, Trend> = BTreeMap::new();
    let written_before = written_bytes();
    loop {
        let record = |(name, location, space): (String, _, _)| {
            trends.entry(name.clone()).or_default().record(started.elapsed(), &name, location, space)
        };
        let mut disks: Vec<DiskUsage> = measure(folders, etcd).into_iter().map(record).collect();
        if let Some(ledger) = disks.iter_mut().find(|disk| disk.name == "ledger") {
            let written = written_bytes().zip(written_before).map(|(now, before)| now.saturating_sub(before));
            let seconds = Some(started.elapsed()).filter(|time| *time >= MEASURE_EVERY).map(|time| time.as_secs());
            ledger.written_bytes_per_day = written.zip(seconds).map(|(bytes, seconds)| bytes / seconds * 86_400);
        }
        let Some(node_state) = node_state.upgrade() else { return };
        node_state.metrics.disks.store(Arc::new(disks));
        drop(node_state);
        thread::sleep(MEASURE_EVERY);
    }
}

/// Returns the number of bytes that this process has written to disk, from `/proc/self/io`.
fn written_bytes() -> Option<u64> {
    let counters = std::fs::read_to_string("/proc/self/io").ok()?;
    counters.lines().find_map(|line| line.strip_prefix("write_bytes: ")?.parse().ok())
}

fn measure(folders: &Folders, etcd: Option<&EtcdKv>) -> Vec<(String, String, DiskSpace)> {
    let disks = folders.named().into_iter().filter_map(|(name, folder)| {
        Some((name, path::absolute(folder).ok()?.display().to_string(), disk_space(folder).ok()?))
    });
    let quota = etcd.and_then(EtcdKv::quota_usage).map(|usage| {
        let free_bytes = usage.quota_bytes.saturating_sub(usage.used_bytes);
        (ETCD.to_owned(), usage.endpoint, DiskSpace { size_bytes: usage.quota_bytes, free_bytes })
    });
    disks.chain(quota).collect()
}

const MEASURE_EVERY: Duration = Duration::from_secs(60);

//! The bank that this node starts from: the last run's root, the newest snapshot's, or slot 0 of the genesis. What it says of the cluster (hard forks, and with them
//! the shred version) counts, not the genesis.

use {
    crate::{config::Config, stages::snapshots::Vouched},
    std::{collections::VecDeque, iter, path::PathBuf, sync::Arc},
    tandem_bank::{Bank, RestoreError},
    tandem_env::exit::{Failure, Status},
    tandem_genesis::Genesis,
    tandem_ledger::Ledger,
    tandem_shred::shred_version,
    tandem_snapshot::{ArchiveName, SnapshotError, Source, find_states},
    tandem_state::{First, Kept, genesis_bank, refused, snapshot_bank},
    tandem_types::Slot,
};

pub struct Start {
    /// Frozen.
    pub root: Arc<Bank>,
    /// If it comes from there.
    pub archives: Option<Vouched>,
    pub shred_version: u16,
}

/// Opens the accounts of the last run, or creates an empty store.
pub fn open_accounts(config: &Config) -> Result<Kept, Failure> {
    Kept::open(&config.accounts, Some(config.account_index.programs()), config.read_cache_bytes)
}

/// From the last run's root, from an archive that is newer, or from the genesis; one that this version cannot follow is refused. `fetch_again` is called
/// when an archive cannot be loaded; whether there may be a better one now.
pub fn load_root(
    config: &Config,
    genesis: &Genesis,
    kept: Kept,
    ledger: &mut Ledger,
    fetch_again: impl FnOnce() -> bool,
) -> Result<Start, Failure> {
    let local = kept.root().filter(|_| !config.always_from_archives).map(|(slot, _)| slot);
    // The last run may have ended with the very block on which the cluster is restarted, and that has another hash by now.
    let is_restart = |slot: Slot| config.restarted_at.is_some_and(|(restart, _)| restart == slot);
    let newer_than = local.map(|slot| if is_restart(slot) { slot.saturating_sub(1) } else { slot });
    let (first, archives) = if !newer_archives(config, newer_than)?.is_empty() {
        newer_bank(config, newer_than, genesis, kept, fetch_again)?
    } else if kept.root().is_some() {
        (First::alone(kept.resume(genesis)?), None)
    } else {
        (First::alone(genesis_bank(genesis, kept.begin_again()?)?), None)
    };
    let First { bank: root, full, deletions } = first;
    let noted = match config.write_snapshots {
        Some(_) => root.forks().remember_deletions(full.unwrap_or(root.slot()), &deletions),
        None => root.forks().ignore_deletions(),
    };
    noted.map_err(|error| Failure::caused(Status::Failed, &error))?;
    // Logs and balances are for JSON-RPC alone, now or after a later start.
    root.forks().record_transactions(config.network.rpc.is_some() || config.transaction_history);
    let shred_version = shred_version(&genesis.hash, &root.hard_forks());
    if let Some(expected) = config.expected_shred_version.filter(|expected| *expected != shred_version) {
        return Err(Failure::refused(format!(
            "the chain in {} has shred version {shred_version}, not the expected {expected}",
            config.ledger.display()
        ))
        .remedy(
            "give the ledger folder the cluster's genesis.bin and a snapshot of now, or correct --expected-shred-version; after a restart of the cluster take its \
             snapshot, with --use-snapshot-archives-at-startup always",
        ));
    }
    // A power cut takes more of the accounts than of the marks in the ledger, and some of the shreds between.
    ledger.replay_from(root.slot());
    Ok(Start { root, archives, shred_version })
}

/// Those of later slots than this, the newest first.
fn newer_archives(config: &Config, than: Option<Slot>) -> Result<VecDeque<Source>, Failure> {
    let Some(folder) = config.snapshots.as_ref().filter(|folder| folder.exists()) else { return Ok(VecDeque::new()) };
    let states = find_states(folder).map_err(|error| Failure::caused(Status::Failed, &error))?;
    let is_newer = |source: &Source| {
        let slot = ArchiveName::of(source.incremental.as_ref().unwrap_or(&source.full)).map(|name| name.slot).ok();
        than.is_none_or(|than| slot > Some(than))
    };
    Ok(states.into_iter().map(|(full, incremental)| Source { full, incremental }).filter(is_newer).collect())
}

fn vouched(source: &Source) -> Option<Vouched> {
    let name = |path: &PathBuf| ArchiveName::of(path).ok();
    Some(Vouched { full: name(&source.full)?, incremental: source.incremental.as_ref().and_then(name) })
}

/// A damaged archive costs nothing but what is newer in it: the node goes on from the next one, or from its last root, unless archives were asked for.
fn newer_bank(
    config: &Config,
    local: Option<Slot>,
    genesis: &Genesis,
    kept: Kept,
    fetch_again: impl FnOnce() -> bool,
) -> Result<(First, Option<Vouched>), Failure> {
    let (mut kept, mut fetch_again) = (Some(kept), Some(fetch_again));
    let mut open = || kept.take().map_or_else(|| open_accounts(config), Ok);
    let mut waiting = newer_archives(config, local)?;
    let mut first_failure = None;
    while let Some(source) = waiting.pop_front() {
        let mut fault = None;
        let loaded = open()?.replace(|accounts| {
            snapshot_bank(&source, genesis, accounts).map_err(|error| {
                let failure = refused(&error);
                fault = Some(error);
                failure
            })
        });
        let failure = match loaded {
            Ok(first) => return Ok((first, vouched(&source))),
            Err(failure) => failure,
        };
        if let Some(SnapshotError::Restore(RestoreError::BeyondUs(_))) = fault {
            return Err(failure);
        }
        if fetch_again.take().is_some_and(|fetch| fetch()) {
            waiting = newer_archives(config, local)?;
        } else {
            match fault {
                // The accounts could not be written: an older archive changes nothing about that.
                Some(SnapshotError::Store(_)) | None => waiting.clear(),
                // It may take minutes to find the same damage again.
                Some(fault) => waiting.retain(|other| {
                    let mut archives = iter::once(&other.full).chain(&other.incremental);
                    !archives.any(|archive| fault.archive() == Some(archive))
                }),
            }
        }
        if let Some(next) = waiting.front() {
            let next = next.incremental.as_ref().unwrap_or(&next.full).display();
            tracing::error!("trying {next}, because the newer snapshot cannot be used: {failure}");
        }
        first_failure.get_or_insert(failure);
    }
    let failure = first_failure.unwrap_or_else(|| Failure::failed("the snapshot archives were taken away"));
    let Some(root) = local else { return Err(failure) };
    tracing::error!(root, "going on from the last run's root, because the newer snapshot cannot be used: {failure}");
    Ok((First::alone(open()?.resume(genesis)?), None))
}

//! Writes a snapshot archive for a stopped node. It replays the ledger up to the requested slot, starting from the
//! stored accounts of the last root if possible, and otherwise from the newest snapshot archives or the genesis.

use {
    crate::{
        block::{replay_block, replay_block_with_forks},
        first_bank::{FirstBank, first_bank},
        stored_state::StoredState,
    },
    std::{
        ops::ControlFlow,
        path::{Path, PathBuf},
        sync::Arc,
    },
    tandem_bank::{Bank, RestartChanges, RootView},
    tandem_env::exit::{Failure, Status},
    tandem_genesis::Genesis,
    tandem_ledger::{BlockstoreReader, ReadOnlyBlockstore},
    tandem_shred::shred_version,
    tandem_snapshot::{ArchiveInfo, Base, Compression, Snapshot, find_highest, remove_leftovers, write},
    tandem_types::{FeatureSettings, Slot},
};

/// The arguments of `create_snapshot`.
#[derive(Clone, Debug)]
pub struct SnapshotOptions {
    pub ledger: PathBuf,
    pub accounts: PathBuf,
    /// The folder of existing snapshot archives that replay may start from.
    pub snapshots: PathBuf,
    /// The slot of the snapshot, or `None` for the last root.
    pub slot: Option<Slot>,
    /// The hard fork slots of a cluster restart, at `slot` or later. A repeated slot adds another hard fork there.
    pub hard_forks: Vec<Slot>,
    /// The state changes of a cluster restart. If there are any, the snapshot is of a new child of `slot`.
    pub changes: RestartChanges,
    /// Whether to write an incremental snapshot on top of the existing full one.
    pub incremental: bool,
    /// The folder that the new archive is written to.
    pub folder: PathBuf,
    /// The folder for temporary account storage, used when replay starts from a snapshot archive.
    pub scratch: Option<PathBuf>,
    pub features: FeatureSettings,
}

impl SnapshotOptions {
    /// Returns whether `slot` must be replayed with the new hard forks, instead of adding them to a new child bank.
    fn forks_at_slot(&self) -> bool {
        self.hard_forks.iter().any(|fork| self.changes.is_empty() || Some(*fork) == self.slot)
    }
}

/// A progress report of `create_snapshot`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    Replayed { slot: Slot, until: Slot },
    Written { accounts: u64, of: u64 },
}

pub struct CreatedSnapshot {
    pub bank: Arc<Bank>,
    /// The shred version of a cluster that starts from this snapshot.
    pub shred_version: u16,
    pub archive: ArchiveInfo,
    /// The slot of the base snapshot, if the new one is incremental.
    pub base: Option<Slot>,
    /// The slot that replay started from to reach the snapshot's slot.
    pub from: Slot,
    pub blocks: u64,
}

/// Writes the requested snapshot archive. It locks the ledger folder, so the node must be stopped.
pub fn create_snapshot(order: &SnapshotOptions, progress: &mut dyn FnMut(Step)) -> Result<CreatedSnapshot, Failure> {
    if !order.ledger.is_dir() {
        return Err(Failure::usage(format!("there is no ledger folder {}", order.ledger.display()))
            .remedy("name the node's with --ledger"));
    }
    let failed = |error: &dyn std::error::Error| Failure::caused(Status::Failed, error);
    let read_only = ReadOnlyBlockstore::open(&order.ledger).map_err(|error| failed(&error))?;
    let ledger = read_only.reader();
    let order =
        &SnapshotOptions { slot: order.slot.or(order.hard_forks.first().map(|_| ledger.root())), ..order.clone() };
    if let Some((fork, slot)) = order.hard_forks.iter().min().zip(order.slot).filter(|(fork, slot)| *fork < slot) {
        return Err(Failure::usage(format!(
            "--hard-fork {fork} lies before slot {slot}, on which the cluster restarts"
        ))
        .remedy("compare both with the instructions, and leave out the hard forks of earlier restarts"));
    }
    if order.folder.is_dir() {
        remove_leftovers(&order.folder)
            .map_err(|error| Failure::failed(format!("cleaning up {}: {error}", order.folder.display())))?;
    }
    let genesis = Genesis::load(&order.ledger).map_err(|error| failed(&error))?;
    let genesis = Genesis { features: order.features.clone(), ..genesis };
    let from_accounts = last_root(order, &genesis).and_then(|kept| {
        kept.map(|first| make_from(order, order.slot.unwrap_or(first.bank.slot()), first, &ledger, progress))
            .transpose()
    });
    match from_accounts {
        Ok(Some(made)) => return Ok(made),
        Ok(None) => {}
        // After an outage the accounts may be damaged, or rooted on a fork that the cluster has abandoned.
        Err(failure) if order.slot.is_some() && failure.status != Status::Usage => {
            tracing::warn!("beginning with the archives, because the accounts cannot be used: {}", failure.what);
        }
        Err(failure) => return Err(failure),
    }
    // Without a requested slot, use the newest archives, which may have been downloaded and never replayed on.
    let newest = order.slot.unwrap_or(Slot::MAX);
    // A hard fork changes its block's bank hash, so that block is executed again.
    let newest = if order.forks_at_slot() { newest.saturating_sub(1) } else { newest };
    let first = first_bank(Some(&order.snapshots), &genesis, newest, order.scratch.as_deref())?;
    make_from(order, order.slot.unwrap_or(ledger.root()), first, &ledger, progress)
}

/// Replays the ledger from `first` up to `slot`, and writes the archive.
fn make_from(
    order: &SnapshotOptions,
    slot: Slot,
    first: FirstBank,
    ledger: &BlockstoreReader,
    progress: &mut dyn FnMut(Step),
) -> Result<CreatedSnapshot, Failure> {
    let failed = |error: &dyn std::error::Error| Failure::caused(Status::Failed, error);
    let FirstBank { bank: first, full, deletions } = first;
    let base = match (order.incremental, full) {
        (false, _) => None,
        (true, Some(full)) => {
            first.forks().remember_deletions(full, &deletions).map_err(|error| failed(&error))?;
            Some(full)
        }
        (true, None) => {
            return Err(Failure::refused("an incremental snapshot requires a full one, and there is none")
                .remedy("make a full one first: leave --incremental out"));
        }
    };
    let line = path_to(ledger, first.slot(), slot.max(first.slot()))?;
    let blocks = line.len() as u64;
    let (from, until) = (first.slot(), slot);
    let mut bank = first;
    let (in_last, in_child) = order.hard_forks.split_at(if order.forks_at_slot() { order.hard_forks.len() } else { 0 });
    for slot in line {
        bank = replay(&bank, slot, if slot == until { in_last } else { &[] }, ledger)?;
        progress(Step::Replayed { slot, until });
    }
    if !order.changes.is_empty() {
        bank = Bank::restart_child(&bank, &order.changes, in_child)
            .map_err(|error| Failure::usage(error).remedy("compare the flags with the instructions for the restart"))?;
        bank.forks().set_root(&bank).map_err(|error| failed(&error))?;
    }
    if base == Some(bank.slot()) {
        return Err(Failure::refused(format!(
            "the full snapshot is of slot {} already: nothing comes after it",
            bank.slot()
        ))
        .remedy("let the node run on for a while, or name a later slot with --slot"));
    }
    let archive = archive(&order.folder, &bank, base, progress)?;
    let shred_version = shred_version(&bank.genesis_hash(), &bank.hard_forks());
    Ok(CreatedSnapshot { bank, shred_version, archive, base, from, blocks })
}

/// Returns the bank of the stored root, or `None` if the requested snapshot cannot be made from it.
fn last_root(order: &SnapshotOptions, genesis: &Genesis) -> Result<Option<FirstBank>, Failure> {
    if !order.accounts.is_dir() {
        return Ok(None);
    }
    let Some(kept) = StoredState::open_read_only(&order.accounts)? else { return Ok(None) };
    let Some(slot) = kept.root().map(|(slot, _)| slot) else { return Ok(None) };
    let failed = |error: &dyn std::error::Error| Failure::caused(Status::Failed, error);
    let highest = match order.snapshots.is_dir() {
        true => find_highest(&order.snapshots).map_err(|error| failed(&error))?,
        false => None,
    };
    let newest_archive = highest.map(|(full, incremental)| incremental.unwrap_or(full).slot);
    // The hard fork is in the hash of its block, so that block has to come after the root.
    let reachable = slot + u64::from(order.forks_at_slot())..=slot.saturating_add(REPLAYED_IN_MEMORY_MAX);
    if order.slot.is_some_and(|wanted| !reachable.contains(&wanted)) || newest_archive > Some(slot) {
        return Ok(None);
    }
    let bank = kept.resume(genesis)?;
    let full = highest.map(|(full, _)| full.slot);
    if order.incremental {
        // An incremental snapshot also needs the accounts deleted since the full one.
        let known = full.map(|full| bank.forks().deletions_between(full, slot)).transpose();
        if known.map_err(|error| failed(&error))?.flatten().is_none() {
            return Ok(None);
        }
    }
    Ok(Some(FirstBank { bank, full, deletions: Vec::new() }))
}

/// Returns the chain of slots after `from` up to `slot`, oldest first. Fails if a block is incomplete or dead.
fn path_to(ledger: &BlockstoreReader, from: Slot, slot: Slot) -> Result<Vec<Slot>, Failure> {
    let mut line = Vec::new();
    let mut next = slot;
    while next > from {
        let meta = ledger.slot_meta(next).filter(|_| ledger.is_complete(next) && !ledger.is_dead(next));
        let Some(parent) = meta.and_then(|meta| meta.parent) else {
            return Err(Failure::refused(format!(
                "the ledger has no complete block of slot {next}, and slot {slot} needs it"
            ))
            .remedy(
                "name another slot with --slot, or a folder with a newer snapshot to begin from with --snapshots",
            ));
        };
        line.push(next);
        next = parent;
    }
    if next < from {
        return Err(Failure::refused(format!("slot {slot} does not descend from slot {from}, which is rooted"))
            .remedy("name a slot of the rooted chain, or none for the last root"));
    }
    line.reverse();
    Ok(line)
}

fn replay(
    parent: &Arc<Bank>,
    slot: Slot,
    hard_forks: &[Slot],
    ledger: &BlockstoreReader,
) -> Result<Arc<Bank>, Failure> {
    let finished = match hard_forks {
        [] => replay_block(parent, slot, ledger),
        _ => replay_block_with_forks(parent, slot, hard_forks, ledger),
    };
    let finished =
        finished.map_err(|dead| Failure::refused(format!("the block of slot {slot} is not valid: {dead}")))?;
    let bank = finished.bank;
    if let Some(before) = finished.hash_before.filter(|before| *before != bank.hash()) {
        return Err(Failure::failed(format!(
            "replaying slot {slot} gives bank hash {}, but the node had {before}",
            bank.hash()
        ))
        .remedy("keep the ledger folder for a report; do not use this ledger for snapshots"));
    }
    bank.forks().set_root(&bank).map_err(|error| Failure::caused(Status::Failed, &error))?;
    Ok(bank)
}

/// Writes the archive of `bank`, which must be the root.
fn archive(
    folder: &Path,
    bank: &Arc<Bank>,
    base: Option<Slot>,
    progress: &mut dyn FnMut(Step),
) -> Result<ArchiveInfo, Failure> {
    let failed = |error: &dyn std::error::Error| Failure::caused(Status::Failed, error);
    let base = match base {
        Some(slot) => {
            let deletions = bank.forks().deletions_between(slot, bank.slot()).map_err(|error| failed(&error))?;
            Some(Base { slot, deletions: deletions.expect("invariant: they are remembered from the base on") })
        }
        None => None,
    };
    let root = RootView::of(bank);
    let of = root.accounts.len() as u64;
    let snapshot = Snapshot { root, base, compression: Compression::Zstd };
    let mut reported = 0;
    write(folder, snapshot, &mut |accounts| {
        if std::mem::replace(&mut reported, accounts) < accounts {
            progress(Step::Written { accounts, of });
        }
        ControlFlow::Continue(())
    })
    .map_err(|error| failed(&error))
}

/// Limits the slots replayed on top of the last root, because the accounts that they write stay in memory.
const REPLAYED_IN_MEMORY_MAX: u64 = 1_024;

#[cfg(test)]
mod tests;

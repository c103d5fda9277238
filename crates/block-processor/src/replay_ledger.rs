//! Replays a stopped node's rooted blocks from a snapshot or the genesis, and compares with the stored bank hashes.

use {
    crate::{block::replay_read, first_bank::first_bank},
    std::{
        path::Path,
        sync::{Arc, mpsc::sync_channel},
        thread,
    },
    tandem_bank::Bank,
    tandem_env::exit::{Failure, Status},
    tandem_genesis::Genesis,
    tandem_ledger::{BlockstoreReader, ReadOnlyBlockstore},
    tandem_shred::Component,
    tandem_types::{Hash, Slot},
};

/// The bank of a rooted slot that was replayed again, with the bank hash that the blockstore has for it.
pub struct ReplayedRoot {
    pub bank: Arc<Bank>,
    /// The bank hash in the blockstore, or `None` if the node never froze this block.
    pub hash_before: Option<Hash>,
}

/// Replays a stopped node's roots up to `until` or the last one, without changing its files. Fails at the first block
/// that is missing or dead, or has a different bank hash.
pub fn replay_ledger(
    ledger: &Path,
    snapshots: &Path,
    features: tandem_types::FeatureSettings,
    until: Option<Slot>,
    scratch: Option<&Path>,
    each: &mut dyn FnMut(&ReplayedRoot),
) -> Result<(), Failure> {
    let failed = |error: &dyn std::error::Error| Failure::caused(Status::Failed, error);
    if !ledger.join("slots").is_dir() {
        return Err(Failure::usage(format!("there is no ledger in {}", ledger.display()))
            .remedy("name the validator's with --ledger"));
    }
    let read_only = ReadOnlyBlockstore::open(ledger).map_err(|error| failed(&error))?;
    let reader = read_only.reader();
    let genesis = Genesis { features, ..Genesis::load(ledger).map_err(|error| failed(&error))? };
    let until = until.unwrap_or_else(|| reader.root());
    let first = first_bank(Some(snapshots), &genesis, until, scratch)?.bank;
    let mut slots = reader.roots_from(first.slot() + 1, usize::MAX).into_iter().take_while(|slot| *slot <= until);
    // The next block is read while one is executed.
    let ((read, blocks), reader) = (sync_channel(1), &reader);
    thread::scope(|scope| {
        scope.spawn(move || slots.try_for_each(|slot| read.send((slot, reader.components(slot, 0)))));
        replay_on(first, blocks.into_iter(), reader, each)
    })
}

fn replay_on(
    mut bank: Arc<Bank>,
    blocks: impl Iterator<Item = (Slot, Vec<Component>)>,
    reader: &BlockstoreReader,
    each: &mut dyn FnMut(&ReplayedRoot),
) -> Result<(), Failure> {
    for (slot, components) in blocks {
        let meta = reader.slot_meta(slot).filter(|meta| meta.is_complete());
        if meta.and_then(|meta| meta.parent) != Some(bank.slot()) {
            return Err(Failure::failed(format!(
                "between slot {} and slot {slot} the ledger is missing a block",
                bank.slot()
            ))
            .remedy("name a folder with a newer snapshot to begin from with --snapshots"));
        }
        let finished = replay_read(&bank, slot, &components, reader)
            .map_err(|dead| Failure::failed(format!("the block of slot {slot} is not valid: {dead}")))?;
        let replayed = ReplayedRoot { bank: finished.bank, hash_before: reader.bank_hash(slot) };
        each(&replayed);
        bank = replayed.bank;
        if let Some(before) = replayed.hash_before.filter(|before| *before != bank.hash()) {
            return Err(Failure::failed(format!(
                "slot {slot} has bank hash {} now, but the node had {before}",
                bank.hash()
            ))
            .remedy("keep the ledger folder for a report"));
        }
        bank.forks().set_root(&bank).map_err(|error| Failure::caused(Status::Failed, &error))?;
    }
    Ok(())
}

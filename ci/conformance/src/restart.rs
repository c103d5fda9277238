//! Computes the bank hash and the shred version of a cluster restart on agave's bank, by the steps of its ledger tool.

use {
    crate::oracle::{Oracle, execute},
    agave_feature_set::raise_block_limits_to_100m,
    solana_account::AccountSharedData,
    solana_entry::entry::create_ticks,
    solana_runtime::{bank::Bank, installed_scheduler_pool::BankWithScheduler},
    solana_shred_version::compute_shred_version,
    std::{error::Error, iter, path::Path, sync::Arc},
    tandem_conformance::Genesis,
    tandem_entry::{Footer, decode_entries},
    tandem_ledger::{BlockstoreReader, ReadOnlyBlockstore},
    tandem_types::Slot,
};

/// Replays a Tandem ledger on agave's bank, and prints the bank hash and shred version of four cluster restarts: with a
/// hard fork at the root or one slot later, each with and without deactivating a feature.
pub fn print_restarts(folder: &Path) -> Result<(), Box<dyn Error>> {
    let (genesis, blockstore) = (Genesis::load(folder)?, ReadOnlyBlockstore::open(folder)?);
    let (root, gate) = (blockstore.reader().root(), raise_block_limits_to_100m::ID);
    for (fork, deactivates) in [(root + 1, true), (root, true), (root, false), (root + 1, false)] {
        let oracle = Oracle::new(&genesis)?;
        oracle.bank(0)?.register_hard_fork(fork);
        let mut bank = replay(&oracle, &blockstore.reader(), compute_shred_version(&genesis.hash, None))?;
        let mut flags = format!("--slot {root} --hard-fork {fork}");
        if deactivates {
            flags += &format!(" --deactivate-feature-gate {gate} --enable-capitalization-change");
            bank = Arc::new(Bank::new_from_parent(bank.clone(), *bank.leader(), root + 1));
            bank.store_account(&gate, &AccountSharedData::default());
            let ticks = create_ticks(bank.ticks_per_slot(), bank.hashes_per_tick().unwrap_or(0), bank.last_blockhash());
            for tick in ticks {
                bank.register_tick(&tick.hash, &BankWithScheduler::no_scheduler_available());
            }
            bank.freeze();
        }
        println!("{} {} {flags}", bank.hash(), compute_shred_version(&genesis.hash, Some(&bank.hard_forks())));
    }
    Ok(())
}

fn replay(oracle: &Oracle, blockstore: &BlockstoreReader, shred_version: u16) -> Result<Arc<Bank>, Box<dyn Error>> {
    let parent = |slot: &Slot| blockstore.slot_meta(*slot)?.parent.filter(|parent| parent < slot);
    for pair in Vec::from_iter(iter::successors(Some(blockstore.root()), parent)).windows(2).rev() {
        let bank = oracle.child(pair[1], pair[0])?;
        for component in blockstore.components(bank.slot(), 0) {
            if let Some(footer) = Footer::find(&component.bytes) {
                oracle.apply_footer(&bank, &footer, shred_version)?;
            }
            for entry in decode_entries(&component.bytes).unwrap_or_default() {
                entry.transactions.iter().try_for_each(|transaction| execute(&bank, transaction).map(drop))?;
                if entry.is_tick() {
                    bank.register_tick(&entry.hash);
                }
            }
        }
        bank.freeze();
    }
    Ok(oracle.bank(blockstore.root())?)
}

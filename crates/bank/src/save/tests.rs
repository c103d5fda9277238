//! Tests that a node that restarts repeatedly computes the same banks as one that never does.

use {
    crate::{
        Bank, DeadBlock, SavedBank, VerifyMode,
        tests::{GENESIS_HASH, SLOTS_PER_EPOCH, finish, genesis_with, lamports, new_key, payers, transfer},
    },
    solana_hard_forks::HardForks,
    solana_transaction_error::TransactionError,
    std::{path::Path, sync::Arc},
    tandem_accounts::{Accounts, DiskStore, OwnerFilter, RootedStore, StoreOptions},
    tandem_types::{Pubkey, Signer, Slot, VersionedTransaction},
    tempfile::TempDir,
};

fn store(folder: &Path) -> DiskStore {
    let owners = OwnerFilter::default().and([solana_sdk_ids::vote::id(), solana_sdk_ids::stake::id()]);
    DiskStore::open(folder, &StoreOptions { owners: Some(owners), ..StoreOptions::default() }, &mut |_| {}).unwrap()
}

fn first_bank(accounts: Accounts) -> Arc<Bank> {
    let bank = Bank::from_genesis_with(&genesis_with(Vec::new()), GENESIS_HASH, HardForks::default(), accounts);
    let bank = bank.unwrap();
    finish(&bank);
    bank
}

fn resume(folder: &Path) -> Arc<Bank> {
    let store = store(folder);
    let saved = SavedBank::read(&store).unwrap().unwrap();
    Bank::resume(
        &crate::save::tests::with_hash(&genesis_with(Vec::new()), GENESIS_HASH),
        saved,
        Accounts::over(Arc::new(store)),
    )
    .unwrap()
}

fn grow(parent: &Arc<Bank>, slot: Slot) -> (Arc<Bank>, VersionedTransaction) {
    let bank = Bank::child(parent, slot);
    let payers = payers();
    let tx = transfer(&bank, &payers[slot as usize % payers.len()], new_key(50 + slot as u8 % 5), 1_000_000 + slot);
    bank.execute_entry(vec![tx.clone()], VerifyMode::Signatures).unwrap()[0].status.clone().unwrap();
    finish(&bank);
    (bank, tx)
}

#[test]
fn restarts_leave_no_trace_in_the_chain() {
    let folder = TempDir::new().unwrap();
    let mut steady = first_bank(Accounts::new());
    let mut restarted = first_bank(Accounts::over(Arc::new(store(folder.path()))));
    let mut sent = Vec::new();
    // The run covers several epochs and their reward distributions.
    for slot in 1..SLOTS_PER_EPOCH * 4 {
        let tx;
        (steady, tx) = grow(&steady, slot);
        let (bank, _) = grow(&restarted, slot);
        assert_eq!(bank.hash(), steady.hash(), "slot {slot}");
        restarted = bank;
        sent.push(tx);
        if slot % 3 == 0 {
            restarted.forks().set_root(&restarted).unwrap();
        }
        if slot % 9 == 0 {
            drop(restarted);
            restarted = resume(folder.path());
            assert_eq!((restarted.slot(), restarted.hash()), (slot, steady.hash()));
            let child = Bank::child(&restarted, slot + 1);
            for (age, tx) in (0..).zip(sent.iter().rev().take(30)) {
                let dead = child.execute_entry(vec![tx.clone()], VerifyMode::Signatures).unwrap_err();
                let is_known = matches!(dead, DeadBlock::Transaction { error: TransactionError::AlreadyProcessed, .. });
                assert!(is_known, "slot {slot}, a transaction of {age} slots before: {dead}");
            }
            restarted.forks().purge(slot + 1);
        }
    }
}

#[test]
fn deletions_are_known_through_restarts_until_a_full_snapshot_makes_them_needless() {
    let folder = TempDir::new().unwrap();
    let mut bank = first_bank(Accounts::over(Arc::new(store(folder.path()))));
    bank.forks().remember_deletions(0, &[]).unwrap();
    let payers = payers();
    for slot in 1..=4 {
        let parent = bank;
        bank = Bank::child(&parent, slot);
        let payer = &payers[slot as usize];
        let all = lamports(&bank, &payer.pubkey()) - 5_000;
        bank.execute_entry(vec![transfer(&bank, payer, new_key(60), all)], VerifyMode::Signatures).unwrap()[0]
            .status
            .clone()
            .unwrap();
        finish(&bank);
        bank.forks().set_root(&bank).unwrap();
        if slot == 2 {
            drop((parent, bank));
            bank = resume(folder.path());
        }
    }
    let key = |slot: Slot| payers[slot as usize].pubkey();
    let sorted = |mut keys: Vec<Pubkey>| {
        keys.sort_unstable();
        Some(keys)
    };
    let forks = bank.forks().clone();
    assert_eq!(forks.deletions_between(0, 4).unwrap(), sorted(vec![key(1), key(2), key(3), key(4)]));
    assert_eq!(forks.deletions_between(1, 3).unwrap(), sorted(vec![key(2), key(3)]));
    forks.forget_deletions(2).unwrap();
    assert_eq!(forks.deletions_between(1, 4).unwrap(), None);
    assert_eq!(forks.deletions_between(2, 4).unwrap(), sorted(vec![key(3), key(4)]));
    let store = forks.accounts().rooted();
    let notes = || (1..=4).filter(|slot| store.note(&format!("deleted {slot}")).unwrap().is_some()).count();
    assert_eq!(notes(), 2, "their space is given back");
    forks.ignore_deletions().unwrap();
    assert_eq!((notes(), forks.deletions_between(3, 4).unwrap()), (0, None));
}

#[test]
fn a_store_without_a_root_has_no_bank_and_one_of_another_genesis_is_refused() {
    let folder = TempDir::new().unwrap();
    let bank = first_bank(Accounts::over(Arc::new(store(folder.path()))));
    assert!(SavedBank::read(bank.forks().accounts().rooted()).unwrap().is_none(), "the genesis is quickly made again");
    let (one, _) = grow(&bank, 1);
    one.forks().set_root(&one).unwrap();
    drop((bank, one));
    let store = store(folder.path());
    assert!(store.is_durable());
    let saved = SavedBank::read(&store).unwrap().unwrap();
    let other = Bank::resume(
        &crate::save::tests::with_hash(&genesis_with(Vec::new()), Default::default()),
        saved,
        Accounts::over(Arc::new(store)),
    );
    assert!(other.unwrap_err().to_string().contains("another cluster"));
}

pub(crate) fn with_hash(config: &tandem_genesis::GenesisConfig, hash: tandem_types::Hash) -> tandem_genesis::Genesis {
    tandem_genesis::Genesis { config: config.clone(), hash, shred_version: 0, features: Default::default() }
}

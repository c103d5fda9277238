//! Loads a small snapshot with mainnet's mix of accounts onto disk, and checks the amount of I/O, but not the time.
#![allow(clippy::unwrap_used)]

#[path = "../examples/mainnet_state/state.rs"]
mod state;

use {
    solana_account::ReadableAccount,
    state::{Shape, large_account, write_archives},
    std::{fs, path::Path, sync::Arc},
    tandem_accounts::{Accounts, DiskStore, OwnerFilter, RootedStore, StoreOptions},
    tandem_bank::{Bank, SavedBank},
    tandem_genesis::{DevelopmentGenesis, ValidatorSpec},
    tandem_snapshot::{Source, load, load_increment},
    tandem_types::Pubkey,
    tempfile::TempDir,
};

const SHAPE: Shape = Shape { accounts: 100_000, delegations: 1_000, voters: 20, large_accounts: 10, has_tokens: false };
const LARGE_BYTES: u64 = 55 << 20;

fn open(folder: &Path) -> DiskStore {
    let staking = [solana_stake_interface::program::id(), solana_vote_interface::program::id()];
    let options = StoreOptions { owners: Some(OwnerFilter::default().and(staking)), ..StoreOptions::default() };
    DiskStore::open(folder, &options, &mut |_| {}).unwrap()
}

fn bytes_in(folder: &Path) -> u64 {
    fs::read_dir(folder).unwrap().map(|file| file.unwrap().metadata().unwrap().len()).sum()
}

#[test]
fn a_state_in_mainnets_shape_is_written_once_and_its_large_accounts_are_read_once() {
    let key = |byte| Pubkey::new_from_array([byte; 32]);
    let validator = ValidatorSpec {
        identity: key(1),
        vote: key(2),
        stake: key(3),
        lamports: 1 << 40,
        stake_lamports: 1 << 40,
        bls: None,
    };
    let genesis = DevelopmentGenesis::new(1_700_000_000, key(4), 1 << 58, vec![validator]);
    let genesis = DevelopmentGenesis { slots_per_epoch: 432_000, ..genesis }.build().unwrap();
    let home = TempDir::new().unwrap();
    let mut archives = write_archives(&genesis, SHAPE, home.path()).unwrap();
    let ((later, increment), (made, archive)) = (archives.remove(1), archives.remove(0));
    let compressed = (archive.bytes - LARGE_BYTES / 12) / archive.accounts;
    assert!((100..=125).contains(&compressed), "{compressed} bytes of archive an account; mainnet has 113");

    let folder = home.path().join("accounts");
    let source = Source { full: archive.path, incremental: None };
    let store = Arc::new(open(&folder));
    let loaded = load(&source, &genesis, Accounts::over(store.clone()), |_| {}).unwrap();
    assert_eq!((loaded.bank.hash(), loaded.accounts), (made.hash(), archive.accounts));
    assert!(archive.accounts > SHAPE.accounts + SHAPE.delegations);
    loaded.bank.forks().save(&loaded.bank).unwrap();
    store.install().unwrap();
    drop((loaded, store));
    let on_disk = bytes_in(&folder);
    let stored = (on_disk - LARGE_BYTES) / archive.accounts;
    assert!((400..=520).contains(&stored), "{stored} bytes on disk an account, of which about 350 are data");

    let store = Arc::new(open(&folder));
    let saved = SavedBank::read(store.as_ref()).unwrap().unwrap();
    let bank = Bank::resume(&genesis, saved, Accounts::over(store.clone())).unwrap();
    assert_eq!(bank.stakes().delegations_len() as u64, SHAPE.delegations + 1);
    let at_start = store.read_cache_stats();
    assert!(at_start.misses < 500, "a restart has read {} accounts", at_start.misses);
    for _ in 0..3 {
        let read = (0..SHAPE.large_accounts).map(|index| bank.account(&large_account(index)).unwrap().data().len());
        assert_eq!(read.sum::<usize>() as u64, LARGE_BYTES);
    }
    assert_eq!(store.read_cache_stats().missed_bytes - at_start.missed_bytes, LARGE_BYTES);

    drop(bank);
    let saved = SavedBank::read(store.as_ref()).unwrap().unwrap();
    let (lattice, lamports) = saved.lattice_and_lamports().unwrap();
    let store = Arc::into_inner(store).unwrap().begin_increment(made.slot(), lattice, lamports).unwrap();
    saved.remove_from(&store).unwrap();
    let accounts = Accounts::over(Arc::new(store));
    let loaded = load_increment(&increment.path, &genesis, accounts, |_| {}).unwrap();
    assert_eq!((loaded.bank.hash(), loaded.accounts), (later.hash(), archive.accounts));
    let written = bytes_in(&folder) - on_disk;
    assert!(written < on_disk / 10, "an increment of a fiftieth has written {written} of {on_disk} bytes");
}

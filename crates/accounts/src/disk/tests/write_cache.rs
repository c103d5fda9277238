//! Tests the accounts write cache, and the refilling of the read cache after a restart.

use {super::*, crate::WriteCache};

fn open_cached(folder: &Path) -> WriteCache<DiskStore> {
    let options = StoreOptions { owners: Some(only_one()), ..StoreOptions::default() };
    WriteCache::new(DiskStore::open(folder, &options, &mut |_| {}).unwrap())
}

/// Commits a root that rewrites a 1 MiB account, creates an account, and closes the previous root's new account.
fn root(store: &dyn RootedStore, slot: Slot) {
    let version = |n: u64, lamports, bytes| Version {
        key: key(n as u16),
        account: AccountSharedData::new(lamports, bytes, &owner(1)),
        slot,
    };
    let accounts = [version(0, slot, 1 << 20), version(slot + 1, 1, 0), version(slot, 0, 0)];
    store.commit(&Batch { slot, accounts: &accounts, notes: &[("slot".to_owned(), Some(vec![slot as u8]))] }).unwrap();
}

#[track_caller]
fn assert_is_at(store: &dyn RootedStore, slot: Slot) {
    assert_eq!(store.load(&key(0)).map(|(account, written)| (account.lamports(), written)), Some((slot, slot)));
    assert_eq!((store.note("slot").unwrap(), store.load(&key(slot as u16))), (Some(vec![slot as u8]), None));
    let mut owned: Vec<_> = store.keys_of(&owner(1)).unwrap().collect();
    owned.sort_unstable();
    assert!(read_many(store).keys().eq(&owned));
    assert_eq!((owned, bulk_load::totals(store).lamports), (vec![key(0), key(slot as u16 + 1)], slot + 1));
}

#[test]
fn an_account_that_every_root_changes_is_held_and_written_once() {
    let folder = TempDir::new().unwrap();
    let store = open_cached(folder.path());
    for slot in 1..=100 {
        root(&store, slot);
        assert_is_at(&store, slot);
    }
    assert_eq!(store.write_stats().unflushed_bytes >> 20, 1);
    store.flush(&|slot| assert_eq!((slot, store.write_stats().root_bytes), (100, 0))).unwrap();
    assert_eq!((store.write_stats().unflushed_bytes, store.write_stats().root_bytes >> 20), (0, 1));
    root(&store, 101);
    store.close().unwrap();
    drop(store);
    assert_is_at(&open_cached(folder.path()), 100);
}

#[test]
fn a_root_that_comes_during_a_flush_stays_for_the_next_one() {
    let folder = TempDir::new().unwrap();
    let store = open_cached(folder.path());
    for slot in [1, 3] {
        root(&store, slot);
        store.flush(&|_| root(&store, slot + 1)).unwrap();
        assert_is_at(&store, slot + 1);
    }
    drop(store);
    assert_is_at(&open_cached(folder.path()), 3);
}

#[test]
fn a_start_reads_what_the_last_run_had_cached() {
    let folder = TempDir::new().unwrap();
    let store = open_cached(folder.path());
    let account = AccountSharedData::new(1, 1 << 20, &owner(2));
    let accounts: Vec<_> = (0..40).map(|n| Version { key: key(n), account: account.clone(), slot: 1 }).collect();
    store.commit(&Batch { slot: 1, accounts: &accounts, notes: &[] }).unwrap();
    store.flush(&|_| {}).unwrap();
    store.close().unwrap();
    drop(store);
    let store = open_cached(folder.path());
    assert_eq!(store.flushed().unwrap().writer().since_checkpoint, 0, "a clean stop leaves nothing to replay");
    store.warm_up(&|| false).unwrap();
    assert!((0..40).all(|n| store.load(&key(n)).is_some()));
    assert_eq!((store.read_cache_stats().hits, store.read_cache_stats().misses), (40, 0));
}

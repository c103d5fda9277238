//! Tests that the store distinguishes a damaged log from one that a crash truncated.

use super::*;

#[test]
fn a_changed_byte_is_found_and_named() {
    let folder = TempDir::new().unwrap();
    let store = open(folder.path());
    let accounts: Vec<Version> =
        (0..10).map(|n| Version { key: key(n), account: AccountSharedData::new(9, 300, &owner(2)), slot: 1 }).collect();
    store.commit(&Batch { slot: 1, accounts: &accounts, notes: &[] }).unwrap();
    store.write_checkpoint().unwrap();
    drop(store);
    let path = folder.path().join("00000000.log");
    let mut bytes = fs::read(&path).unwrap();
    bytes[1_000] ^= 1;
    fs::write(&path, bytes).unwrap();

    let store = open(folder.path());
    assert_eq!((read_many(&store).len(), store.check().is_err()), (9, true));
    drop(store);
    let store = open(folder.path());
    let found = (0..10).filter(|n| store.load(&key(*n)).is_some()).count();
    assert_eq!(found, 9);
    let error = store.check().unwrap_err().to_string();
    assert!(error.contains("00000000.log is damaged") && error.contains("start again from a snapshot"), "{error}");
    let lost = (0..10).map(key).find(|key| store.load(key).is_none()).unwrap();
    let walked = store.frozen().for_each_after(None, &mut |_, _, _| ControlFlow::Continue(()));
    for error in [error, walked.unwrap_err().to_string()] {
        assert!(error.contains(&format!("in account {lost}")), "{error}");
    }
}

type Files = BTreeMap<String, Vec<u8>>;

/// Reads every file in `folder` except the lock file, whose pid changes when the accounts store is opened.
fn files(folder: &Path) -> Files {
    let names = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap());
    names
        .filter(|name| !name.ends_with(".lock"))
        .map(|name| (name.clone(), fs::read(folder.join(name)).unwrap()))
        .collect()
}

fn folder_with(files: &Files) -> TempDir {
    let folder = TempDir::new().unwrap();
    files.iter().for_each(|(name, bytes)| fs::write(folder.path().join(name), bytes).unwrap());
    folder
}

/// Returns an accounts store with commits before and after its index checkpoint, and some large all-zero accounts.
fn store_with_history(seed: u64) -> (TempDir, DiskStore) {
    let mut rng = StdRng::seed_from_u64(seed);
    let folder = TempDir::new().unwrap();
    let store = DiskStore::open(folder.path(), &StoreOptions { segment_bytes_min: 40 << 10, ..options() }, &mut |_| {})
        .unwrap();
    for slot in 1..=24 {
        let (mut accounts, notes) = random_batch(&mut rng, slot);
        if slot % 4 == 0 {
            accounts.push(Version {
                key: key(slot as u16),
                account: AccountSharedData::new(1, 9_000, &owner(2)),
                slot,
            });
        }
        store.commit(&Batch { slot, accounts: &accounts, notes: &notes }).unwrap();
        if slot == 10 {
            let merged = (0..index::SHARDS).filter(|shard| store.is_merge_due(*shard)).take(2);
            merged.for_each(|shard| store.merge(shard).unwrap());
            store.write_checkpoint().unwrap();
        }
    }
    (folder, store)
}

/// Loads each test account by address, as a running node does. Fails with the accounts store's first read error.
fn lookups(store: &DiskStore) -> Result<impl PartialEq + use<>, String> {
    let accounts: Vec<_> = (0..60).map(|n| store.load(&key(n))).collect();
    store.check().map_err(ToString::to_string)?;
    let note = |name| store.note(name).map_err(|error| error.to_string());
    let mut owned: Vec<_> = store.keys_of(&owner(1)).unwrap().collect();
    owned.sort_unstable();
    Ok((accounts, owned, note("slot")?, note("sometimes")?))
}

/// Opens a damaged accounts store read-only and then for writing. Returns whether the damage was reported.
#[track_caller]
fn is_reported(damaged: &Files, name: &str, good: &DiskStore, what: &str) -> bool {
    let folder = folder_with(damaged);
    let checked = DiskStore::open_read_only(folder.path(), &options(), &mut |_| {}).map_err(|error| error.to_string());
    let checked = checked.and_then(|store| lookups(&store.unwrap()));
    assert!(files(folder.path()) == *damaged, "{what}: the check changed a file");
    assert!(!folder.path().join("tandem.lock").exists(), "{what}: the check created a lock file");
    let started = DiskStore::open(folder.path(), &options(), &mut |_| {}).map_err(|error| error.to_string());
    assert!(started.is_ok() || files(folder.path()) == *damaged, "{what}: a start that failed changed a file");
    let started = started.and_then(|store| lookups(&store));
    let is_reported = started.is_err();
    for outcome in [checked, started] {
        match outcome {
            Ok(found) => assert!(Ok(found) == lookups(good), "{what}: the accounts differ, and nothing was reported"),
            Err(error) => assert!(error.contains(&format!("{name} is damaged")), "{what}: {error}"),
        }
    }
    is_reported
}

#[test]
fn a_flipped_bit_or_a_truncation_in_any_file_is_reported_or_harmless() {
    for seed in 0..3 {
        let (folder, store) = store_with_history(seed);
        // The first store was killed, the second synced before a reboot, and an earlier version wrote the third.
        let commit_file = folder.path().join(open::COMMIT_FILE);
        if seed == 1 {
            store.sync_log().unwrap();
            CommitFile::simulate_reboot(&commit_file).unwrap();
        } else if seed == 2 {
            fs::remove_file(commit_file).unwrap();
        }
        let (good, mut rng, mut reported) = (files(folder.path()), StdRng::seed_from_u64(seed), 0);
        let last_log = good.keys().rfind(|name| name.ends_with(".log")).unwrap();
        for (name, bytes) in &good {
            // The first places are the key, the length and the kind of the first and of the last record.
            let fixed = [0, 88, 91, 96, 96 + 40].into_iter().chain([8, 5, 1].map(|back| bytes.len() - back));
            let locations: Vec<_> = fixed.chain((0..12).map(|_| rng.random_range(0..bytes.len()))).collect();
            for at in locations.into_iter().filter(|at| *at < bytes.len()) {
                let mut damaged = good.clone();
                damaged.get_mut(name).unwrap()[at] ^= 1 << rng.random_range(0..8);
                reported +=
                    u32::from(is_reported(&damaged, name, &store, &format!("seed {seed}, {name}, flip at {at}")));
                // Without a commit file, a shorter last segment is exactly what a killed process leaves.
                if seed != 2 || name != last_log {
                    damaged.insert(name.clone(), bytes[..at].to_vec());
                    let what = format!("seed {seed}, {name}, cut at {at}");
                    assert_eq!(is_reported(&damaged, name, &store, &what), name != open::COMMIT_FILE, "{what}");
                }
            }
        }
        assert!(reported > 40, "{reported}");
    }
}

#[test]
fn a_missing_file_is_named_and_the_others_stay() {
    let (folder, store) = store_with_history(0);
    let good = files(folder.path());
    assert!(good.len() >= 5, "{:?}", good.keys());
    for name in good.keys() {
        let mut damaged = good.clone();
        damaged.remove(name);
        assert_eq!(is_reported(&damaged, name, &store, name), name != open::COMMIT_FILE, "{name}");
    }
}

#[test]
fn a_write_that_a_kill_interrupted_is_left_by_a_check_and_removed_by_a_start() {
    let (folder, store) = store_with_history(0);
    let before = files(folder.path());
    let state = content(&store);
    let end = store.writer().log_end();
    let accounts = [Version { key: key(1), account: AccountSharedData::new(1, 9_000, &owner(2)), slot: 99 }];
    store.commit(&Batch { slot: 99, accounts: &accounts, notes: &[] }).unwrap();
    let after = files(folder.path());
    let last = store.writer().log_end();
    let (name, begin) = (format!("{:08}.log", last.segment), if last.segment == end.segment { end.at } else { 96 });
    for written in [1, 95, 96, 5_000, 9_096, 9_100, 9_191] {
        for has_commit_file in [true, false] {
            let mut killed = before.clone();
            killed.insert(name.clone(), after[&name][..(begin + written) as usize].to_vec());
            killed.retain(|name, _| has_commit_file || name != open::COMMIT_FILE);
            let folder = folder_with(&killed);
            let checked = DiskStore::open_read_only(folder.path(), &options(), &mut |_| {}).unwrap().unwrap();
            assert_eq!((checked.uncommitted_bytes(), &content(&checked)), (written, &state));
            assert!(matches!(checked.commit(&Batch::default()), Err(StoreError::ReadOnly { .. })));
            assert!(matches!(checked.maintain(), Err(StoreError::ReadOnly { .. })));
            drop(checked);
            assert!(files(folder.path()) == killed);
            assert_eq!(content(&open(folder.path())), state);
            assert_eq!(files(folder.path())[&name].len() as u64, begin);
        }
    }
}

#[test]
fn a_page_of_zeros_is_a_power_cut_only_behind_the_last_sync() {
    for is_synced in [false, true] {
        let (folder, store) = store_with_history(0);
        let (synced, state) = (store.sync_log().unwrap(), content(&store));
        let mut account = AccountSharedData::new(1, 0, &owner(2));
        account.set_data_from_slice(&[7; 20_000]);
        store.commit(&Batch { slot: 99, accounts: &[Version { key: key(1), account, slot: 99 }], notes: &[] }).unwrap();
        let end = if is_synced { store.sync_log().unwrap() } else { store.writer().log_end() };
        assert!(end > synced);
        store.writer().tail.write(&[0; 4_096], (end.at / 4_096 - 2) * 4_096).unwrap();
        drop(store);
        CommitFile::simulate_reboot(&folder.path().join(open::COMMIT_FILE)).unwrap();
        match DiskStore::open(folder.path(), &options(), &mut |_| {}) {
            Ok(store) => assert_eq!((is_synced, content(&store)), (false, state)),
            Err(error) => assert!(is_synced && matches!(error, StoreError::Damaged { .. }), "{error}"),
        }
    }
}

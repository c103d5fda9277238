//! Tests that the accounts store compacts its log to free space when its disk is full.

use {super::*, std::process::Command};

struct SmallDisk(TempDir);

impl Drop for SmallDisk {
    fn drop(&mut self) {
        let _it_goes_with_the_machine = Command::new("umount").arg("--lazy").arg(self.0.path()).status();
    }
}

#[test]
fn a_full_disk_that_is_half_garbage_takes_roots_again_needs_root() {
    for seed in 0..5 {
        let (disk, mut rng) = (SmallDisk(TempDir::new().unwrap()), StdRng::seed_from_u64(seed));
        let mount = Command::new("mount").args(["-t", "tmpfs", "-o", "size=32m", "none"]).arg(disk.0.path()).status();
        assert!(mount.unwrap().success());
        let options = StoreOptions { segment_bytes_min: 1 << 20, merge_changes_min: 512, ..options() };
        let open = || DiskStore::open(disk.0.path(), &options, &mut |_| {}).unwrap();
        let (store, model) = (open(), MemoryStore::default());
        store.maintain().unwrap();
        let mut commit = |slot: Slot| {
            let account = AccountSharedData::new(slot, 10_000, &owner(1));
            let version = |_| Version { key: key(rng.random_range(0..1_000)), account: account.clone(), slot };
            let accounts: Vec<Version> = (0..20).map(version).collect();
            let batch = Batch { slot, accounts: &accounts, notes: &[] };
            store.commit(&batch).and_then(|()| model.commit(&batch))
        };
        (1..80).try_for_each(&mut commit).unwrap();
        let _full =
            std::io::copy(&mut std::io::repeat(1), &mut fs::File::create(disk.0.path().join("filler")).unwrap());
        // These roots take ten times the room that the garbage had.
        (80..500).try_for_each(&mut commit).unwrap_or_else(|error| panic!("seed {seed}: {error}"));
        drop(store);
        assert_eq!(content(&open()), expected(&model, &[]), "seed {seed}");
    }
}

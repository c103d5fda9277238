//! Tests that compaction copies idle accounts only once, and that a restart uses the copies only after a checkpoint.

use super::*;

fn commit(store: &DiskStore, slot: Slot, keys: impl Iterator<Item = u16>) {
    let version = |n| Version { key: key(n), account: AccountSharedData::new(slot, 400, &owner(1)), slot };
    store.commit(&Batch { slot, accounts: &Vec::from_iter(keys.map(version)), notes: &[] }).unwrap();
}

#[test]
fn an_account_that_rests_is_copied_once_and_stays_in_the_read_cache() {
    let folder = TempDir::new().unwrap();
    let options = StoreOptions { cache_bytes_max: 1 << 20, merge_changes_min: 512, ..options() };
    let store = DiskStore::open(folder.path(), &options, &mut |_| {}).unwrap();
    for slot in 1..=300 {
        commit(&store, slot, (0..10).chain([100 + slot as u16]));
        store.maintain().unwrap();
    }
    let copied = store.write_stats().compaction_bytes / record::record_bytes(400);
    assert!((250..=300).contains(&copied), "{copied} records were copied for 300 resting accounts");
    commit(&store, 301, 101..200);
    assert!((101..=400).all(|n| store.load(&key(n)).is_some()));
    assert_eq!(store.read_cache_stats().misses, 0);
    let live: u64 = store.writer().usage.values().map(|usage| usage.live).sum();
    assert_eq!(live, 310 * record::record_bytes(400));
}

#[test]
fn a_kill_between_a_move_and_its_checkpoint_loses_no_later_write() {
    let folder = TempDir::new().unwrap();
    let store = open(folder.path());
    commit(&store, 1, 0..16);
    commit(&store, 2, 0..12);
    store.compact(&store.segment(Location::new(0, 0)).unwrap()).unwrap();
    commit(&store, 3, 11..14);
    let (before, cold) = (content(&store), store.writer().cold.clone().unwrap());
    assert_eq!(cold.bytes().unwrap(), record::HEAD_BYTES as u64 + 4 * record::record_bytes(400));
    drop(store);
    assert_eq!(content(&open(folder.path())), before);
    assert_eq!(cold.bytes().unwrap(), record::HEAD_BYTES as u64);
}

#[test]
fn a_walk_does_not_hide_later_moves_from_an_incremental_snapshot() {
    let folder = TempDir::new().unwrap();
    let store = open(folder.path());
    let move_out = |slot: Slot, n: u16| {
        commit(&store, slot, n..n + 1);
        let tail = store.writer().tail.clone();
        store.begin_segment(&mut store.writer()).unwrap();
        store.compact(&tail).unwrap();
    };
    move_out(1, 1);
    let early = store.freeze();
    move_out(9, 2);
    early.for_each_after(None, &mut |_, _, _| ControlFlow::Continue(())).unwrap();
    let mut newer = Vec::new();
    let mut list = |key: &Pubkey, _: &AccountSharedData, _| {
        newer.push(*key);
        ControlFlow::Continue(())
    };
    store.freeze().for_each_after(Some(5), &mut list).unwrap();
    assert_eq!(newer, [key(2)]);
}

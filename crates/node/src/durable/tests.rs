use {
    super::*,
    crate::stages::{
        history::HistoryStage,
        testing::{World, settle, world},
    },
    tandem_accounts::{Accounts, MemoryStore, WriteCache},
    tandem_bank::Bank,
    tandem_chain::{DiskWriter, History},
};

/// Builds a test node with one rooted block whose accounts and transaction history are not yet written to disk.
fn after_one_root(write_cache_bytes_max: u64) -> (World, DurablePoint, HistoryStage) {
    let (mut world, _, blockstore) = world();
    let accounts = Accounts::over(Arc::new(WriteCache::new(MemoryStore::default())));
    let start = tandem_block_processor::genesis_bank(&world.genesis, accounts).unwrap();
    let writer = DiskWriter::open(&world.folder.path().join("history"), 0).unwrap();
    let history = Arc::new(History::since(&start, 1 << 20, Some(writer.disk().clone())));
    Arc::get_mut(&mut world.shared.node_state).unwrap().history = history;
    let (forks, node_state) = (start.forks().clone(), world.shared.node_state.clone());
    let point = DurablePoint::new(forks, node_state, blockstore.syncer(), Doorbell::default(), write_cache_bytes_max);
    let root: Arc<Bank> = world.add_rooted_block(&start);
    root.forks().set_root(&root).unwrap();
    let stage = HistoryStage::new(world.shared.clone(), writer);
    (world, point, stage)
}

#[test]
fn the_accounts_of_a_root_are_flushed_only_after_the_history_has_its_block() {
    let (world, point, mut history) = after_one_root(1 << 30);
    let durable_slot = || world.shared.node_state.metrics.durable_slot.load(Relaxed);
    point.make_room().unwrap();
    assert!(!point.is_due());
    thread::scope(|scope| {
        scope.spawn(|| point.advance().unwrap());
        thread::sleep(Duration::from_millis(200));
        assert!(point.unflushed_bytes() > 0 && durable_slot() == 0);
        settle(&mut history);
    });
    assert_eq!((point.unflushed_bytes(), durable_slot(), world.count(Counter::HistorySyncErrors)), (0, 1, 0));
    let after_restart = DiskWriter::open(&world.folder.path().join("history"), 1).unwrap();
    assert_eq!(after_restart.disk().slots(0..Slot::MAX, usize::MAX), [0, 1]);
}

#[test]
fn a_full_write_cache_is_flushed_in_spite_of_a_stalled_history_and_that_is_counted() {
    let (world, point, _stalled) = after_one_root(1);
    assert!(point.is_due());
    point.make_room().unwrap();
    assert_eq!((point.unflushed_bytes(), world.count(Counter::HistorySyncErrors)), (0, 1));
}

use {
    super::*,
    crate::stages::testing::{World, settle, world},
    std::{fs, path::PathBuf, sync::Arc},
    tandem_bank::Bank,
    tandem_chain::History,
    tandem_types::Slot,
};

struct Case {
    world: World,
    folder: PathBuf,
    tip: Arc<Bank>,
}

impl Case {
    fn new() -> (Self, HistoryStage, tandem_ledger::Blockstore) {
        let (mut world, _, blockstore) = world();
        let folder = world.folder.path().join("history");
        let writer = DiskWriter::open(&folder, 0).expect("a folder");
        let history = History::since(&world.root, 1 << 20, Some(writer.disk().clone()));
        Arc::get_mut(&mut world.shared.node_state).expect("nobody else has it").history = Arc::new(history);
        let stage = HistoryStage::new(world.shared.clone(), writer);
        let tip = world.root.clone();
        (Self { world, folder, tip }, stage, blockstore)
    }

    /// Adds the next block and roots it.
    fn block(&mut self) {
        self.tip = self.world.add_rooted_block(&self.tip);
    }

    /// Returns the slots that a restarted node would find in the history.
    fn kept(&self) -> Vec<Slot> {
        let writer = DiskWriter::open(&self.folder, self.tip.slot()).expect("it opens");
        writer.disk().slots(0..Slot::MAX, usize::MAX)
    }
}

#[test]
fn a_disk_that_refuses_costs_nothing_but_time() {
    let (mut case, mut stage, _) = Case::new();
    settle(&mut stage);
    // Put a file where the writer expects a folder.
    let (blocks, away) = (case.folder.join("blocks"), case.folder.join("away"));
    fs::rename(&blocks, &away).expect("renamed");
    fs::write(&blocks, "").expect("written");
    case.block();
    case.block();
    settle(&mut stage);
    assert_eq!(case.world.count(Counter::HistoryWriteErrors), 1);
    settle(&mut stage);
    assert_eq!(case.world.count(Counter::HistoryWriteErrors), 1, "not tried again at once");

    fs::remove_file(&blocks).expect("removed");
    fs::rename(&away, &blocks).expect("renamed");
    while stage.step(MonoTime::from_millis(3_000)).expect("no failure") == Progress::Busy {}
    assert_eq!(case.world.count(Counter::HistoryBlocksWritten), 3);
    assert_eq!(case.kept(), [0, 1, 2]);
}

#[test]
fn it_goes_back_as_far_as_the_ledger_and_its_end_is_written_before_the_stage_ends() {
    let (mut case, mut stage, mut blockstore) = Case::new();
    (0..5).for_each(|_| case.block());
    settle(&mut stage);
    blockstore.purge_below(3).expect("purged");
    while stage.step(MonoTime::from_millis(60_000)).expect("no failure") == Progress::Busy {}
    case.block();
    stage.stop();
    assert_eq!(case.kept(), [3, 4, 5, 6]);
}

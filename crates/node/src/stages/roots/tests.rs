use {
    super::*,
    crate::stages::{
        history::HistoryStage,
        testing::{World, settle, world},
    },
    tandem_chain::DiskWriter,
};

/// A root stage and a history stage that share one transaction history, and that are stepped by hand.
struct Case {
    world: World,
    roots: RootStage,
    history: HistoryStage,
    answers: Rx<ReplayInput>,
    tip: Arc<Bank>,
}

impl Case {
    fn new() -> Self {
        let (mut world, readers, _) = world();
        let writer = DiskWriter::open(&world.folder.path().join("history"), 0).unwrap();
        let blocks = Arc::new(History::since(&world.root, 1 << 20, Some(writer.disk().clone())));
        Arc::get_mut(&mut world.shared.views).unwrap().history = blocks.clone();
        let mut history = HistoryStage::new(world.shared.clone(), writer);
        settle(&mut history);
        let roots = RootStage::new(readers.roots, RootsOut::of(&world.writers), blocks, world.bells.history.clone());
        Self { tip: world.root.clone(), world, roots, history, answers: readers.replay }
    }

    /// Freezes the next block and roots it at once, as replay does under Alpenglow.
    fn root_next_block(&mut self) {
        self.tip = self.world.add_rooted_block(&self.tip);
        self.world.writers.roots.waits().send(self.tip.clone()).unwrap();
    }

    /// Steps the root stage, and returns whether it wrote the accounts of the root.
    fn writes_root_at(&mut self, millis: u64) -> bool {
        self.roots.step(Tick::from_millis(millis)).unwrap();
        let is_written = matches!(self.answers.pop(), Some(ReplayInput::RootWritten(Ok(()))));
        if is_written {
            self.tip.forks().finish_root(&self.tip);
        }
        is_written
    }
}

#[test]
fn a_kill_right_after_a_root_is_written_leaves_no_gap_in_the_history() {
    let mut case = Case::new();
    case.root_next_block();
    assert!(!case.writes_root_at(0));
    assert!(!case.writes_root_at(999));
    case.history.step(Tick::from_millis(999)).unwrap();
    assert!(case.writes_root_at(999));

    let after_restart = DiskWriter::open(&case.world.folder.path().join("history"), 1).unwrap();
    assert_eq!(after_restart.disk().slots(0..Slot::MAX, usize::MAX), [0, 1]);
}

#[test]
fn a_stalled_history_delays_one_root_and_is_waited_for_again_when_it_has_caught_up() {
    let mut case = Case::new();
    case.root_next_block();
    assert!(!case.writes_root_at(0));
    assert!(case.writes_root_at(1_000));
    case.root_next_block();
    assert!(case.writes_root_at(1_001));

    settle(&mut case.history);
    case.root_next_block();
    assert!(!case.writes_root_at(1_002));
}

#[test]
fn an_exit_writes_the_last_root_only_if_the_history_has_its_block() {
    for (is_in_history, expected_root) in [(false, 0), (true, 1)] {
        let mut case = Case::new();
        case.root_next_block();
        assert!(!case.writes_root_at(0));
        if is_in_history {
            case.history.stop();
        }
        case.roots.stop();
        // Every block changes the SlotHistory sysvar.
        let sysvar = case.tip.forks().accounts().rooted().load(&solana_slot_history::sysvar::id());
        assert_eq!(sysvar.map(|(_, slot)| slot), Some(expected_root));
    }
}

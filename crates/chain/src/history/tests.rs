use {
    super::*,
    crate::{disk::DiskWriter, testing::block},
};

/// Adds a block and evicts old ones, as replay does.
fn add(history: &History, slot: Slot) {
    history.add(block(slot, &[slot as u8]));
    history.make_room();
}

#[test]
fn forks_leave_when_the_chain_is_rooted() {
    let history = History::new(1 << 20);
    for (slot, signature) in [(1, 1), (2, 2), (3, 3)] {
        history.add(block(slot, &[signature]));
    }
    history.root(&[(1, 1001), (3, 1003)]);
    assert!(history.block(2).is_none(), "slot 2 is not on the chain");
    assert!(history.transaction(&Signature::from([2; 64]), |_| true).is_none());
    assert_eq!(history.rooted(0, 10, 10), [1, 3]);
    assert_eq!(history.block_time(3), Some(1003));
}

#[test]
fn the_oldest_leave_when_it_is_full() {
    let history = History::new(4000);
    for slot in 1..=20 {
        add(&history, slot);
    }
    assert!((1..=4000).contains(&history.bytes()));
    assert!(history.block(1).is_none());
    assert!(history.transaction(&Signature::from([1; 64]), |_| true).is_none());
    assert!(history.transaction(&Signature::from([20; 64]), |_| true).is_some());
}

#[test]
fn prices_stay_when_their_blocks_have_left_and_go_with_another_version() {
    let history = History::new(1 << 15);
    for slot in 1..=300 {
        let mut block = block(slot, &[slot as u8]);
        block.transactions[0].info.unit_price = Some(slot);
        history.add(block);
        history.make_room();
    }
    add(&history, 298);
    let prices: Vec<u64> = history.prices(299).iter().map(|(_, prices)| prices.price_to_write(&[])).collect();
    assert_eq!(prices, (45..=299).rev().filter(|slot| *slot != 298).collect::<Vec<_>>());
    assert!(history.block(250).is_none());
}

#[test]
fn a_transaction_on_two_forks_is_found_on_the_one_that_was_rooted() {
    let history = History::new(1 << 20);
    history.add(block(1, &[7]));
    history.add(block(2, &[7]));
    history.root(&[(1, 1001), (3, 1003)]);
    let found = history.transaction(&Signature::from([7; 64]), |_| true).unwrap();
    assert_eq!((found.slot, found.index), (1, 0));
}

#[test]
fn blocks_come_newest_first() {
    let history = History::new(1 << 20);
    (1..=5).for_each(|slot| history.add(block(slot, &[])));
    assert_eq!(history.newest(4, 2).iter().map(|block| block.slot).collect::<Vec<_>>(), [4, 3]);
}

#[test]
fn a_sample_of_the_pace_is_taken_every_minute() {
    let history = History::new(1 << 20);
    history.add(block(10, &[]));
    history.root(&[(10, 1000)]);
    history.add(block(12, &[1, 2]));
    history.root(&[(12, 1030)]);
    assert_eq!(history.samples(10), []);
    history.root(&[(40, 1061)]);
    let sample = Sample { slot: 40, slots: 30, transactions: 20, non_votes: 2, seconds: 61 };
    assert_eq!(history.samples(10), [sample]);
}

#[test]
fn what_is_not_on_disk_yet_stays_until_there_is_far_too_much_of_it() {
    let folder = tempfile::tempdir().unwrap();
    let mut writer = DiskWriter::open(folder.path(), 0).unwrap();
    let history = History { disk: Some(writer.disk().clone()), ..History::new(4000) };
    (1..=4).for_each(|slot| add(&history, slot));
    history.root(&[(1, 1001), (2, 1002)]);
    assert_eq!(
        (history.newest(9, 9).len(), history.lost()),
        (4, 0),
        "twice as much as it should be, and all of it is needed"
    );

    while let Some(next) = history.unwritten() {
        writer.write(&next).unwrap();
        history.written(&next);
    }
    while let Some(next) = history.next_to_finalize() {
        writer.finalize(&next).unwrap();
        history.mark_finalized(next.slot);
    }
    add(&history, 5);
    assert_eq!(history.newest(9, 9).last().map(|block| block.slot), Some(3), "those that are final may go");
    assert_eq!(history.first_block(), Some(1));
    assert_eq!(history.block(2).map(|block| block.transactions.len()), Some(1));
    assert_eq!(history.transaction(&Signature::from([1; 64]), |_| false).map(|found| found.slot), Some(1));

    (6..=60).for_each(|slot| add(&history, slot));
    assert!(
        history.read().bytes <= 4 * 4000 && history.lost() > 0,
        "a disk that does not answer costs blocks, not memory"
    );
}

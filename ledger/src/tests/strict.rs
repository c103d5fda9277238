//! Tests the blockstore's checks of FEC sets against SIMD-0504.

use {
    super::*,
    tandem_shred::{Cursor, Shredder, Violation, faults::Fault},
    tandem_types::Signer,
};

const STRICT_FROM: Slot = 64;

fn strict_run() -> Run {
    let mut run = Run::new();
    run.blockstore().set_strict_from(Some(STRICT_FROM));
    run
}

/// Returns the shreds of a block's three FEC sets, with the SIMD-0504 violation `fault` in the set at index `faulty`.
fn faulty_block(slot: Slot, faulty: u32, fault: Fault) -> Vec<Vec<Shred>> {
    let shredder = Shredder::new(slot, slot - 3, testing::VERSION, 1).unwrap();
    let mut cursor = Cursor::start(BlockId::default());
    let make = |number| {
        let made =
            shredder.make_entries(testing::sign, cursor, &testing::entries(slot, number, 0), number == 2).unwrap();
        let sign = |root: &Hash| testing::leader().sign_message(root.as_ref());
        let set = if number == faulty { fault.apply(&made, sign) } else { all(&made) };
        cursor = Cursor { chained_root: set[0].merkle_root(), ..made.next };
        set
    };
    (0..3).map(make).collect()
}

/// Returns the shreds at these positions within each FEC set of the block.
fn select(block: &[Vec<Shred>], places: impl Iterator<Item = usize> + Clone) -> Vec<Shred> {
    block.iter().flat_map(|set| places.clone().map(|place| set[place].clone())).collect()
}

/// Returns whether `fault` changes a data shred's slot or FEC set index, so that its real FEC set lacks that shred.
fn loses_a_data_shred(fault: Fault) -> bool {
    matches!(fault, Fault::Slot(place) | Fault::SetIndex(place) if place < 32)
}

#[test]
fn a_block_with_an_invalid_set_is_dead_however_its_shreds_arrive() {
    let mut run = strict_run();
    let mut slot = STRICT_FROM;
    for (fault, faulty) in Fault::ALL.into_iter().zip([0, 1, 2].into_iter().cycle()) {
        let ways: [(&str, Vec<usize>); 5] = [
            ("data only", (0..32).collect()),
            ("data only, backwards", (0..32).rev().collect()),
            ("code only", (32..64).filter(|place| *place != 40).chain([0]).collect()),
            ("one data shred lost", (1..64).collect()),
            ("code before data", (32..40).chain(0..32).collect()),
        ];
        for (way, places) in ways {
            for batch_size in [1, 200] {
                let shreds = select(&faulty_block(slot, faulty, fault), places.iter().copied());
                let reports = shreds.chunks(batch_size).map(|batch| run.insert(batch.to_vec()).invalid_sets);
                let invalid: Vec<_> = reports.filter_map(|sets| sets.get(&slot).map(|set| set.index)).collect();
                let case = format!("{fault:?} in set {faulty}, {way}, {batch_size} at a time");
                if loses_a_data_shred(fault) && way.starts_with("data only") {
                    assert!(!run.reader().is_complete(slot), "{case}");
                } else {
                    assert!(run.reader().is_dead(slot), "{case}");
                    assert_eq!(invalid, [32 * faulty], "reported once: {case}");
                }
                assert!(run.reader().check_fec_sets(slot).is_err(), "{case}");
                slot += 2;
            }
        }
    }
}

#[test]
fn the_rules_do_not_hold_before_their_first_slot() {
    for fault in Fault::ALL.into_iter().filter(|fault| !loses_a_data_shred(*fault)) {
        let mut run = strict_run();
        for (slot, is_dead) in [(STRICT_FROM - 1, false), (STRICT_FROM, true)] {
            let report = run.insert(select(&faulty_block(slot, 1, fault), 0..32));
            assert_eq!(run.reader().is_dead(slot), is_dead, "{fault:?} in slot {slot}");
            assert_eq!(report.invalid_sets.contains_key(&slot), is_dead, "{fault:?} in slot {slot}");
            // A shred that names another parent than the slot's other shreds is never stored.
            assert_eq!(run.reader().is_complete(slot), !matches!(fault, Fault::ParentOffset(_)), "{fault:?}");
        }
    }
}

#[test]
fn the_insert_that_completes_an_invalid_last_set_marks_the_block_dead_across_restarts() {
    let mut run = strict_run();
    let mut shreds = select(&faulty_block(70, 2, Fault::Parity(45)), 0..32);
    let last = shreds.remove(80);
    run.insert(shreds);
    // The rest of the set is on disk only when its last shred arrives.
    run.reopen();
    run.blockstore().set_strict_from(Some(STRICT_FROM));
    assert!(!run.reader().is_dead(70));
    let report = run.insert([last]);
    assert_eq!(report.invalid_sets[&70], InvalidFecSet { index: 64, violation: Violation::MerkleRoot });
    assert!(run.reader().is_dead(70));
    run.reopen();
    assert!(run.reader().is_dead(70));
    assert!(run.reader().is_complete(70), "its shreds are kept, to be served by repair");
}

#[test]
fn sets_that_were_stored_before_the_rules_were_known_are_checked_on_demand() {
    let mut run = Run::new();
    run.insert(select(&faulty_block(70, 2, Fault::Parity(45)), 0..32));
    run.insert(testing::slot(71, 60, 3).data);
    run.insert(testing::slot(72, 60, 3).data.into_iter().skip(1));
    for _ in 0..2 {
        let invalid = InvalidFecSet { index: 64, violation: Violation::MerkleRoot };
        assert_eq!(run.reader().check_fec_sets(70), Err(FecCheckError::Invalid(invalid)));
        assert_eq!(run.reader().check_fec_sets(71), Ok(()));
        assert_eq!(run.reader().check_fec_sets(72), Err(FecCheckError::Incomplete));
        assert_eq!(run.reader().check_fec_sets(73), Err(FecCheckError::Incomplete));
        assert!(!run.reader().is_dead(70), "a check changes nothing");
        run.reopen();
    }
}

#[test]
fn a_valid_block_is_checked_once_and_stored_however_its_shreds_arrive() {
    let mut run = strict_run();
    run.blockstore().recover_on(rayon::ThreadPoolBuilder::new().num_threads(2).build().unwrap().into());
    let ways: [Vec<usize>; 4] =
        [(0..32).collect(), (32..64).collect(), (0..64).rev().collect(), (32..40).chain(2..32).collect()];
    let cases = ways.iter().flat_map(|places| [(places, 1), (places, 200)]);
    for (slot, (places, batch_size)) in (STRICT_FROM..).zip(cases) {
        let made = testing::slot(slot, 60, 3);
        let sets = made.data.chunks(32).zip(made.code.chunks(32)).map(|(data, code)| [data, code].concat());
        for batch in select(&sets.collect::<Vec<_>>(), places.iter().copied()).chunks(batch_size) {
            let report = run.insert(batch.to_vec());
            assert!(report.invalid_sets.is_empty() && report.rejected.is_empty(), "{report:?}");
        }
        run.assert_holds(slot, &made);
        assert!(!run.reader().is_dead(slot));
        // Replay has nothing left to encode.
        assert_eq!(run.reader().shared.with(slot, |state| state.sets.values().all(|set| set.is_checked)), Some(true));
        assert_eq!(run.reader().check_fec_sets(slot), Ok(()));
    }
}

#[test]
fn a_valid_version_can_replace_an_invalid_one_and_the_reverse() {
    let mut run = strict_run();
    let (valid, invalid) = (testing::slot(70, 67, 3), select(&faulty_block(70, 0, Fault::Parity(45)), 0..32));
    for (shreds, is_valid) in [(&invalid, false), (&valid.data, true), (&invalid, false)] {
        run.blockstore().purge_slot(70).unwrap();
        run.insert(shreds.clone());
        assert!(run.reader().is_complete(70), "a block that is fetched again is stored whole, and replay judges it");
        assert_eq!(run.reader().check_fec_sets(70).is_ok(), is_valid);
    }
}

#[test]
fn our_own_sets_are_not_checked() {
    let mut run = strict_run();
    run.blockstore().begin_own_slot(70).unwrap();
    let report = run.blockstore().insert_own(70, select(&faulty_block(70, 0, Fault::Parity(45)), 0..64), NOW).unwrap();
    assert!(report.invalid_sets.is_empty() && !run.reader().is_dead(70));
}

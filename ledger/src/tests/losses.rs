//! Tests how the blockstore recovers shreds that a power cut or a failing disk has lost.

use super::*;

/// After `replay_from`, the blockstore accepts shreds of rooted slots again, because a power cut may have lost them.
#[test]
fn blocks_of_a_root_gone_back_to_are_accepted_again() {
    for limit in [None, Some(Limit { shreds_max: 64, slots_min: 1 })] {
        let mut run = Run::with(Options { limit, ..Options::default() });
        let blocks: Vec<_> = (1..9).map(|slot| (slot, testing::slot(slot, slot - 1, 1))).collect();
        for (slot, made) in &blocks {
            run.insert(made.data.clone());
            run.blockstore().mark_root(*slot).unwrap();
        }
        run.open = None;
        for slot in [4, 6] {
            let _purged_before = fs::remove_file(run.file_of(slot));
        }
        run.reopen();
        let lost = |run: &Run| blocks.iter().filter(|(slot, _)| *slot > 2 && !run.reader().is_complete(*slot)).count();
        assert!(lost(&run) >= 2);
        assert_eq!(run.insert(blocks[5].1.data.clone()).accepted, 0, "settled");

        run.blockstore().replay_from(2);
        for (_, made) in &blocks[2..] {
            let (data, code) = (made.data[..3].to_vec(), made.code.clone());
            run.insert(data.into_iter().chain(code));
        }
        assert_eq!(lost(&run), 0);
        assert_eq!((run.reader().root(), run.reader().settled()), (8, 2), "what was rooted is known");
        // Once replay has rooted a slot again, its shreds are rejected.
        run.blockstore().purge_slot(4).unwrap();
        run.blockstore().mark_root(4).unwrap();
        assert_eq!(run.insert(blocks[3].1.data.clone()).accepted, 0);
        assert_eq!((run.reader().root(), run.reader().settled()), (8, 4));
    }
}

#[test]
fn damaged_records_are_missing_and_can_be_repaired() {
    let made = testing::slot(10, 9, 2);
    for reopen in [true, false] {
        let mut run = Run::with(Options { recent_bytes_max: 0, ..Options::default() });
        run.insert(made.data.clone());
        damage(&run.file_of(10), &[3, 50, 63]);
        if reopen {
            run.reopen();
        }
        let found = run.reader().inspect(10).unwrap().unwrap();
        assert_eq!((found.damaged, &found.shreds[&Source::Turbine]), (vec![3, 50, 63], &61));
        let before = run.reader().components(10, 0).len();
        assert_eq!(before, 0, "component 0 lost shred 3");
        assert_eq!(run.reader().shred(10, 63), None);
        assert_eq!(run.reader().shred(10, 50), None);
        assert_eq!(run.reader().missing(10, 10)[..2], [3, 50]);
        assert_eq!(run.reader().corrupt_records(), 3);
        assert!(!run.reader().is_complete(10));
        run.insert([3, 50, 63].map(|at| made.data[at].clone()));
        run.assert_holds(10, &made);
    }
}

/// Corrupts the data shreds with these indices in the slot file at `path`, by flipping one bit in each.
fn damage(path: &Path, indices: &[usize]) {
    let mut bytes = fs::read(path).unwrap();
    for index in indices {
        bytes[64 + index * 1208 + 600] ^= 1;
    }
    fs::write(path, bytes).unwrap();
}

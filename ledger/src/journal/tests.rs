//! Tests of the journal across restarts, crashes and damage.

use super::*;

fn all() -> Vec<Fact> {
    let hash = Hash::new_from_array([3; 32]);
    vec![
        Fact::Root(5),
        Fact::Root(6),
        Fact::Dead(7),
        Fact::BankHash(6, hash),
        Fact::BlockTime(6, -5),
        Fact::BlockHeight(6, 4),
        Fact::Own(8),
        Fact::Dead(9),
        Fact::BankHash(9, hash),
        Fact::Forgotten(9),
        Fact::Own(10),
        Fact::Root(10),
        Fact::Abandoned(10),
    ]
}

#[test]
fn what_was_added_is_there_again() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("facts");
    let (journal, mut facts, _) = Journal::open(path.clone()).unwrap();
    for fact in all() {
        journal.add(&mut facts, fact).unwrap();
    }
    assert_eq!(facts.root(), 6);
    assert_eq!((&facts.dead, &facts.own), (&BTreeSet::from([7]), &BTreeSet::from([8])));
    let (_, again, damage) = Journal::open(path).unwrap();
    assert_eq!((again, damage), (facts, None));
}

#[test]
fn of_dead_and_executed_the_later_word_counts_after_a_restart_too() {
    let hash = Hash::new_from_array([1; 32]);
    for (facts_in_order, is_dead) in
        [([Fact::Dead(7), Fact::BankHash(7, hash)], false), ([Fact::BankHash(7, hash), Fact::Dead(7)], true)]
    {
        let mut facts = Facts::default();
        facts_in_order.into_iter().for_each(|fact| facts.apply(fact));
        assert_eq!(facts.dead.contains(&7), is_dead);
        let mut written_anew = Facts::default();
        facts.iter().for_each(|fact| written_anew.apply(fact));
        assert_eq!(written_anew, facts);
    }
}

#[test]
fn a_torn_end_is_cut_off_and_written_over() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("facts");
    let bytes: Vec<u8> = all().into_iter().flat_map(encode).collect();
    for keep in 0..=bytes.len() {
        fs::write(&path, &bytes[..keep]).unwrap();
        let _none_at_first = fs::remove_file(commit_path(&path));
        let (journal, mut facts, damage) = Journal::open(path.clone()).unwrap();
        assert_eq!(damage, None);
        journal.add(&mut facts, Fact::Root(100)).unwrap();
        let (_, again, damage) = Journal::open(path.clone()).unwrap();
        assert_eq!((again, damage), (facts, None));
    }
}

#[test]
fn a_damaged_record_costs_only_itself() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("facts");
    let mut bytes: Vec<u8> = all().into_iter().flat_map(encode).collect();
    bytes[2 * RECORD_BYTES + 20] ^= 1;
    fs::write(&path, &bytes).unwrap();
    let (_, facts, damage) = Journal::open(path).unwrap();
    assert_eq!(damage.map(|damage| (damage.at, damage.records)), Some((2 * RECORD_BYTES as u64, 1)));
    assert!(facts.dead.is_empty(), "the damaged one said that 7 is dead");
    assert_eq!((facts.root(), facts.own), (6, BTreeSet::from([8])));
}

#[test]
fn purging_keeps_the_root_and_shrinks_the_file() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("facts");
    let (journal, mut facts, _) = Journal::open(path.clone()).unwrap();
    journal.add(&mut facts, Fact::Own(3)).unwrap();
    journal.add(&mut facts, Fact::Own(7000)).unwrap();
    for slot in 0..6000 {
        journal.add(&mut facts, Fact::Root(slot)).unwrap();
    }
    journal.add(&mut facts, Fact::PurgedBelow(7000)).unwrap();
    assert_eq!(facts.roots, BTreeSet::from([5999]));
    assert_eq!(facts.own, BTreeSet::from([7000]));
    journal.sync().unwrap();
    assert!(fs::metadata(&path).unwrap().len() < 1000);
    let (_, again, _) = Journal::open(path).unwrap();
    assert_eq!(again, facts);
}

#[test]
fn missing_records_are_damage_unless_a_power_cut_took_them_before_a_sync() {
    for (is_rebooted, records_kept, lost) in [(false, 9, Some(1)), (true, 9, None), (true, 5, None), (true, 4, Some(1))]
    {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("facts");
        let (journal, mut facts, _) = Journal::open(path.clone()).unwrap();
        for slot in 1..=10 {
            journal.add(&mut facts, Fact::Root(slot)).unwrap();
            if slot == 5 {
                journal.sync().unwrap();
            }
        }
        journal.tail().file.set_len(end_of(records_kept).at).unwrap();
        if is_rebooted {
            CommitFile::simulate_reboot(&commit_path(&path)).unwrap();
        }
        let (_, facts, damage) = Journal::open(path).unwrap();
        assert_eq!((facts.root(), damage.map(|damage| damage.records)), (records_kept as u64, lost));
    }
}

#[test]
fn facts_that_come_during_a_compaction_are_kept() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("facts");
    let (journal, mut facts, _) = Journal::open(path.clone()).unwrap();
    let old = [Fact::Root(1), Fact::Root(2), Fact::Dead(7), Fact::PurgedBelow(2)];
    old.into_iter().for_each(|fact| journal.add(&mut facts, fact).unwrap());
    let before = journal.tail().clone();
    all().into_iter().for_each(|fact| journal.add(&mut facts, fact).unwrap());
    journal.compact(&before).unwrap();
    journal.add(&mut facts, Fact::Root(11)).unwrap();
    assert_eq!(fs::metadata(&path).unwrap().len(), end_of(3 + all().len() + 1).at);
    let (_, again, damage) = Journal::open(path).unwrap();
    assert_eq!((again, damage), (facts, None));
}

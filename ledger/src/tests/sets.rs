//! Tests the recovery of FEC sets from coding shreds.

use super::*;

#[test]
fn thirty_two_of_sixty_four_are_enough_and_the_rest_is_told() {
    let mut run = Run::new();
    let made = testing::slot(10, 9, 1);
    run.insert(made.data[..20].to_vec());
    let report = run.insert(made.code[..11].to_vec());
    assert!(report.recovered.is_empty());
    let report = run.insert([made.code[11].clone()]);
    let recovered: Vec<_> = made.data[20..].iter().chain(&made.code[12..]).cloned().collect();
    assert_eq!(report.recovered, recovered);
    assert_eq!(report.slots[0].complete, Some(31));
    run.assert_holds(10, &made);
    // Later shreds of the FEC set are not needed.
    let report = run.insert([made.data[25].clone(), made.code[20].clone(), made.code[3].clone()]);
    assert_eq!((report.accepted, report.duplicates, report.unneeded), (0, 1, 2));
    run.reopen();
    run.assert_holds(10, &made);
}

#[test]
fn code_alone_gives_the_whole_set() {
    let mut run = Run::new();
    let made = testing::slot(10, 9, 2);
    run.insert(made.code.clone());
    run.assert_holds(10, &made);
}

/// Once a FEC set has the 32 shreds that recovery needs, further coding shreds in the same batch are dropped.
#[test]
fn a_set_that_is_due_takes_no_more_code() {
    let mut run = Run::new();
    let made = testing::slot(10, 9, 1);
    let report = run.insert(made.data[..20].iter().chain(&made.code).cloned());
    assert_eq!((report.accepted, report.unneeded), (32, 20));
    run.assert_holds(10, &made);
}

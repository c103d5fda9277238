//! Tests the order of bundles and of BAM's batches, their costs, and transactions that pay tips.

use super::*;

const ROOMY: SchedulerConfig = SchedulerConfig { bundled_transactions_max: 99, bam_transactions_max: 99, ..CONFIG };

#[test]
fn a_bundle_does_not_overtake_one_that_waits_behind_others() {
    let mut run = Run::new(ROOMY);
    run.add([bundle(1, 0, &[1]), bundle(2, 0, &[1]), bundle(3, 0, &[1, 2]), bundle(4, 0, &[2])]);
    for id in 1..=4 {
        let batch = run.next(&[id]);
        run.none();
        run.done(batch, &ALL_DONE);
    }
}

#[test]
fn an_account_is_charged_only_for_the_transactions_of_a_bundle_that_write_it() {
    let mut unit = Unit::empty(1, Queue::Bundles, 100);
    for (cost, [written, read]) in [(300, [1, 2]), (300, [2, 3]), (100, [1, 3])] {
        unit.add_transaction(cost, [(key(written), true), (key(read), false)].into_iter());
    }
    assert_eq!((Vec::from_iter(unit.written()), &unit.reads), (vec![(&key(1), 400), (&key(2), 300)], &vec![key(3)]));
    let mut run = Run::new(ROOMY);
    let batch = run.add([unit]).next(&[1]);
    run.done(batch, &[Outcome::Committed { cost: 350 }]);
    let busiest = run.scheduler.busiest_accounts(5).into_iter().map(|(key, used)| (key, used.cost));
    assert_eq!(Vec::from_iter(busiest), [(key(1), 350), (key(2), 300)]);
}

#[test]
fn a_batch_of_bam_waits_for_unused_cost_and_is_refused_if_it_still_does_not_fit() {
    let batch = |id: u64, cost| Unit { queue: Queue::Bam, cost, ..bundle(id, 0, &[id as u8]) };
    let mut run = Run::new(ROOMY);
    run.add([batch(1, 400), batch(2, 400), batch(3, 400), batch(4, 400), batch(5, 1)]);
    let [first, second] = [1, 2].map(|id| run.next(&[id]));
    run.none();
    run.done(first, &[Outcome::Committed { cost: 10 }]);
    let third = run.next(&[3]);
    run.none();
    [second, third].into_iter().for_each(|batch| run.done(batch, &[Outcome::Committed { cost: 400 }]));
    run.next(&[5]);
    run.dropped(&[(4, DropReason::NoRoom(Limit::Block))]);
}

#[test]
fn a_unit_that_waits_for_the_crank_holds_up_no_other() {
    let mut run = Run::new(ROOMY);
    run.scheduler.hold_tips(true);
    run.add([1, 2].map(|id| Unit { pays_tip: true, ..unit(id, 9, &[1], &[]) })).add([unit(3, 1, &[1], &[])]);
    let batch = run.next(&[3]);
    run.done(batch, &ALL_DONE);
    run.none();
    run.scheduler.hold_tips(false);
    run.next(&[1, 2]);
}

//! Tests the scheduling of transactions that take more time than their compute units suggest.

use super::*;

fn heavy(id: u64, writes: &[u8], mebibytes: u64) -> Unit {
    Unit { copied_bytes: mebibytes << 20, ..unit(id, 50, writes, &[]) }
}

impl Run {
    fn commit(&mut self, ids: &[u64]) {
        let batch = self.next(ids);
        self.done(batch, &ALL_DONE);
    }

    fn next_block(&mut self) {
        self.scheduler.end_block();
        self.scheduler.begin_block(10, LIMITS, &mut self.drops);
    }
}

#[test]
fn heavy_units_run_alone_and_wait_for_later_blocks_without_hiding_light_ones() {
    let mut run = Run::new(CONFIG);
    run.add((1..=3).map(|id| unit(id, 50, &[1], &[])));
    let batch = run.next(&[1, 2, 3]);
    run.done(batch, &[Outcome::Heavy { copied_bytes: 10 << 20 }; 3]);
    run.add([heavy(4, &[2], 10), heavy(5, &[3], 10), unit(6, 1, &[1], &[])]);
    // The account is full after two units, and the block after three.
    [1, 2, 4, 6].into_iter().for_each(|id| run.commit(&[id]));
    run.none();
    run.next_block();
    [3, 5].into_iter().for_each(|id| run.commit(&[id]));
    run.dropped(&[]);
}

#[test]
fn a_unit_beyond_the_limit_still_runs_if_it_comes_first() {
    let mut run = Run::new(CONFIG);
    run.add([heavy(1, &[1], 500), heavy(2, &[1], 500)]).commit(&[1]);
    run.none();
    run.next_block();
    run.commit(&[2]);
}

#[test]
fn a_unit_that_outlasts_three_blocks_is_dropped_and_a_crank_or_bundle_after_one() {
    let mut run = Run::new(CONFIG);
    run.add([Unit { queue: Queue::TipCrank, ..unit(1, 0, &[1], &[]) }, unit(2, 1, &[2], &[]), bundle(3, 1, &[3])]);
    for id in [1, 3, 2, 2, 2] {
        let batch = run.next(&[id]);
        run.next_block();
        run.done(batch, &[Outcome::Late]);
    }
    run.dropped(&[(1, DropReason::Expired), (3, DropReason::Expired), (2, DropReason::TooCostly)]);
    assert_eq!(run.used(), BlockUse::default());
}

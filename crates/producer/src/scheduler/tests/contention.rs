//! Tests that contended accounts cost the scheduler no time while they are locked or at their cost limit.

use super::*;

const LARGE: SchedulerConfig = SchedulerConfig { transactions_max: 100_000, ..CONFIG };

impl Run {
    /// Commits batches until none is left. Returns their transactions' ids, and how often a scan was interrupted.
    fn fill_block(&mut self) -> (Vec<u64>, usize) {
        let (mut ids, mut interruptions, mut flying) = (Vec::new(), 0, Vec::new());
        loop {
            match self.scheduler.next_batch(&ALL, u64::MAX, &mut self.drops) {
                Ok(batch) => flying.push(batch),
                Err(Pause::Interrupted) => interruptions += 1,
                Err(_) if flying.is_empty() => return (ids, interruptions),
                Err(_) => {
                    let batch = flying.remove(0);
                    self.done(batch.id, &ALL_DONE);
                    ids.extend(batch.ids);
                }
            }
        }
    }
}

#[test]
fn cheap_transactions_pass_any_number_of_dear_ones_on_a_full_account() {
    let mut run = Run::new(LARGE);
    run.add((0..90_000).map(|id| unit(id, 900, &[1], &[])));
    for block in 0..3 {
        let cheap = 100_000 + 10 * block..100_003 + 10 * block;
        run.add(cheap.clone().map(|id| unit(id, 1, &[10 + id as u8 % 10], &[])));
        let (mut ids, interruptions) = run.fill_block();
        ids.sort_unstable();
        assert_eq!(ids, (4 * block..4 * block + 4).chain(cheap).collect::<Vec<_>>());
        assert_eq!(run.scheduler.queues[Queue::Transactions as usize].visible(), 1);
        assert_eq!(interruptions > 0, block == 0, "the dear ones are set aside once, and stay there");
        run.scheduler.begin_block(11 + block, LIMITS, &mut run.drops);
    }
}

#[test]
fn a_large_transaction_that_does_not_fit_hides_no_small_one() {
    let mut run = Run::new(CONFIG);
    run.add((0..3).map(|id| Unit { cost: 350, ..unit(id, 9_000, &[1], &[]) }));
    run.add([Unit { cost: 40, ..unit(3, 1, &[1], &[]) }]);
    let first = run.next(&[0]);
    run.none();
    run.done(first, &[Outcome::Committed { cost: 350 }]);
    run.next(&[3]);
}

#[test]
fn a_chain_of_conflicts_does_not_stall_the_queue() {
    let mut run = Run::new(CONFIG.with_capacity(200));
    run.add([unit(0, 999, &[0], &[])]).next(&[0]);
    run.add((1..200).map(|n| unit(n, 999 - n, &[n as u8 - 1, n as u8], &[])));
    run.next(&[66, 67, 68]);
}

#[test]
fn cheap_transactions_do_not_take_the_worker_that_a_contended_account_needs_next() {
    let mut run = Run::new(SchedulerConfig { workers: 2, batch_units_max: 1, ..CONFIG });
    run.add((0..2).map(|id| unit(id, 900, &[1], &[])));
    run.add((2..6).map(|id| unit(id, 1, &[id as u8], &[])));
    let dear = run.next(&[0]);
    run.next(&[2]);
    run.none();
    run.done(dear, &ALL_DONE);
    // Once nothing better waits for a lock, batches are lined up for the workers again.
    for id in [1, 3, 4] {
        run.next(&[id]);
    }
}

impl SchedulerConfig {
    fn with_capacity(self, transactions_max: usize) -> Self {
        Self { transactions_max, ..self }
    }
}

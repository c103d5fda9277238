//! Collects what the blocks of this machine have earned, and counts a block only once the cluster has finalized it.

use {
    crate::leader_slots::FinalizedSlot,
    std::{
        collections::{BTreeMap, VecDeque},
        sync::{
            Mutex, MutexGuard, PoisonError,
            atomic::{AtomicUsize, Ordering::Relaxed},
        },
    },
    tandem_status::earnings::{BlockDetail, BlockEarnings, EarningsReport, EarningsTotal},
    tandem_telemetry::Tally,
    tandem_types::Slot,
};

/// The earnings of this machine's blocks. The producer adds each block, and replay reports which are finalized.
#[derive(Default)]
pub struct Earnings(Mutex<State>);

#[derive(Default)]
struct State {
    undecided: BTreeMap<Slot, BlockDetail>,
    unsaved: VecDeque<BlockDetail>,
    newest: VecDeque<BlockEarnings>,
    total: EarningsTotal,
    epoch_total: EarningsTotal,
}

impl Earnings {
    /// Records a block that this machine has sent whole.
    pub fn made(&self, block: BlockDetail) {
        let undecided = &mut self.lock().undecided;
        undecided.insert(block.earnings.slot, block);
        if undecided.len() > WAITING_MAX {
            undecided.pop_first();
        }
    }

    pub(crate) fn finalize(&self, slots: &[FinalizedSlot]) {
        let State { undecided, unsaved, newest, total, .. } = &mut *self.lock();
        for finalized in slots {
            let Some(mut block) = undecided.remove(&finalized.slot) else { continue };
            block.earnings.is_finalized = finalized.has_block;
            total.add(&block.earnings);
            newest.push_back(block.earnings);
            newest.drain(..newest.len().saturating_sub(SHOWN_MAX));
            unsaved.push_back(block);
            unsaved.drain(..unsaved.len().saturating_sub(WAITING_MAX));
        }
    }

    /// Publishes the newest epoch's total earnings, summed over both machines of the failover pair.
    pub fn set_epoch_total(&self, total: EarningsTotal) {
        self.lock().epoch_total = total;
    }

    /// Returns the earnings of each block of ours that was finalized or skipped since the last call, for saving.
    pub fn take_unsaved(&self) -> VecDeque<BlockDetail> {
        std::mem::take(&mut self.lock().unsaved)
    }

    /// Returns the total earnings, and the earnings of each of our newest blocks.
    pub fn report(&self) -> EarningsReport {
        let state = self.lock();
        EarningsReport {
            total: state.total,
            blocks: state.newest.iter().copied().collect(),
            epoch_total: state.epoch_total,
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The block production scheduler's metrics: dropped and waiting transactions, and the outcomes of bundles.
pub struct SchedulerMetrics {
    /// Counts the transactions that were dropped before their execution, by reason.
    pub dropped: Tally<9>,
    /// Counts the bundles by outcome. A landed one is in a block of ours, which the cluster may still skip.
    pub bundles: Tally<8>,
    waiting: AtomicUsize,
}

impl SchedulerMetrics {
    /// Publishes how many transactions outside bundles wait in the scheduler for one of our blocks.
    pub fn set_waiting(&self, transactions: usize) {
        self.waiting.store(transactions, Relaxed);
    }

    pub(crate) fn waiting(&self) -> usize {
        self.waiting.load(Relaxed)
    }
}

impl Default for SchedulerMetrics {
    fn default() -> Self {
        let dropped = [
            "duplicate",
            "expired",
            "fee_payer",
            "invalid",
            "processed",
            "queue_full",
            "superseded",
            "tip_program",
            "too_costly",
        ];
        let bundles =
            ["expired", "failed", "invalid", "landed", "not_leader", "queue_full", "tip_program", "too_costly"];
        Self { dropped: Tally::new(dropped), bundles: Tally::new(bundles), waiting: AtomicUsize::new(0) }
    }
}

/// The most blocks of ours whose earnings wait for finalization. As many again may wait to be written to disk.
const WAITING_MAX: usize = 4_096;
const SHOWN_MAX: usize = 16;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_finalized_block_has_earned_something() {
        let earnings = Earnings::default();
        let block = |slot| BlockEarnings { slot, tips: slot, ..BlockEarnings::default() };
        (4..7).for_each(|slot| earnings.made(BlockDetail { earnings: block(slot), ..BlockDetail::default() }));
        earnings.finalize(&[3, 4, 5].map(|slot| FinalizedSlot { slot, is_own: true, has_block: slot != 5 }));
        let EarningsReport { total, blocks, .. } = earnings.report();
        assert_eq!((total.blocks, total.tips), (1, 4));
        assert_eq!(
            Vec::from_iter(blocks.iter().map(|block| (block.slot, block.is_finalized))),
            [(4, true), (5, false)]
        );
        assert_eq!([earnings.take_unsaved().len(), earnings.take_unsaved().len()], [2, 0]);
    }
}

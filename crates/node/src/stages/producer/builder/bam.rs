//! Takes bundles and BAM batches from the connected Jito server, and chooses the scheduler queues that fill a block.
//!
//! While BAM supplies a block, transactions from our TPU wait. If BAM goes silent, they fill the block's last third.

use {
    super::{BlockBuilder, OpenBlock, slot_time, working_bank},
    crate::{leader_context::Supplier, topology::SupplierInput},
    std::time::Duration,
    tandem_block_engine::bam::{Refusal, messages::LeaderState},
    tandem_producer::{block_source::Service, scheduler::Queue},
    tandem_types::MonoTime,
};

#[derive(Default)]
pub(super) struct BlockBam {
    settled_at: Option<MonoTime>,
    /// When BAM last had a batch committed in this block, or else when it could first supply one.
    pub(super) active_at: Option<MonoTime>,
    pub(super) has_committed: bool,
    /// Whether BAM fell silent during this block while our own transaction queue had work.
    pub(super) has_stalled: bool,
    next_report: MonoTime,
}

impl OpenBlock {
    /// Returns the scheduler queues from which this block may take transactions right now, highest priority first.
    pub(super) fn queues(&self, supplier: Option<&Supplier>) -> &'static [Queue] {
        if self.tips.is_cranking() {
            return &[Queue::TipCrank];
        }
        let has_its_builder = |supplier: &&Supplier| self.tips.builder() == Some(supplier.terms.builder);
        match (supplier.map(|it| it.service), supplier.filter(has_its_builder).is_some()) {
            _ if self.tips.is_draining => &[],
            (Some(Service::Bam), _) if self.is_optimistic => &[Queue::Votes],
            (Some(Service::Bam), true) if self.bam.has_stalled => &[Queue::Votes, Queue::Bam, Queue::Transactions],
            (Some(Service::Bam), true) => &[Queue::Votes, Queue::Bam],
            (Some(Service::Engine), true) => &[Queue::Votes, Queue::Bundles, Queue::Transactions],
            (None, _) | (_, false) => &[Queue::Votes, Queue::Transactions],
        }
    }
}

impl BlockBuilder {
    /// Queues a bundle or a BAM batch, unless the session that sent it no longer supplies our blocks.
    pub fn take_supplied(&mut self, supplied: SupplierInput) {
        self.follow_supplier();
        let current = self.supplier.as_ref().map(|supplier| supplier.generation);
        match (supplied, working_bank(self.open.as_ref(), &self.banks)) {
            (SupplierInput::Bundle(generation, transactions), Some(bank)) if Some(generation) == current => {
                self.pool.insert_bundle(transactions, bank);
            }
            (SupplierInput::Bundle(..), _) => self.shared.node_state.metrics.scheduler.bundles.add("expired"),
            (SupplierInput::Batch(generation, batch), _) if Some(generation) != current => {
                batch.reply.refuse(Refusal::OutsideLeaderSlot)
            }
            (SupplierInput::Batch(_, batch), _) if self.unchecked_batches.len() >= UNCHECKED_MAX => {
                batch.reply.refuse(Refusal::QueueFull)
            }
            (SupplierInput::Batch(_, batch), _) => self.unchecked_batches.push_back(batch),
            (SupplierInput::Change, _) => {}
        }
    }

    /// Drops the queued bundles and BAM batches if their session has ended, or its block builder has changed.
    pub(super) fn follow_supplier(&mut self) {
        let before = std::mem::replace(&mut self.supplier, self.shared.leading.supplier.load_full());
        if before.map(|it| it.generation) != self.supplier.as_ref().map(|it| it.generation) {
            self.unchecked_batches.clear();
            [Queue::Bundles, Queue::Bam].into_iter().for_each(|queue| self.pool.clear(queue));
        }
    }

    /// Checks waiting BAM batches, reports the block's progress to BAM, and detects a stall. Returns when to run next.
    pub(super) fn serve_bam(&mut self, now: MonoTime, deadline: Option<MonoTime>) -> Option<MonoTime> {
        let is_waiting = self.open.as_ref().is_some_and(|open| open.is_optimistic);
        if let Some(bank) = working_bank(self.open.as_ref(), &self.banks).filter(|_| !is_waiting) {
            for batch in self.unchecked_batches.drain(..self.unchecked_batches.len().min(CHECKED_PER_STEP)) {
                self.pool.insert_batch(batch, bank, self.open.is_some());
            }
        }
        let more = (!is_waiting && !self.unchecked_batches.is_empty()).then_some(now);
        let Some(OpenBlock { making, bam, begun_at, .. }) = &mut self.open else { return more };
        let (bank, settled_at) = (making.bank(), (!is_waiting).then(|| *bam.settled_at.get_or_insert(now)));
        let feed = self.supplier.as_ref()?.terms.leader_feed.as_ref()?;
        if now >= bam.next_report {
            bam.next_report = now + REPORT_EVERY;
            let (cost, tick) = (bank.block_cost(), (bank.tick_height() % bank.ticks_per_slot()) as u32);
            let block_cost_left = u32::try_from(cost.limit.saturating_sub(cost.used)).unwrap_or(u32::MAX);
            feed.send(LeaderState { slot: bank.slot(), tick, block_cost_left });
        }
        if let Some(settled_at) = settled_at {
            let end = deadline.filter(|_| self.pacer.is_none()).unwrap_or(*begun_at + slot_time(bank));
            let (time, silence) = (end.since(settled_at), now.since(*bam.active_at.get_or_insert(now)));
            bam.has_stalled |=
                now >= settled_at + time * 2 / 3 && silence >= time / 2 && self.pool.best().next().is_some();
        }
        more.or(Some(bam.next_report))
    }
}

const REPORT_EVERY: Duration = Duration::from_millis(5);
const UNCHECKED_MAX: usize = 10_000;
const CHECKED_PER_STEP: usize = 128;

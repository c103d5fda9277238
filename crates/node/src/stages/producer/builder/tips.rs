//! The builder's part in tips: it cranks the tip programs before the first bundle, and counts what a block has earned.

use {
    super::{BlockBuilder, Open},
    solana_account::ReadableAccount,
    tandem_admin::{
        earnings::{BlockEarnings, BundleCounts},
        problem::ProblemKind,
    },
    tandem_bank::Bank,
    tandem_producer::scheduler::{Outcome, Queue},
    tandem_state::Executed,
    tandem_tips::{Crank, PaymentState, TipPrograms},
    tandem_types::{Signature, Slot},
};

/// Holds the tips and bundles of the block in production.
#[derive(Default)]
pub(super) struct BlockTips {
    crank: CrankState,
    bundles: BundleCounts,
    /// Lists the committed transactions of bundles and of the crank. They are never scheduled again one by one.
    pub(super) bundled: ahash::AHashSet<Signature>,
}

#[derive(Clone, Copy, Default)]
enum CrankState {
    /// The block's parent is not settled yet, or the node has no tip flags.
    #[default]
    NotPlanned,
    /// The crank waits or is in flight, and will leave the builder with this percent.
    Running {
        builder_percent: u64,
    },
    /// The tips go to us from this balance of the tip accounts on.
    Done {
        builder_percent: u64,
        balance: u64,
    },
    Failed,
}

impl BlockTips {
    /// Returns the scheduler's queues that may be served now, in their order.
    pub(super) fn open_queues(&self) -> &'static [Queue] {
        match self.crank {
            CrankState::Running { .. } => &[Queue::TipCrank],
            CrankState::Done { .. } => &[Queue::Votes, Queue::Bundles, Queue::Transactions],
            CrankState::NotPlanned | CrankState::Failed => &[Queue::Votes, Queue::Transactions],
        }
    }

    pub(super) fn is_cranking(&self) -> bool {
        matches!(self.crank, CrankState::Running { .. })
    }
}

impl BlockBuilder {
    /// Plans and queues the crank, once for a block. It waits for the block's final parent, because the signer gives
    /// only one crank, and a switch of the parent would discard that.
    pub(super) fn start_crank(&mut self) {
        let (Some(open), Some(programs)) = (&mut self.open, &self.shared.leading.tips) else { return };
        if open.is_optimistic || !matches!(open.tips.crank, CrankState::NotPlanned) {
            return;
        }
        let (bank, builder) = (open.making.bank().clone(), self.shared.leading.builder_fee());
        let state =
            bank.account(&programs.payment_state).filter(|state| *state.owner() == programs.config.payment_program);
        let Some(before) = state.and_then(|state| PaymentState::parse(state.data())) else {
            return self.fail_crank("the tip payment program has no configuration account on this cluster");
        };
        let owner_of = |key: &_| bank.account(key).map(|account| *account.owner());
        let vote_account = self.shared.views.vote_account.unwrap_or(bank.leader().vote);
        let crank = Crank::plan(programs, vote_account, bank.epoch(), before, builder, owner_of);
        open.tips.crank = CrankState::Running { builder_percent: crank.after().builder.percent };
        if !crank.is_needed() {
            return self.finish_crank();
        }
        match open.signer.sign_tip_crank(&crank, bank.last_blockhash()) {
            Ok(signed) if self.pool.insert_crank(signed.clone(), &bank) => {}
            Ok(_) => self.fail_crank("the bank cannot prepare it"),
            Err(refusal) => self.fail_crank(&refusal.to_string()),
        }
    }

    /// Notes what became of the crank or of a bundle. Its accounts must still be locked.
    pub(super) fn note_atomic(&mut self, queue: Queue, outcome: Outcome, executed: &Executed) {
        let Some(Open { tips, .. }) = &mut self.open else { return };
        tips.bundled.extend(executed.signatures());
        let counts = &self.shared.views.figures.scheduler.bundles;
        match (queue, outcome) {
            (Queue::TipCrank, Outcome::Committed { .. }) => self.finish_crank(),
            (Queue::TipCrank, _) => {
                self.fail_crank(&executed.first_error().map_or("it was not executed".to_owned(), ToString::to_string));
            }
            (_, Outcome::Committed { .. }) => {
                tips.bundles.landed += 1;
                counts.add("landed");
            }
            (_, Outcome::Dropped) => {
                tips.bundles.failed += 1;
                counts.add("failed");
            }
            (_, Outcome::Retry | Outcome::Heavy { .. } | Outcome::Late | Outcome::NextBlock) => {}
        }
    }

    /// Lets the block go on without bundles.
    pub(super) fn fail_crank(&mut self, cause: &str) {
        let Some(open) = &mut self.open else { return };
        open.tips.crank = CrankState::Failed;
        let (slot, views) = (open.signer.slot(), &self.shared.views);
        views.counters.add("tip_cranks_failed", 1);
        let what = format!("the tip crank failed, so the block of slot {slot} has no bundles and no tips: {cause}");
        views.figures.problems.raise(ProblemKind::TipCrankFailed, what, CRANK_REMEDY.to_owned());
    }

    /// Drops the waiting bundles unless the slot after `slot` is ours too.
    pub(super) fn end_bundles_after(&mut self, bank: &Bank, slot: Slot) {
        if bank.leader_at(slot + 1).is_none_or(|next| next.identity != bank.leader().identity) {
            self.pool.clear(Queue::Bundles);
        }
    }

    /// Publishes what the frozen block of `bank` has earned. It counts once the cluster has finalized the block.
    pub(super) fn report_earnings(&mut self, bank: &Bank, tips: &BlockTips, transactions: usize) {
        let (leading, figures) = (&self.shared.leading, &self.shared.views.figures);
        let (gained, percent) = match (tips.crank, &leading.tips) {
            (CrankState::Done { builder_percent, balance }, Some(programs)) => {
                (tip_balance(bank, programs).saturating_sub(balance), builder_percent.min(100))
            }
            _ => (0, 0),
        };
        let (fees, cost) = (bank.leader_fees(), bank.block_cost());
        figures.earnings.made(BlockEarnings {
            slot: bank.slot(),
            epoch: bank.epoch(),
            is_finalized: false,
            transactions: transactions as u64,
            signature_fees: fees.signature_fees,
            priority_fees: fees.priority_fees,
            tips: gained,
            builder_share: (u128::from(gained) * u128::from(percent) / 100) as u64,
            compute_units: cost.used,
            compute_units_limit: cost.limit,
            bundles: BundleCounts { expired: self.pool.take_expired_bundles(), ..tips.bundles },
        });
        if let Some(cause) = leading.why_not_connected() {
            let what = format!("the block of slot {} was made without the block engine: {cause}", bank.slot());
            figures.problems.raise(ProblemKind::BlockEngineDisconnected, what, ENGINE_REMEDY.to_owned());
        }
    }

    fn finish_crank(&mut self) {
        let (Some(open), Some(programs)) = (&mut self.open, &self.shared.leading.tips) else { return };
        if let CrankState::Running { builder_percent } = open.tips.crank {
            open.tips.crank = CrankState::Done { builder_percent, balance: tip_balance(open.making.bank(), programs) };
            self.shared.views.figures.problems.clear(ProblemKind::TipCrankFailed);
        }
    }
}

fn tip_balance(bank: &Bank, programs: &TipPrograms) -> u64 {
    programs.tip_accounts.iter().filter_map(|key| bank.account(key)).map(|account| account.lamports()).sum()
}

const CRANK_REMEDY: &str = "check the tip program flags and the identity's balance";
const ENGINE_REMEDY: &str = "check --block-engine-url and this machine's way to it";

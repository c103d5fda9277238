//! Calculates transaction fees, and distributes a block's fees (bank/fee_distribution.rs).

use {
    crate::Bank,
    solana_account::{AccountSharedData, ReadableAccount, WritableAccount},
    solana_fee::FeeFeatures,
    solana_runtime_transaction::transaction_meta::TransactionConfiguration,
    solana_sdk_ids::{system_program, vote},
    solana_svm::rent_calculator::check_static_account_rent_state_transition,
    solana_svm_transaction::svm_message::SVMStaticMessage,
    std::sync::atomic::Ordering::Relaxed,
    tandem_epoch::{RewardInfo, RewardType, VoteAccount, commission_collector_valid, credit_delegators},
    tandem_types::Pubkey,
};

/// The fees of a block that are not burned, in lamports.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LeaderFees {
    pub signature_fees: u64,
    pub priority_fees: u64,
}

impl Bank {
    /// Returns what the block's transactions have paid so far to the leader and its delegators.
    pub fn leader_fees(&self) -> LeaderFees {
        let collected = *self.collected_fees.lock().expect("invariant: no panic while the fees are held");
        let burned = collected.transaction_fee() * BURNED_PERCENT / 100;
        LeaderFees {
            signature_fees: collected.transaction_fee() - burned,
            priority_fees: collected.prioritization_fee(),
        }
    }

    /// Burns half of the signature fees, and pays all other fees to the leader's fee account and its delegators.
    pub(crate) fn distribute_fees(&self) {
        let collected = *self.collected_fees.lock().expect("invariant: no panic while the fees are held");
        let burned = collected.transaction_fee() * BURNED_PERCENT / 100;
        let deposit = collected.prioritization_fee().saturating_add(collected.transaction_fee() - burned);
        let for_collector = self.collectors_part(deposit);
        let for_delegators = deposit - for_collector;
        let undeliverable = |lamports: u64, deliver: fn(&Self, u64) -> bool| {
            if lamports > 0 && !deliver(self, lamports) { lamports } else { 0 }
        };
        let undeliverable =
            undeliverable(for_collector, Self::deposit) + undeliverable(for_delegators, Self::deposit_for_delegators);
        self.capitalization.fetch_sub(burned.saturating_add(undeliverable), Relaxed);
    }

    /// Returns the lamports that a leader earns by including the transaction.
    pub fn reward_for(&self, tx: &impl SVMStaticMessage, config: &TransactionConfiguration) -> u64 {
        let details = self.fee_details(tx, config);
        let burned = details.transaction_fee() * BURNED_PERCENT / 100;
        details.prioritization_fee().saturating_add(details.transaction_fee() - burned)
    }

    pub(crate) fn fee_details(
        &self,
        tx: &impl SVMStaticMessage,
        config: &TransactionConfiguration,
    ) -> solana_fee_structure::FeeDetails {
        let features = FeeFeatures {};
        solana_fee::calculate_fee_details(tx, LAMPORTS_PER_SIGNATURE, config.priority_fee_lamports, features)
    }

    /// Returns the leader's commission on `lamports` of block revenue. The rest goes to its delegators (SIMD-0123).
    fn collectors_part(&self, lamports: u64) -> u64 {
        let features = &self.epoch_features;
        if !(features.block_revenue_sharing && features.custom_commission_collector) {
            return lamports;
        }
        let bps = self.leaders_vote_account().map_or(BPS_MAX, |vote| vote.state().block_revenue_commission_bps);
        // The result is at most `lamports`, because the commission is capped at 100 %.
        (u128::from(lamports) * u128::from(bps.min(BPS_MAX)) / u128::from(BPS_MAX)) as u64
    }

    /// Deposits the delegators' fees in the leader's vote account until the epoch ends. Returns whether that worked.
    fn deposit_for_delegators(&self, lamports: u64) -> bool {
        let vote = self.leader.vote;
        let account = self.load(&vote).map(|(account, _)| account);
        let Some(mut account) = account.filter(|account| vote::check_id(account.owner())) else { return false };
        if !credit_delegators(&mut account, lamports) {
            tracing::warn!(slot = self.slot, %vote, lamports, "the vote account cannot hold its delegators' part of the fees, which is burned");
            return false;
        }
        self.record_fee(vote, lamports, &account);
        self.store(&[(vote, account)]);
        true
    }

    fn record_fee(&self, destination: Pubkey, lamports: u64, account: &AccountSharedData) {
        let info = RewardInfo {
            reward_type: RewardType::Fee,
            lamports: i64::try_from(lamports).unwrap_or(i64::MAX),
            post_balance: account.lamports(),
            commission_bps: None,
        };
        self.rewards.lock().expect("invariant: no panic while the rewards are held").push((destination, info));
    }

    /// Deposits the leader's share of the fees in its fee collector account. Returns false if that account is invalid.
    fn deposit(&self, lamports: u64) -> bool {
        let collector = self.fee_collector();
        let mut account = self.load(&collector).map(|(account, _)| account).unwrap_or_default();
        let before = account.lamports();
        if account.checked_add_lamports(lamports).is_err() || !self.may_collect(&collector, before, &account) {
            tracing::warn!(slot = self.slot, %collector, lamports, "the fee collector is not valid, its fees are burned");
            return false;
        }
        self.record_fee(collector, lamports, &account);
        self.store(&[(collector, account)]);
        true
    }

    /// Returns the account that receives the leader's fees: its identity or, under SIMD-0232, the collector that its
    /// vote account names in the epoch stakes.
    fn fee_collector(&self) -> Pubkey {
        if !self.epoch_features.custom_commission_collector {
            return self.leader.identity;
        }
        self.leaders_vote_account()
            .and_then(|account| account.state().block_revenue_collector)
            .unwrap_or(self.leader.identity)
    }

    fn leaders_vote_account(&self) -> Option<&VoteAccount> {
        self.epoch_stakes.get(&self.epoch)?.stakes.vote_accounts().get(&self.leader.vote)
    }

    fn may_collect(&self, collector: &Pubkey, lamports_before: u64, account: &AccountSharedData) -> bool {
        let relax = self.epoch_features.relax_post_exec_min_balance_check;
        if self.epoch_features.custom_commission_collector {
            return *collector == self.leader.vote
                || commission_collector_valid(
                    collector,
                    lamports_before,
                    account,
                    self.reserved.is_reserved(collector),
                    &self.rent,
                    relax,
                );
        }
        system_program::check_id(account.owner())
            && check_static_account_rent_state_transition(
                lamports_before,
                account.lamports(),
                account.data().len(),
                &self.rent,
                0,
                relax,
            )
            .is_ok()
    }
}

/// The share of signature fees that is burned. Like agave, we ignore the percentage in the genesis.
const BURNED_PERCENT: u64 = solana_fee_calculator::DEFAULT_BURN_PERCENT as u64;
const BPS_MAX: u16 = 10_000;
/// The fee that is charged per signature. The fee rate governor's rate only appears in sysvars and nonces.
pub(crate) const LAMPORTS_PER_SIGNATURE: u64 = 5000;

#[cfg(test)]
mod tests {
    use {
        super::*,
        crate::{
            VerifyMode,
            tests::{SLOTS_PER_EPOCH, SOL, World, assert_capitalization, finish, lamports, new_key, transfer, world},
        },
        solana_sdk_ids::sysvar::epoch_rewards,
    };

    /// The delegators' share of a fee stays in the vote account until the epoch ends, and is burned if not paid out. It
    /// is 1,500 of 5,000 lamports, because half of the fee is burned and the leader takes 40 % of the rest.
    #[test]
    fn the_delegators_part_waits_for_the_end_of_the_epoch_and_is_burned_there() {
        let World { start, payers, .. } = world();
        let vote = start.leader.vote;
        let held =
            |bank: &Bank| VoteAccount::parse(&bank.account(&vote).unwrap()).unwrap().state().pending_delegator_rewards;
        let bank = Bank::child(&start, 1);
        let tx = transfer(&bank, &payers[0], new_key(50), SOL);
        bank.execute_entry(vec![tx], VerifyMode::Signatures).unwrap();
        finish(&bank);
        assert_eq!((held(&bank), lamports(&bank, &vote)), (1_500, lamports(&start, &vote) + 1_500));
        assert_capitalization(&bank);

        let first = Bank::child(&bank, SLOTS_PER_EPOCH);
        finish(&first);
        assert_eq!((held(&first), lamports(&first, &vote)), (0, lamports(&start, &vote)));
        let second = Bank::child(&first, SLOTS_PER_EPOCH + 1);
        finish(&second);
        let waiting = [&first, &second].map(|bank| lamports(bank, &epoch_rewards::id()));
        assert_eq!(waiting[0] - waiting[1], 1_500);
        [first, second].iter().for_each(|bank| assert_capitalization(bank));
    }
}

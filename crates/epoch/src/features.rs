//! The feature gates that affect stakes, rewards and block limits. They are read once per bank.

use {
    agave_feature_set::{
        FeatureSet, alpenglow, block_revenue_sharing, commission_rate_in_basis_points, custom_commission_collector,
        delay_commission_updates, raise_block_limits_to_100m, relax_post_exec_min_balance_check,
        remove_inactive_stakes,
    },
    solana_clock::Epoch,
    solana_epoch_schedule::EpochSchedule,
    solana_stake_interface::{
        stake_history::StakeHistory,
        state::{Delegation, StakeActivationStatus},
    },
};

/// The stake warmup and cooldown rules that are in force.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct StakeMath {
    /// The epoch in which the stake warmup and cooldown rate went from 25 % to 9 %, or `None` if it has not yet.
    pub new_rate_activation_epoch: Option<Epoch>,
}

impl StakeMath {
    /// Returns the effective stake of `delegation` in `epoch`.
    pub fn effective(&self, delegation: &Delegation, epoch: Epoch, history: &StakeHistory) -> u64 {
        self.status(delegation, epoch, history).effective
    }

    /// Returns the effective, activating and deactivating stake of `delegation` in `epoch`.
    pub fn status(&self, delegation: &Delegation, epoch: Epoch, history: &StakeHistory) -> StakeActivationStatus {
        delegation.stake_activating_and_deactivating_v2(epoch, history, self.new_rate_activation_epoch)
    }

    /// Returns whether `delegation` is fully inactive in `epoch`, with no effective or activating stake.
    pub fn is_inert(&self, delegation: &Delegation, epoch: Epoch, history: &StakeHistory) -> bool {
        let status = self.status(delegation, epoch, history);
        status.effective == 0 && status.activating == 0
    }
}

/// The stakes cache's policy for fully inactive delegations (SIMD-0599).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum InertStakes {
    /// All inactive delegations stay in the stakes cache, because SIMD-0599 is not active.
    #[default]
    Kept,
    /// An inactive delegation stays cached if it was active in the previous epoch, whose rewards are still being paid.
    KeptIfOwed,
    Dropped,
}

/// The rules that the stakes cache applies when an account changes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct CacheRules {
    pub math: StakeMath,
    pub inert: InertStakes,
}

/// The state of the feature gates that affect stakes, rewards and block limits.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct EpochFeatures {
    pub stake_math: StakeMath,
    pub alpenglow: bool,
    pub delay_commission_updates: bool,
    pub commission_rate_in_basis_points: bool,
    pub custom_commission_collector: bool,
    pub relax_post_exec_min_balance_check: bool,
    pub block_revenue_sharing: bool,
    pub remove_inactive_stakes: bool,
    pub raise_block_limits_to_100m: bool,
}

impl EpochFeatures {
    /// Reads the gates from a bank's feature set.
    pub fn new(features: &FeatureSet, schedule: &EpochSchedule) -> Self {
        Self {
            stake_math: StakeMath { new_rate_activation_epoch: features.new_warmup_cooldown_rate_epoch(schedule) },
            alpenglow: features.is_active(&alpenglow::id()),
            delay_commission_updates: features.is_active(&delay_commission_updates::id()),
            commission_rate_in_basis_points: features.is_active(&commission_rate_in_basis_points::id()),
            custom_commission_collector: features.is_active(&custom_commission_collector::id()),
            relax_post_exec_min_balance_check: features.is_active(&relax_post_exec_min_balance_check::id()),
            block_revenue_sharing: features.is_active(&block_revenue_sharing::id()),
            remove_inactive_stakes: features.is_active(&remove_inactive_stakes::id()),
            raise_block_limits_to_100m: features.is_active(&raise_block_limits_to_100m::id()),
        }
    }

    /// Returns the stakes cache's update rules. `rewards_under_way` says that epoch rewards are still being paid.
    pub fn cache_rules(&self, rewards_under_way: bool) -> CacheRules {
        let inert = match (self.remove_inactive_stakes, rewards_under_way) {
            (false, _) => InertStakes::Kept,
            (true, true) => InertStakes::KeptIfOwed,
            (true, false) => InertStakes::Dropped,
        };
        CacheRules { math: self.stake_math, inert }
    }
}

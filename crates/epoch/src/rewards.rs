//! Calculates an epoch's rewards in the first block of the next one, and pays the commissions.

use {
    crate::{
        distribution::commission_collector_valid,
        features::EpochFeatures,
        points::{PointRules, PointValue, RewardMode},
        stakes::{StakeAccount, StakesCache},
        vote_account::VoteAccount,
        vote_accounts::VoteAccounts,
    },
    rayon::prelude::*,
    solana_account::{AccountSharedData, ReadableAccount, WritableAccount},
    solana_rent::Rent,
    solana_reward_info::RewardType,
    solana_sdk_ids::incinerator,
    solana_stake_interface::{stake_history::StakeHistory, state::Stake},
    std::{collections::BTreeMap, sync::Arc},
    tandem_types::{Epoch, Pubkey},
};

#[derive(Clone, Copy, Debug)]
pub struct RewardInputs<'a> {
    /// The epoch that ended with the parent block.
    pub rewarded_epoch: Epoch,
    /// The epoch's total rewards, which `InflationInputs::epoch_lamports` computes.
    pub epoch_lamports: u64,
    /// The stakes cache before it moves to the new epoch, which supplies all delegations.
    pub stakes: &'a StakesCache,
    /// The stake history, including the entry of `rewarded_epoch` (`EpochActivation::history`).
    pub history: &'a StakeHistory,
    /// The vote accounts admitted (SIMD-0357) at the end of the rewarded epoch. Vote credits are read from them.
    pub distribution_votes: &'a VoteAccounts,
    /// The vote accounts at the start of the rewarded epoch, from the new epoch's epoch stakes.
    pub rewarded_votes: Option<&'a VoteAccounts>,
    /// The vote accounts one epoch before the rewarded epoch began. `delay_commission_updates` uses their commissions.
    pub snapshot_votes: Option<&'a VoteAccounts>,
    pub features: EpochFeatures,
    pub rent: &'a Rent,
    pub reward_mode: RewardMode<'a>,
}

/// A stake account's reward, which a later block pays.
#[derive(Clone, PartialEq, Debug)]
pub struct StakeReward {
    pub stake_account: Pubkey,
    /// The stake after the reward, before any adjustment for rent.
    pub stake: Stake,
    pub lamports: u64,
    /// The stake's share of its vote account's block revenue (SIMD-0123). These lamports are not newly minted.
    pub revenue: u64,
    /// The commission rate that is reported with this reward, or `None` once SIMD-0232 (custom collectors) is active.
    pub commission_bps: Option<u16>,
}

/// The total commission owed to one collector account, from all vote accounts that send their commission there.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Commission {
    pub commission_bps: Option<u16>,
    pub lamports: u64,
    pub burned_lamports: u64,
    /// Whether the vote account receives its own commission. Any other recipient must be validated before it is paid.
    pub is_vote_account: bool,
}

#[derive(Clone, PartialEq, Debug, Default)]
pub struct RewardsCalculation {
    pub point_value: PointValue,
    pub commissions: BTreeMap<Pubkey, Commission>,
    /// The stake rewards, sorted by stake account address.
    pub stake_rewards: Arc<Vec<StakeReward>>,
    pub stake_lamports: u64,
}

/// One reward entry of a block, as `getBlock` and `getInflationReward` report it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RewardInfo {
    pub reward_type: RewardType,
    pub lamports: i64,
    pub post_balance: u64,
    pub commission_bps: Option<u16>,
}

/// The commission payments of an epoch's first block.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct CommissionPayments {
    pub accounts: Vec<(Pubkey, RewardInfo, AccountSharedData)>,
    pub distributed_lamports: u64,
    pub incinerator_lamports: u64,
    pub burned_lamports: u64,
}

impl CommissionPayments {
    /// Returns the commission lamports, paid or burned, that the EpochRewards sysvar counts as distributed.
    pub fn accounted_lamports(&self) -> u64 {
        self.distributed_lamports.saturating_add(self.incinerator_lamports).saturating_add(self.burned_lamports)
    }

    /// Returns the lamports that commissions add to the capitalization, including those paid to the incinerator.
    pub fn minted_lamports(&self) -> u64 {
        self.distributed_lamports.saturating_add(self.incinerator_lamports)
    }
}

/// Calculates the epoch's points, commissions and stake rewards (calculation.rs: `calculate_validator_rewards`). The
/// result is empty if the epoch had Tower BFT slots and no stake earned a point.
pub fn calculate_rewards(inputs: &RewardInputs<'_>) -> RewardsCalculation {
    let delegations = delegations(inputs);
    let rules = inputs.rules();
    // Alpenglow credits are already lamports, so they need no points.
    let has_points = !matches!(inputs.reward_mode, RewardMode::Alpenglow { tower_slots: 0, .. });
    let points = match has_points {
        true => delegations
            .par_iter()
            .map(|(_, account)| {
                let vote = inputs.distribution_votes.get(&account.delegation().voter_pubkey);
                vote.map_or(0, |vote| rules.points(account.stake(), vote.state()))
            })
            .sum::<u128>(),
        false => 0,
    };
    if has_points && points == 0 {
        return RewardsCalculation::default();
    }
    let point_value = PointValue { rewards: inputs.epoch_lamports, points };
    let mut calculation = RewardsCalculation { point_value, ..RewardsCalculation::default() };
    let mut stake_rewards = Vec::with_capacity(delegations.len());
    redeem_all(inputs, &delegations, &point_value, |Redemption { reward, commission }| {
        calculation.stake_lamports = calculation.stake_lamports.saturating_add(reward.lamports);
        stake_rewards.push(reward);
        if let Some((collector, commission)) = commission {
            let known = calculation.commissions.entry(collector);
            known.and_modify(|sum| accumulate(sum, &commission)).or_insert(commission);
        }
    });
    calculation.stake_rewards = Arc::new(stake_rewards);
    calculation
}

/// Recalculates the stake rewards after loading a snapshot that was taken during their distribution. The point value
/// comes from the EpochRewards sysvar, and the commissions are already paid.
pub fn recalculate_stake_rewards(inputs: &RewardInputs<'_>, point_value: PointValue) -> Arc<Vec<StakeReward>> {
    let delegations = delegations(inputs);
    let mut rewards = Vec::with_capacity(delegations.len());
    redeem_all(inputs, &delegations, &point_value, |redemption| rewards.push(redemption.reward));
    Arc::new(rewards)
}

/// Credits each commission to its collector account, or burns it if that is invalid. Returns the changed accounts.
pub fn pay_commissions(
    calculation: &RewardsCalculation,
    features: &EpochFeatures,
    rent: &Rent,
    mut accounts: impl CommissionAccounts,
) -> CommissionPayments {
    let mut payments = CommissionPayments::default();
    for (collector, commission) in &calculation.commissions {
        let account = accounts.load(collector);
        if account.is_none() && !features.custom_commission_collector {
            // agave does not even count these lamports as burned (`load_and_reward_commission_accounts`).
            continue;
        }
        let mut account = account.unwrap_or_default();
        payments.burned_lamports = payments.burned_lamports.saturating_add(commission.burned_lamports);
        let before = account.lamports();
        let valid = account.checked_add_lamports(commission.lamports).is_ok()
            && (commission.is_vote_account
                || commission_collector_valid(
                    collector,
                    before,
                    &account,
                    accounts.is_reserved(collector),
                    rent,
                    features.relax_post_exec_min_balance_check,
                ));
        if !valid {
            payments.burned_lamports = payments.burned_lamports.saturating_add(commission.lamports);
            continue;
        }
        if !commission.is_vote_account && incinerator::check_id(collector) {
            payments.incinerator_lamports = payments.incinerator_lamports.saturating_add(commission.lamports);
        } else {
            payments.distributed_lamports = payments.distributed_lamports.saturating_add(commission.lamports);
        }
        let info = RewardInfo {
            reward_type: RewardType::Voting,
            lamports: i64::try_from(commission.lamports).unwrap_or(i64::MAX),
            post_balance: account.lamports(),
            commission_bps: commission.commission_bps,
        };
        payments.accounts.push((*collector, info, account));
    }
    payments
}

/// The access to the bank that `pay_commissions` needs.
pub trait CommissionAccounts {
    /// Returns the current account, or `None` if it does not exist.
    fn load(&mut self, key: &Pubkey) -> Option<AccountSharedData>;
    /// Returns whether the key is a sysvar, a builtin or otherwise reserved.
    fn is_reserved(&self, key: &Pubkey) -> bool;
}

struct Redemption {
    reward: StakeReward,
    /// The recipient and amount of the commission on the inflation reward. `None` if only block revenue was earned.
    commission: Option<(Pubkey, Commission)>,
}

impl<'a> RewardInputs<'a> {
    fn rules(&self) -> PointRules<'a> {
        PointRules {
            rewarded_epoch: self.rewarded_epoch,
            history: self.history,
            math: self.features.stake_math,
            adjust_delegations_for_rent: self.features.relax_post_exec_min_balance_check,
            reward_mode: self.reward_mode,
        }
    }

    /// Returns a stake's share of block revenue, or 0 under Tower BFT, which burns it (`calculate_block_reward`).
    fn revenue(&self, account: &StakeAccount) -> u64 {
        let RewardMode::Alpenglow { closing_stakes, .. } = self.reward_mode else { return 0 };
        let delegation = account.delegation();
        let vote =
            self.distribution_votes.get(&delegation.voter_pubkey).filter(|_| self.features.block_revenue_sharing);
        let held = vote.map_or(0, |vote| vote.state().pending_delegator_rewards);
        let all = closing_stakes.get(&delegation.voter_pubkey).copied().unwrap_or(0);
        let effective = self.features.stake_math.effective(delegation, self.rewarded_epoch, self.history);
        let part = (u128::from(held) * u128::from(effective)).checked_div(u128::from(all)).unwrap_or(0);
        u64::try_from(part).unwrap_or(u64::MAX).min(held)
    }

    /// Returns the commission rate. With `delay_commission_updates` it is an epoch old, to prevent last-minute raises.
    fn commission_bps(&self, vote: &Pubkey, current: &VoteAccount) -> u16 {
        let account = if self.features.delay_commission_updates {
            let of = |votes: Option<&'a VoteAccounts>| votes.and_then(|votes| votes.get(vote));
            of(self.snapshot_votes).or_else(|| of(self.rewarded_votes)).unwrap_or(current)
        } else {
            current
        };
        if self.features.commission_rate_in_basis_points {
            account.state().inflation_rewards_commission_bps
        } else {
            u16::from(account.state().commission_percent()) * 100
        }
    }
}

/// Returns the delegations that may earn rewards. Under SIMD-0599 inactive ones must be left out, because including
/// them could change the number of blocks over which the rewards are paid.
fn delegations<'a>(inputs: &RewardInputs<'a>) -> Vec<(&'a Pubkey, &'a StakeAccount)> {
    let math = inputs.features.stake_math;
    let all = inputs.stakes.par_delegations();
    if !inputs.features.remove_inactive_stakes {
        return all.collect();
    }
    all.filter(|(_, account)| !math.is_inert(account.delegation(), inputs.rewarded_epoch, inputs.history)).collect()
}

/// Computes each delegation's reward on all cores, and passes the results to `take` in order. It works in batches,
/// because allocating memory for all results at once would cost more in page faults than the computation takes.
fn redeem_all(
    inputs: &RewardInputs<'_>,
    delegations: &[(&Pubkey, &StakeAccount)],
    value: &PointValue,
    mut take: impl FnMut(Redemption),
) {
    let rules = inputs.rules();
    let redeem = |(key, account): &(&Pubkey, &StakeAccount)| {
        let redeemed = redeem(inputs, &rules, key, account, value);
        match inputs.revenue(account) {
            0 => redeemed,
            revenue => {
                let only_revenue = || Redemption {
                    reward: StakeReward {
                        stake_account: **key,
                        stake: *account.stake(),
                        lamports: 0,
                        revenue: 0,
                        commission_bps: None,
                    },
                    commission: None,
                };
                let mut redemption = redeemed.unwrap_or_else(only_revenue);
                redemption.reward.revenue = revenue;
                Some(redemption)
            }
        }
    };
    let mut redeemed = Vec::new();
    for batch in delegations.chunks(DELEGATIONS_PER_BATCH) {
        batch.par_iter().map(redeem).collect_into_vec(&mut redeemed);
        redeemed.drain(..).flatten().for_each(&mut take);
    }
}

const DELEGATIONS_PER_BATCH: usize = 16_384;

fn redeem(
    inputs: &RewardInputs<'_>,
    rules: &PointRules<'_>,
    key: &Pubkey,
    account: &StakeAccount,
    value: &PointValue,
) -> Option<Redemption> {
    let vote = &account.delegation().voter_pubkey;
    let custom_collector = inputs.features.custom_commission_collector;
    let recorded = |bps: u16| (!custom_collector).then_some(bps);
    let balance = account.balance(inputs.rent);
    let Some(vote_account) = inputs.distribution_votes.get(vote) else {
        // Without a vote account there is no reward, but rent may still reduce the delegation. The missing vote account
        // is an invalid collector, so nothing is written to it.
        return rules.needs_rent_adjustment(account.stake(), balance).then(|| Redemption {
            reward: StakeReward {
                stake_account: *key,
                stake: *account.stake(),
                lamports: 0,
                revenue: 0,
                commission_bps: recorded(0),
            },
            commission: Some((
                *vote,
                Commission { commission_bps: recorded(0), lamports: 0, burned_lamports: 0, is_vote_account: false },
            )),
        });
    };
    let bps = inputs.commission_bps(vote, vote_account);
    let redeemed = rules.redeem(account.stake(), vote_account.state(), bps, value, balance)?;
    let collector = match vote_account.state().inflation_rewards_collector {
        Some(collector) if custom_collector => collector,
        Some(_) | None => *vote,
    };
    Some(Redemption {
        reward: StakeReward {
            stake_account: *key,
            stake: redeemed.stake,
            lamports: redeemed.staker_lamports,
            revenue: 0,
            commission_bps: recorded(bps),
        },
        commission: Some((
            collector,
            Commission {
                commission_bps: recorded(bps),
                lamports: redeemed.voter_lamports,
                burned_lamports: 0,
                is_vote_account: collector == *vote,
            },
        )),
    })
}

/// Adds up two commissions for one collector. A vote account may collect only its own commission, so that of another
/// vote account is burned (SIMD-0232; calculation.rs: `accumulate_lamports`).
fn accumulate(sum: &mut Commission, more: &Commission) {
    let burned = sum.burned_lamports.saturating_add(more.burned_lamports);
    *sum = match (sum.is_vote_account, more.is_vote_account) {
        (true, false) => Commission { burned_lamports: burned.saturating_add(more.lamports), ..*sum },
        (false, true) => Commission {
            lamports: more.lamports,
            burned_lamports: burned.saturating_add(sum.lamports),
            is_vote_account: true,
            ..*sum
        },
        (true, true) | (false, false) => {
            Commission { lamports: sum.lamports.saturating_add(more.lamports), burned_lamports: burned, ..*sum }
        }
    };
}

#[cfg(test)]
mod tests;

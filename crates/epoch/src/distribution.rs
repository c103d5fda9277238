//! Distributes partitioned stake rewards over the first blocks of an epoch.

use {
    crate::{
        features::EpochFeatures,
        points::PointValue,
        rewards::{RewardInfo, StakeReward},
        stakes::StakesCache,
    },
    rayon::prelude::*,
    solana_account::{AccountSharedData, ReadableAccount, WritableAccount},
    solana_epoch_rewards::EpochRewards,
    solana_epoch_rewards_hasher::EpochRewardsHasher,
    solana_epoch_schedule::EpochSchedule,
    solana_rent::Rent,
    solana_reward_info::RewardType,
    solana_sdk_ids::{incinerator, system_program},
    solana_stake_interface::state::StakeStateV2,
    std::sync::Arc,
    tandem_types::{Epoch, Hash, Pubkey},
};

/// The stake rewards of an epoch, partitioned by block. Banks share it cheaply until the last partition is paid.
#[derive(Clone, PartialEq, Debug)]
#[doc(alias = "EpochRewardStatus")]
pub struct RewardDistribution {
    first_block_height: u64,
    rewards: Arc<Vec<StakeReward>>,
    /// The indexes into `rewards` that each block pays.
    partitions: Arc<Vec<Vec<usize>>>,
}

/// The stake rewards that one block pays.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct BlockRewards {
    /// The stake accounts to store, with their inflation rewards. Even a zero reward changes `credits_observed`.
    pub accounts: Vec<(Pubkey, RewardInfo, AccountSharedData)>,
    /// The rewards that the block reports: per stake account, its inflation reward and its block revenue, if not zero.
    pub entries: Vec<(Pubkey, RewardInfo)>,
    pub minted_lamports: u64,
    pub burned_lamports: u64,
    /// The lamports of block revenue (SIMD-0123) that this block moves from the EpochRewards sysvar to stake accounts.
    pub revenue: u64,
    pub burned_revenue: u64,
    /// Whether this is the last partition, after which the EpochRewards sysvar becomes inactive.
    pub is_last: bool,
}

impl BlockRewards {
    /// Returns the lamports that the EpochRewards sysvar counts as distributed, which include burned ones.
    pub fn accounted_lamports(&self) -> u64 {
        self.minted_lamports.saturating_add(self.burned_lamports)
    }

    /// Returns the EpochRewards sysvar with this block's payments added. It is inactive after the last partition.
    pub fn advance(&self, sysvar: &EpochRewards) -> EpochRewards {
        let mut next = sysvar.clone();
        next.distributed_rewards = next.distributed_rewards.saturating_add(self.accounted_lamports());
        assert!(next.distributed_rewards <= next.total_rewards, "more was paid than the epoch's inflation: {next:?}");
        next.active = !self.is_last;
        next
    }
}

/// Returns the index of the partition that pays a stake account. `parent_blockhash` is the last one before the epoch.
pub fn reward_partition(stake: &Pubkey, partitions: usize, parent_blockhash: &Hash) -> usize {
    EpochRewardsHasher::new(partitions, parent_blockhash).hash_address_to_partition(stake)
}

impl RewardDistribution {
    /// Creates the stake reward distribution and its EpochRewards sysvar in the epoch's first block. The commissions,
    /// `commission_lamports` in total, are already paid. `parent_blockhash` is the parent bank's last blockhash.
    pub fn begin(
        rewards: Arc<Vec<StakeReward>>,
        point_value: PointValue,
        commission_lamports: u64,
        block_height: u64,
        partitions: u64,
        parent_blockhash: Hash,
    ) -> (Self, EpochRewards) {
        let sysvar = EpochRewards {
            distribution_starting_block_height: block_height.saturating_add(BLOCKS_OF_CALCULATION),
            num_partitions: partitions,
            parent_blockhash,
            total_points: point_value.points,
            total_rewards: point_value.rewards,
            distributed_rewards: commission_lamports,
            active: true,
        };
        (Self::resume(rewards, &sysvar), sysvar)
    }

    /// Partitions the rewards as the EpochRewards sysvar describes, for example after loading a snapshot.
    pub fn resume(rewards: Arc<Vec<StakeReward>>, sysvar: &EpochRewards) -> Self {
        // The bank wrote the sysvar, so the count is at most a tenth of an epoch's slots.
        let count = usize::try_from(sysvar.num_partitions).expect("invariant: a partition is a block of one epoch");
        let hasher = EpochRewardsHasher::new(count, &sysvar.parent_blockhash);
        let mut partitions = vec![Vec::new(); count];
        let partition_of = |reward: &StakeReward| hasher.clone().hash_address_to_partition(&reward.stake_account);
        for (index, partition) in rewards.par_iter().map(partition_of).collect::<Vec<_>>().into_iter().enumerate() {
            partitions[partition].push(index);
        }
        Self {
            first_block_height: sysvar.distribution_starting_block_height,
            rewards,
            partitions: Arc::new(partitions),
        }
    }

    /// Returns the height of the block that pays the first partition.
    pub fn first_block_height(&self) -> u64 {
        self.first_block_height
    }

    /// Returns the number of partitions, one per block.
    pub fn partitions(&self) -> usize {
        self.partitions.len()
    }

    /// Returns the rewards that the block at `block_height` pays, or `None` before the distribution begins. Only
    /// delegations that `stakes` still has are paid. `load` returns their accounts.
    pub fn block(
        &self,
        block_height: u64,
        epoch: Epoch,
        stakes: &StakesCache,
        features: &EpochFeatures,
        rent: &Rent,
        load: impl Fn(&Pubkey) -> Option<AccountSharedData> + Sync,
    ) -> Option<BlockRewards> {
        let index = usize::try_from(block_height.checked_sub(self.first_block_height)?).unwrap_or(usize::MAX);
        let mut block =
            BlockRewards { is_last: index.saturating_add(1) >= self.partitions.len(), ..Default::default() };
        let partition = self.partitions.get(index).map_or(&[][..], Vec::as_slice);
        let payments = partition.par_iter().map(|index| {
            let reward = &self.rewards[*index];
            let account = stakes.delegation(&reward.stake_account).and_then(|_| load(&reward.stake_account));
            (reward, account.and_then(|account| pay(reward, account, epoch, stakes, features, rent)))
        });
        for (reward, paid) in payments.collect::<Vec<_>>() {
            match paid {
                Some((info, account)) => {
                    block.minted_lamports = block.minted_lamports.saturating_add(reward.lamports);
                    block.revenue = block.revenue.saturating_add(reward.revenue);
                    let revenue = RewardInfo {
                        reward_type: RewardType::BlockRevenueSharing,
                        lamports: i64::try_from(reward.revenue).unwrap_or(i64::MAX),
                        post_balance: info.post_balance,
                        commission_bps: None,
                    };
                    let entries = [info, revenue].into_iter().filter(|entry| entry.lamports > 0);
                    block.entries.extend(entries.map(|entry| (reward.stake_account, entry)));
                    block.accounts.push((reward.stake_account, info, account));
                }
                None => {
                    block.burned_lamports = block.burned_lamports.saturating_add(reward.lamports);
                    block.burned_revenue = block.burned_revenue.saturating_add(reward.revenue);
                }
            }
        }
        Some(block)
    }
}

/// Returns how many blocks pay stake rewards, at most 10 % of an epoch (agave's `get_reward_distribution_num_blocks`).
pub fn partition_count(rewards: usize, stores_per_block: u64, schedule: &EpochSchedule, epoch: Epoch) -> u64 {
    if schedule.warmup && epoch < schedule.first_normal_epoch {
        return 1;
    }
    (rewards as u64).div_ceil(stores_per_block.max(1)).clamp(1, (schedule.slots_per_epoch / 10).max(1))
}

/// Returns whether an account other than the vote account may collect a commission (SIMD-0232; fee_distribution.rs:
/// `collector_type_checked`). `account` is its state after the deposit.
pub fn commission_collector_valid(
    collector: &Pubkey,
    lamports_before: u64,
    account: &AccountSharedData,
    is_reserved: bool,
    rent: &Rent,
    relax_post_exec_min_balance_check: bool,
) -> bool {
    if !system_program::check_id(account.owner()) || is_reserved {
        return false;
    }
    incinerator::check_id(collector)
        || rent.is_exempt(account.lamports(), account.data().len())
        || (relax_post_exec_min_balance_check && lamports_before > 0)
}

/// Adds a reward to its stake account, or returns `None` if it cannot (distribution.rs: `build_updated_stake_reward`).
fn pay(
    reward: &StakeReward,
    mut account: AccountSharedData,
    epoch: Epoch,
    stakes: &StakesCache,
    features: &EpochFeatures,
    rent: &Rent,
) -> Option<(RewardInfo, AccountSharedData)> {
    let StakeStateV2::Stake(meta, _, flags) = bincode::deserialize(account.data()).ok()? else { return None };
    let lamports = reward.lamports.checked_add(reward.revenue)?;
    account.checked_add_lamports(lamports).ok()?;
    let mut stake = reward.stake;
    if features.relax_post_exec_min_balance_check {
        let spendable = account.lamports().saturating_sub(rent.minimum_balance(account.data().len()));
        if stake.delegation.stake > spendable {
            stake.delegation.stake = spendable;
            // Nothing is left to delegate, so the stake is deactivated as of the rewarded epoch.
            if spendable == 0 {
                stake.delegation.deactivation_epoch = epoch.saturating_sub(1);
            }
        }
    }
    let data = bincode::serialize(&StakeStateV2::Stake(meta, stake, flags)).ok()?;
    account.data_as_mut_slice().get_mut(..data.len())?.copy_from_slice(&data);
    let effective = features.stake_math.effective(&stake.delegation, epoch, stakes.history());
    let info = RewardInfo {
        reward_type: if effective == 0 { RewardType::DeactivatedStake } else { RewardType::Staking },
        lamports: i64::try_from(reward.lamports).ok()?,
        post_balance: account.lamports(),
        commission_bps: reward.commission_bps,
    };
    Some((info, account))
}

/// The number of blocks that calculate rewards before payments start (agave's `REWARD_CALCULATION_NUM_BLOCKS`).
const BLOCKS_OF_CALCULATION: u64 = 1;

#[cfg(test)]
mod tests;

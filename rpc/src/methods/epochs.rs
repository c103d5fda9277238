//! The RPC methods for epochs, leader schedules, vote accounts and inflation.

use {
    super::cluster::no_schedule,
    crate::{
        context::Context,
        error::{
            Reply, block_cleaned_up, block_not_available, invalid, no_epoch_boundary, no_leader, refused,
            rewards_period_active,
        },
        method_table::MethodTable,
        params::{at_least_confirmed, bank, bank_of, parse, with_context},
    },
    agave_feature_set::{block_revenue_sharing, commission_rate_in_basis_points, upgrade_bpf_stake_program_to_v5},
    serde::Serialize,
    solana_commitment_config::CommitmentConfig,
    solana_epoch_info::EpochInfo,
    solana_rpc_client_types::{
        config::{RpcEpochConfig, RpcGetVoteAccountsConfig, RpcLeaderScheduleConfig, RpcLeaderScheduleConfigWrapper},
        response::{
            RpcInflationGovernor, RpcInflationRate, RpcInflationReward, RpcLeaderSchedule, RpcVoteAccountInfo,
            RpcVoteAccountStatus,
        },
    },
    std::collections::{HashMap, hash_map::Entry},
    tandem_epoch::{InflationRates, RewardInfo, RewardType, VoteAccount, reward_partition},
    tandem_types::{Pubkey, Slot},
};

/// Adds the epoch methods to `table`.
pub fn register(table: &mut MethodTable) {
    table.quick("getEpochInfo", |params, context| {
        let bank = bank_of(context, params.optional()?)?;
        let (epoch, slot_index) = bank.epoch_schedule().get_epoch_and_slot_index(bank.slot());
        Ok(EpochInfo {
            epoch,
            slot_index,
            slots_in_epoch: bank.epoch_schedule().get_slots_in_epoch(epoch),
            absolute_slot: bank.slot(),
            block_height: bank.block_height(),
            transaction_count: Some(bank.transaction_count()),
        })
    });
    table.quick("getEpochSchedule", |params, context| {
        params.none()?;
        Ok(context.bank(None).epoch_schedule().clone())
    });
    table.slow("getLeaderSchedule", |params, context| {
        // The first parameter is the slot or the config.
        let (first, config): (Option<RpcLeaderScheduleConfigWrapper>, Option<RpcLeaderScheduleConfig>) =
            params.read(0..=2)?;
        let (slot, first_config) = first.map(|first| first.unzip()).unwrap_or_default();
        leader_schedule(context, slot, first_config.or(config).unwrap_or_default())
    });
    table.quick("getSlotLeader", |params, context| {
        Ok(bank_of(context, params.optional()?)?.leader().identity.to_string())
    });
    table.quick("getSlotLeaders", |params, context| {
        let (start, limit): (Slot, u64) = params.read(2..=2)?;
        if limit > SLOT_LEADERS_MAX {
            return Err(invalid(format!("Invalid limit; max {SLOT_LEADERS_MAX}")));
        }
        let bank = context.bank(Some(CommitmentConfig::processed()));
        let leader = |slot| {
            let leader = bank.leader_at(slot).ok_or_else(|| no_schedule(bank.epoch_schedule().get_epoch(slot)))?;
            Ok(leader.identity.to_string())
        };
        (start..start.saturating_add(limit)).map(leader).collect::<Reply<Vec<String>>>()
    });
    table.slow("getVoteAccounts", |params, context| {
        vote_accounts(context, params.optional::<RpcGetVoteAccountsConfig>()?.unwrap_or_default())
    });
    table.quick("getStakeMinimumDelegation", |params, context| {
        let bank = bank_of(context, params.optional()?)?;
        let raised = bank.feature_set().is_active(&upgrade_bpf_stake_program_to_v5::id());
        Ok(with_context(&bank, if raised { LAMPORTS_PER_SOL } else { 1 }))
    });
    table.quick("getInflationGovernor", |params, context| {
        Ok(RpcInflationGovernor::from(*context.bank(params.optional()?).inflation()))
    });
    table.quick("getInflationRate", |params, context| {
        params.none()?;
        let bank = context.bank(None);
        let InflationRates { total, validator, foundation } = bank.inflation_rates();
        Ok(RpcInflationRate { total, validator, foundation, epoch: bank.epoch() })
    });
    table.slow("getInflationReward", |params, context| {
        let (addresses, config): (Vec<String>, Option<RpcEpochConfig>) = params.read(1..=2)?;
        if addresses.len() > REWARDED_MAX {
            return Err(invalid(format!("Too many inputs provided; max {REWARDED_MAX}")));
        }
        let addresses = addresses.iter().map(|text| parse(text)).collect::<Reply<Vec<Pubkey>>>()?;
        inflation_rewards(context, &addresses, config.unwrap_or_default())
    });
}

fn leader_schedule(
    context: &Context,
    slot: Option<Slot>,
    config: RpcLeaderScheduleConfig,
) -> Reply<Option<RpcLeaderSchedule>> {
    let wanted: Option<Pubkey> = config.identity.as_deref().map(parse).transpose()?;
    let by_vote_account = config.key_by_vote_account.unwrap_or_default();
    let bank = context.bank(config.commitment);
    let epoch = bank.epoch_schedule().get_epoch(slot.unwrap_or(bank.slot()));
    // The processed bank may know the schedule of one more epoch.
    let newest = context.bank(Some(CommitmentConfig::processed()));
    let Some(schedule) = bank.leader_schedule(epoch).or_else(|| newest.leader_schedule(epoch)) else { return Ok(None) };
    let mut slots: HashMap<Pubkey, Vec<usize>> = HashMap::new();
    for (index, leader) in schedule.iter().enumerate() {
        if wanted.is_none_or(|wanted| wanted == leader.identity) {
            let key = if by_vote_account { leader.vote } else { leader.identity };
            slots.entry(key).or_default().push(index);
        }
    }
    if let Some(identity) = config.identity.filter(|_| slots.is_empty()) {
        return Err(no_leader(&identity));
    }
    Ok(Some(slots.into_iter().map(|(leader, slots)| (leader.to_string(), slots)).collect()))
}

fn vote_accounts(context: &Context, config: RpcGetVoteAccountsConfig) -> Reply<RpcVoteAccountStatus> {
    let wanted: Option<Pubkey> = config.vote_pubkey.as_deref().map(parse).transpose()?;
    let bank = context.bank(config.commitment);
    let epoch_stakes = bank.epoch_stakes(bank.epoch()).ok_or_else(|| refused("Invalid request"))?;
    let in_basis_points = bank.feature_set().is_active(&commission_rate_in_basis_points::id());
    let distance = config.delinquent_slot_distance.unwrap_or(DELINQUENT_SLOT_DISTANCE);
    let (current, mut delinquent): (Vec<_>, Vec<_>) = bank
        .vote_accounts()
        .iter()
        .filter(|(key, ..)| wanted.is_none_or(|wanted| wanted == **key))
        .map(|(key, stake, account)| {
            let of_this_epoch = epoch_stakes.vote_account(key).is_some();
            vote_account(key, stake, account, of_this_epoch, in_basis_points)
        })
        // Below `distance` it is enough to have voted at all.
        .partition(|info| info.last_vote > bank.slot().saturating_sub(distance));
    if !config.keep_unstaked_delinquents.unwrap_or(false) {
        delinquent.retain(|info| info.activated_stake > 0);
    }
    Ok(RpcVoteAccountStatus { current, delinquent })
}

fn vote_account(
    key: &Pubkey,
    stake: u64,
    account: &VoteAccount,
    epoch_vote_account: bool,
    in_basis_points: bool,
) -> RpcVoteAccountInfo {
    let state = account.state();
    let (commission, basis_points) = match in_basis_points {
        true => {
            let basis_points = state.inflation_rewards_commission_bps;
            (u8::try_from(basis_points.div_ceil(100)).unwrap_or(u8::MAX), basis_points)
        }
        false => (state.commission_percent(), u16::from(state.commission_percent()) * 100),
    };
    let epochs_before = state.epoch_credits.len().saturating_sub(EPOCH_CREDITS_SHOWN);
    RpcVoteAccountInfo {
        vote_pubkey: key.to_string(),
        node_pubkey: account.node().to_string(),
        activated_stake: stake,
        commission,
        inflation_rewards_commission_bps: Some(basis_points),
        epoch_vote_account,
        epoch_credits: state
            .epoch_credits
            .iter()
            .skip(epochs_before)
            .map(|entry| (entry.epoch, entry.credits, entry.previous))
            .collect(),
        last_vote: state.last_voted_slot().unwrap_or(0),
        root_slot: state.root.unwrap_or(0),
    }
}

/// One element of the response to `getInflationReward`, with the `blockRewardAmount` field that agave 4.5 adds.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct InflationReward {
    #[serde(flatten)]
    reward: RpcInflationReward,
    /// The part of `amount` that is block revenue. It is null for an epoch without block revenue sharing.
    block_reward_amount: Option<u64>,
}

/// The rewards that one block paid to one account for an epoch.
struct Payment {
    slot: Slot,
    /// The block's reward entry for the account's inflation reward or, without one, for its block revenue.
    entry: RewardInfo,
    inflation: u64,
    revenue: u64,
}

/// Serves `getInflationReward` from the next epoch's blocks: its first pays vote accounts, and later ones pay stakes.
fn inflation_rewards(
    context: &Context,
    addresses: &[Pubkey],
    config: RpcEpochConfig,
) -> Reply<Vec<Option<InflationReward>>> {
    let bank = bank(context, config.commitment, config.min_context_slot)?;
    let schedule = bank.epoch_schedule();
    let epoch = config.epoch.unwrap_or_else(|| schedule.get_epoch(bank.slot()).saturating_sub(1));
    let first_slot = schedule.get_first_slot_in_epoch(epoch.saturating_add(1));
    let first_kept = context.history.first_block().unwrap_or_default();
    if first_slot < first_kept {
        return Err(block_cleaned_up(first_slot, first_kept));
    }
    at_least_confirmed(config.commitment)?;
    let blocks = |from, count| context.blocks(&bank, from..=Slot::MAX, count);
    let boundary = *blocks(first_slot, 1).first().ok_or_else(|| block_not_available(first_slot))?;
    // Without a history agave says that this one block is missing.
    let kept = context.check_history().ok().and_then(|()| context.history.block(boundary));
    let boundary = kept.ok_or_else(|| block_not_available(boundary))?;
    if boundary.parent >= first_slot {
        return Err(no_epoch_boundary(boundary.slot));
    }
    let partitions = usize::try_from(boundary.reward_partitions.unwrap_or_default()).unwrap_or(usize::MAX);
    let paying = blocks(boundary.slot.saturating_add(1), partitions);
    // Many addresses are paid in one block, which may have to be read from disk.
    let mut read: HashMap<Slot, Vec<(Pubkey, RewardInfo)>> = HashMap::new();
    let mut reward = |address: &Pubkey| -> Reply<Option<Payment>> {
        if let Some(commission) = payment(boundary.slot, &boundary.rewards, address, &[RewardType::Voting]) {
            return Ok(Some(commission));
        }
        if partitions == 0 {
            return Ok(None);
        }
        let Some(slot) = paying.get(reward_partition(address, partitions, &boundary.previous_blockhash)) else {
            let complete = boundary.block_height.saturating_add(partitions as u64).saturating_add(1);
            return Err(rewards_period_active(bank.slot(), bank.block_height(), complete));
        };
        let rewards = match read.entry(*slot) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(place) => {
                let rewards = context.history.rewards(*slot).ok_or_else(|| block_not_available(*slot))?;
                place.insert(rewards)
            }
        };
        Ok(payment(*slot, rewards, address, &[RewardType::Staking, RewardType::DeactivatedStake]))
    };
    let shares_revenue =
        bank.feature_set().activated_slot(&block_revenue_sharing::id()).is_some_and(|slot| slot < first_slot);
    let shown = |Payment { slot, entry, inflation, revenue }| InflationReward {
        reward: RpcInflationReward {
            epoch,
            effective_slot: slot,
            amount: inflation.saturating_add(revenue),
            post_balance: entry.post_balance,
            commission: entry.commission_bps.map(|bps| u8::try_from(bps / 100).unwrap_or(u8::MAX)),
            commission_bps: entry.commission_bps,
        },
        block_reward_amount: shares_revenue.then_some(revenue),
    };
    addresses.iter().map(|address| Ok(reward(address)?.map(shown))).collect()
}

/// Finds the block revenue of `address`, and its inflation reward of one of `types`, among the rewards of a block.
fn payment(slot: Slot, rewards: &[(Pubkey, RewardInfo)], address: &Pubkey, types: &[RewardType]) -> Option<Payment> {
    let find = |types: &[RewardType]| {
        let found = rewards.iter().rfind(|(key, entry)| key == address && types.contains(&entry.reward_type));
        found.map(|(_, entry)| *entry)
    };
    let (inflation, revenue) = (find(types), find(&[RewardType::BlockRevenueSharing]));
    let lamports = |entry: Option<RewardInfo>| entry.map_or(0, |entry| entry.lamports.unsigned_abs());
    Some(Payment { slot, entry: inflation.or(revenue)?, inflation: lamports(inflation), revenue: lamports(revenue) })
}

/// How many slots a validator's last vote may lag before `getVoteAccounts` lists it as delinquent. This and the next
/// three limits are from agave's request.rs: DELINQUENT_VALIDATOR_SLOT_DISTANCE, MAX_GET_SLOT_LEADERS,
/// MAX_GET_INFLATION_REWARD_ADDRESSES and MAX_RPC_VOTE_ACCOUNT_INFO_EPOCH_CREDITS_HISTORY.
const DELINQUENT_SLOT_DISTANCE: u64 = 128;
const SLOT_LEADERS_MAX: u64 = 5000;
const REWARDED_MAX: usize = 32;
const EPOCH_CREDITS_SHOWN: usize = 5;
const LAMPORTS_PER_SOL: u64 = 1_000_000_000;

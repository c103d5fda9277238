//! Calculates the points that a delegation has earned, and its reward for them.

use {
    crate::{
        features::StakeMath,
        vote_layout::{EpochCredits, VoteState},
        vote_update::ALPENGLOW_MARKER,
    },
    solana_stake_interface::{
        stake_history::StakeHistory,
        state::{Stake, StakeActivationStatus},
    },
    std::{cmp::Ordering, collections::HashMap},
    tandem_types::{Epoch, Pubkey},
};

/// The consensus protocol under which an epoch's rewards were earned (alpenglow_epoch_type.rs).
#[derive(Clone, Copy, Debug)]
pub enum RewardMode<'a> {
    /// Tower BFT: the epoch's inflation rewards are split in proportion to points, which are stake times vote credits.
    Tower,
    /// Alpenglow: a vote account's credits are reward lamports, which are split among its delegators by stake.
    Alpenglow {
        /// The effective stake at the end of the epoch, for each vote account that was admitted to the next one.
        closing_stakes: &'a HashMap<Pubkey, u64>,
        /// The number of the epoch's `slots` that ran under Tower BFT. It is zero except in the migration epoch.
        tower_slots: u64,
        slots: u64,
    },
}

/// An epoch's total reward lamports and total points (stake times credits). Their ratio is what one point earns.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct PointValue {
    pub rewards: u64,
    pub points: u128,
}

/// The inputs of the reward calculation that are the same for every delegation of an epoch.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PointRules<'a> {
    pub rewarded_epoch: Epoch,
    pub history: &'a StakeHistory,
    pub math: StakeMath,
    pub adjust_delegations_for_rent: bool,
    pub reward_mode: RewardMode<'a>,
}

/// A delegation's calculated rewards and its new state, before they are paid.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) struct RedeemedStake {
    pub stake: Stake,
    pub staker_lamports: u64,
    pub voter_lamports: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Earnings {
    /// The points earned under Tower BFT.
    points: u128,
    /// The lamports earned under Alpenglow.
    lamports: u128,
    new_credits_observed: u64,
    /// Whether `credits_observed` is updated without a reward, as when the vote account was recreated.
    forced: bool,
}

/// A stake account's balance and its rent-exempt minimum.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Balance {
    pub lamports: u64,
    pub rent_min: u64,
}

impl PointRules<'_> {
    /// Returns the points that `stake` has earned from vote credits that it has not been paid for yet.
    pub fn points(&self, stake: &Stake, vote: &VoteState) -> u128 {
        self.earned(stake, vote).points
    }

    /// Calculates a stake's rewards, or `None` if its account is unchanged (inflation_rewards: `redeem_rewards`).
    pub fn redeem(
        &self,
        stake: &Stake,
        vote: &VoteState,
        commission_bps: u16,
        value: &PointValue,
        balance: Balance,
    ) -> Option<RedeemedStake> {
        let status = self.math.status(&stake.delegation, self.rewarded_epoch, self.history);
        let paid = self.paid(stake, vote, commission_bps, value, &status);
        let (staker_lamports, voter_lamports) = paid.map_or((0, 0), |paid| (paid.staker_lamports, paid.voter_lamports));
        let delegated = stake.delegation.stake.saturating_add(staker_lamports);
        // A reward of zero still updates `credits_observed`, so it needs a write.
        let write = paid.is_some()
            || (self.adjust_delegations_for_rent
                && delegation_may_change(
                    stake.delegation.stake,
                    delegated,
                    balance.lamports.saturating_add(staker_lamports),
                    balance.rent_min,
                    status,
                ));
        if !write {
            return None;
        }
        let mut stake = *stake;
        stake.delegation.stake = delegated;
        stake.credits_observed = paid.map_or(stake.credits_observed, |paid| paid.new_credits_observed);
        Some(RedeemedStake { stake, staker_lamports, voter_lamports })
    }

    /// Returns whether a stake without a vote account must still be stored, because rent reduces its delegation.
    pub fn needs_rent_adjustment(&self, stake: &Stake, balance: Balance) -> bool {
        let delegated = stake.delegation.stake;
        let status = self.math.status(&stake.delegation, self.rewarded_epoch, self.history);
        self.adjust_delegations_for_rent
            && delegation_may_change(delegated, delegated, balance.lamports, balance.rent_min, status)
    }

    fn paid(
        &self,
        stake: &Stake,
        vote: &VoteState,
        commission_bps: u16,
        value: &PointValue,
        status: &StakeActivationStatus,
    ) -> Option<Payout> {
        let earned = self.earned(stake, vote);
        let nothing =
            Payout { staker_lamports: 0, voter_lamports: 0, new_credits_observed: earned.new_credits_observed };
        // Without inflation, and in a stake's activation epoch, `credits_observed` advances and nothing is paid.
        if earned.forced || value.rewards == 0 || stake.delegation.activation_epoch == self.rewarded_epoch {
            return Some(nothing);
        }
        if let RewardMode::Alpenglow { tower_slots, slots, .. } = self.reward_mode {
            let lamports = earned.lamports + tower_part(&earned, value, tower_slots, slots);
            let lamports = u64::try_from(lamports).expect("invariant: a part of an epoch's inflation fits");
            if lamports == 0 {
                // Credits do not carry over to a later epoch, so they advance unless the stake is inactive.
                let moves_on = earned.new_credits_observed != stake.credits_observed;
                return (moves_on && (status.effective > 0 || status.activating > 0)).then_some(nothing);
            }
            // The voter gets the rounding remainder.
            let bps = u128::from(10_000 - commission_bps.min(10_000));
            let staker_lamports = (u128::from(lamports) * bps / 10_000) as u64;
            return Some(Payout { staker_lamports, voter_lamports: lamports - staker_lamports, ..nothing });
        }
        if earned.points == 0 || value.points == 0 {
            return None;
        }
        let product = earned
            .points
            .checked_mul(u128::from(value.rewards))
            .expect("invariant: points of one stake times an epoch's lamports fit in 128 bits, as agave asserts");
        let lamports = u64::try_from(product / value.points)
            .expect("invariant: one stake's points are part of all points, so its part of u64 lamports fits");
        if lamports == 0 {
            return None;
        }
        let (voter_lamports, staker_lamports) = commission_split(commission_bps, lamports);
        // If either share rounds to zero, the credits carry over until there is enough for both.
        let is_split = (1..10_000).contains(&commission_bps);
        if is_split && (voter_lamports == 0 || staker_lamports == 0) {
            return None;
        }
        Some(Payout { staker_lamports, voter_lamports, ..nothing })
    }

    fn earned(&self, stake: &Stake, vote: &VoteState) -> Earnings {
        let observed = stake.credits_observed;
        match vote.credits().cmp(&observed) {
            Ordering::Less => {
                return Earnings { new_credits_observed: vote.credits(), forced: true, ..Earnings::nothing() };
            }
            Ordering::Equal => return Earnings { new_credits_observed: observed, ..Earnings::nothing() },
            Ordering::Greater => {}
        }
        let mut credits = vote.epoch_credits.iter();
        match self.reward_mode {
            RewardMode::Tower => self.tower_part(stake, &mut credits).0,
            RewardMode::Alpenglow { closing_stakes, tower_slots: 0, .. } => {
                self.alpenglow_part(stake, credits.next_back(), closing_stakes)
            }
            RewardMode::Alpenglow { closing_stakes, .. } => {
                let (before, has_more) = self.tower_part(stake, &mut credits);
                let after = self.alpenglow_part(stake, credits.next().filter(|_| has_more), closing_stakes);
                if after.forced {
                    return after;
                }
                let new_credits_observed = before.new_credits_observed.max(after.new_credits_observed);
                Earnings { points: before.points, new_credits_observed, ..after }
            }
        }
    }

    /// Sums the Tower BFT points in `credits` up to the entry that marks Alpenglow's start. True means it was found.
    fn tower_part<'a>(&self, stake: &Stake, credits: &mut impl Iterator<Item = &'a EpochCredits>) -> (Earnings, bool) {
        let mut earned = Earnings { new_credits_observed: stake.credits_observed, ..Earnings::nothing() };
        for entry in credits {
            if (entry.epoch, entry.credits, entry.previous) == ALPENGLOW_MARKER {
                return (earned, true);
            }
            let credits = unpaid_credits(entry, stake, earned.new_credits_observed);
            earned.new_credits_observed = earned.new_credits_observed.max(entry.credits);
            let effective = self.math.effective(&stake.delegation, entry.epoch, self.history);
            earned.points = earned.points.saturating_add(u128::from(effective) * u128::from(credits));
        }
        (earned, false)
    }

    /// Returns the stake's share of its vote account's earnings in the epoch (points.rs: `calculate_alpenglow_points`).
    fn alpenglow_part(
        &self,
        stake: &Stake,
        entry: Option<&EpochCredits>,
        closing_stakes: &HashMap<Pubkey, u64>,
    ) -> Earnings {
        let observed = stake.credits_observed;
        let Some(entry) = entry.filter(|entry| entry.epoch == self.rewarded_epoch) else {
            return Earnings { new_credits_observed: observed, ..Earnings::nothing() };
        };
        let credits = unpaid_credits(entry, stake, observed);
        let earned = Earnings { new_credits_observed: observed.max(entry.credits), ..Earnings::nothing() };
        let effective = self.math.effective(&stake.delegation, entry.epoch, self.history);
        if credits == 0 || effective == 0 {
            return earned;
        }
        match closing_stakes.get(&stake.delegation.voter_pubkey) {
            None | Some(0) => Earnings { forced: true, ..earned },
            Some(all) => {
                Earnings { lamports: u128::from(credits) * u128::from(effective) / u128::from(*all), ..earned }
            }
        }
    }
}

impl Earnings {
    fn nothing() -> Self {
        Self { points: 0, lamports: 0, new_credits_observed: 0, forced: false }
    }
}

fn unpaid_credits(entry: &EpochCredits, stake: &Stake, seen_since: u64) -> u64 {
    if stake.credits_observed < entry.previous {
        entry.credits.saturating_sub(entry.previous)
    } else if stake.credits_observed < entry.credits {
        entry.credits.saturating_sub(seen_since)
    } else {
        0
    }
}

/// Returns a stake's reward for the Tower BFT slots of the migration epoch.
fn tower_part(earned: &Earnings, value: &PointValue, tower_slots: u64, slots: u64) -> u128 {
    let product = earned.points.saturating_mul(u128::from(value.rewards));
    let all = product.checked_div(value.points).unwrap_or(0);
    (all * u128::from(tower_slots)).checked_div(u128::from(slots)).unwrap_or(0)
}

#[derive(Clone, Copy)]
struct Payout {
    staker_lamports: u64,
    voter_lamports: u64,
    new_credits_observed: u64,
}

/// Splits a reward into the validator's commission and the staker's share. Both round down, and the rest is not paid.
fn commission_split(commission_bps: u16, lamports: u64) -> (u64, u64) {
    match u128::from(commission_bps.min(10_000)) {
        0 => (0, lamports),
        10_000 => (lamports, 0),
        bps => {
            let part = |bps: u128| (u128::from(lamports) * bps / 10_000) as u64;
            (part(bps), part(10_000 - bps))
        }
    }
}

/// Returns whether an active delegation changes once it is capped at the lamports above the rent minimum (SIMD-0392).
fn delegation_may_change(current: u64, new: u64, lamports: u64, rent_min: u64, status: StakeActivationStatus) -> bool {
    (status.effective > 0 || status.activating > 0) && new.min(lamports.saturating_sub(rent_min)) != current
}

#[cfg(test)]
mod tests;

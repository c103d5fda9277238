//! The stakes cache, which holds the parsed vote and stake accounts and is updated after every transaction.

use {
    crate::{
        epoch_stakes::EpochStakes,
        features::{CacheRules, EpochFeatures, InertStakes, StakeMath},
        leader_schedule::SlotLeader,
        points::Balance,
        pubkey_map::PubkeyMap,
        slot_params::SlotParams,
        vote_account::VoteAccount,
        vote_accounts::{MAX_ADMITTED_VOTE_ACCOUNTS, VoteAccounts, admission_balance_min},
    },
    rayon::prelude::*,
    solana_account::{AccountSharedData, ReadableAccount},
    solana_rent::Rent,
    solana_sdk_ids::{stake, vote},
    solana_stake_interface::{
        stake_history::{StakeHistory, StakeHistoryEntry},
        state::{Delegation, Stake, StakeActivationStatus},
    },
    std::{
        collections::HashMap,
        sync::{Arc, OnceLock},
    },
    tandem_types::{Epoch, Pubkey},
};

/// The fields of a delegated stake account that the stakes cache keeps. The account's raw data is not among them.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct StakeAccount {
    stake: Stake,
    lamports: u64,
    data_bytes: usize,
}

impl StakeAccount {
    /// Parses a delegated stake account. Returns `None` if it is missing, has another owner, or delegates nothing.
    pub fn parse(account: &impl ReadableAccount) -> Option<Self> {
        if !stake::check_id(account.owner()) || account.lamports() == 0 {
            return None;
        }
        let stake = read_stake(account.data())?;
        Some(Self { stake, lamports: account.lamports(), data_bytes: account.data().len() })
    }

    /// Returns the delegation with its observed credits.
    pub fn stake(&self) -> &Stake {
        &self.stake
    }

    /// Returns the delegated amount, its vote account and its activation epochs.
    pub fn delegation(&self) -> &Delegation {
        &self.stake.delegation
    }

    pub(crate) fn balance(&self, rent: &Rent) -> Balance {
        Balance { lamports: self.lamports, rent_min: rent.minimum_balance(self.data_bytes) }
    }
}

/// Reads the stake of a `StakeStateV2::Stake` without bincode, for speed, because startup reads a million of them.
fn read_stake(data: &[u8]) -> Option<Stake> {
    // The state has a tag (4 bytes), the authorities and the lockup (120), the stake (72) and the flags (1).
    let state: &[u8; 197] = data.first_chunk()?;
    let (voter, words) = state[124..].split_first_chunk()?;
    let &[stake, activation_epoch, deactivation_epoch, _reserved, credits] = words.as_chunks().0 else { return None };
    let [stake, activation_epoch, deactivation_epoch, credits_observed] =
        [stake, activation_epoch, deactivation_epoch, credits].map(u64::from_le_bytes);
    let voter_pubkey = Pubkey::new_from_array(*voter);
    let delegation = Delegation { voter_pubkey, stake, activation_epoch, deactivation_epoch, _reserved };
    state.starts_with(&2_u32.to_le_bytes()).then_some(Stake { delegation, credits_observed })
}

/// One bank's vote accounts, delegations and stake totals. A child bank clones it.
#[derive(Clone, PartialEq, Debug)]
pub struct StakesCache {
    vote_accounts: VoteAccounts,
    delegations: PubkeyMap<CachedStake>,
    /// The effective stake delegated to each vote address. Closed vote accounts stay listed, as they may be recreated.
    delegated: PubkeyMap<u64>,
    epoch: Epoch,
    history: Arc<StakeHistory>,
}

#[derive(Clone, PartialEq, Debug)]
struct CachedStake {
    account: StakeAccount,
    /// The delegation's effective stake as counted in its vote account's total, to subtract again when it is removed.
    effective: u64,
}

/// The stakes of a new epoch, not yet applied to the stakes cache because rewards must be calculated first.
#[derive(Clone, PartialEq, Debug)]
pub struct EpochActivation {
    pub history: Arc<StakeHistory>,
    /// All vote accounts, with the stakes of the new epoch.
    pub vote_accounts: VoteAccounts,
    /// The effective stake of each vote account in the ending epoch. It is 0 if all its delegations are inactive.
    pub closing_stakes: HashMap<Pubkey, u64>,
    delegations: PubkeyMap<CachedStake>,
    delegated: PubkeyMap<u64>,
}

impl StakesCache {
    /// Builds the cache of slot 0 from the genesis accounts.
    pub fn from_genesis<'a>(
        accounts: impl IntoIterator<Item = (&'a Pubkey, &'a AccountSharedData)>,
        math: &StakeMath,
    ) -> Self {
        let rules = CacheRules { math: *math, inert: InertStakes::Kept };
        Self::restored(accounts, 0, StakeHistory::default(), &rules)
    }

    /// Builds the cache for `epoch` from existing accounts and their stake history.
    pub fn restored<'a>(
        accounts: impl IntoIterator<Item = (&'a Pubkey, &'a AccountSharedData)>,
        epoch: Epoch,
        history: StakeHistory,
        rules: &CacheRules,
    ) -> Self {
        let mut cache = Self {
            vote_accounts: VoteAccounts::default(),
            delegations: PubkeyMap::default(),
            delegated: PubkeyMap::default(),
            epoch,
            history: Arc::new(history),
        };
        for (key, account) in accounts {
            cache.update(key, account, rules);
        }
        cache
    }

    /// Builds a stakes cache in parallel from the stake accounts at the distinct `keys`. `read` gets the keys sorted,
    /// and passes each key's index and account to its callback. Add the vote accounts afterwards with `update`.
    pub fn from_stake_accounts(
        mut keys: Vec<Pubkey>,
        read: impl FnOnce(&[Pubkey], &(dyn Fn(usize, Option<StakeAccount>) + Sync)),
        (epoch, history): (Epoch, StakeHistory),
        rules: &CacheRules,
    ) -> Self {
        let empty = Self::restored([], epoch, history, rules);
        keys.par_sort_unstable();
        let found: Vec<OnceLock<Option<StakeAccount>>> = keys.par_iter().map(|_| OnceLock::new()).collect();
        read(&keys, &|index, stake| assert!(found[index].set(stake).is_ok(), "an account is read once"));
        let delegations = PubkeyMap::par_from_keys(&keys, |index| {
            let account = (*found[index].get()?).filter(|stake| empty.is_kept(stake.delegation(), rules))?;
            Some(CachedStake { account, effective: rules.math.effective(account.delegation(), epoch, &empty.history) })
        });
        Self { delegated: delegated_by_vote(&delegations), delegations, ..empty }
    }

    /// Updates the cache with an account that a successful transaction or the bank wrote. It ignores accounts of other
    /// programs, so one whose owner changes stays cached, as in agave (stakes.rs: `check_and_store`).
    pub fn update(&mut self, key: &Pubkey, account: &AccountSharedData, rules: &CacheRules) {
        if vote::check_id(account.owner()) {
            self.update_vote_account(key, VoteAccount::parse(account).ok());
        } else if stake::check_id(account.owner()) {
            let kept = StakeAccount::parse(account).filter(|stake| self.is_kept(stake.delegation(), rules));
            self.replace_delegation(key, kept, &rules.math);
        }
    }

    /// Updates the stakes cache with an already parsed vote account. `None` stands for one that cannot be parsed.
    pub fn update_vote_account(&mut self, key: &Pubkey, account: Option<VoteAccount>) {
        match account.filter(|account| account.lamports() > 0) {
            Some(account) => self.vote_accounts.upsert(*key, account, || self.delegated.get(key).copied().unwrap_or(0)),
            None => self.vote_accounts.remove(key),
        }
    }

    /// Returns all vote accounts with their effective stakes.
    pub fn vote_accounts(&self) -> &VoteAccounts {
        &self.vote_accounts
    }

    /// Iterates over the delegations, sorted by stake account address.
    pub fn delegations(&self) -> impl Iterator<Item = (&Pubkey, &StakeAccount)> {
        self.delegations.iter().map(|(key, cached)| (key, &cached.account))
    }

    pub(crate) fn par_delegations(&self) -> impl ParallelIterator<Item = (&Pubkey, &StakeAccount)> {
        self.delegations.par_iter().map(|(key, cached)| (key, &cached.account))
    }

    /// Returns the cached stake account at `key`, if any.
    pub fn delegation(&self, key: &Pubkey) -> Option<&StakeAccount> {
        self.delegations.get(key).map(|cached| &cached.account)
    }

    /// Returns the number of cached delegations.
    pub fn delegations_len(&self) -> usize {
        self.delegations.len()
    }

    /// Returns the stake history of the finished epochs.
    pub fn history(&self) -> &StakeHistory {
        &self.history
    }

    /// Returns the epoch for which the effective stakes were computed.
    pub fn epoch(&self) -> Epoch {
        self.epoch
    }

    /// Returns the validator with the most stake, which counts as the leader of slot 0.
    pub fn highest_staked_node(&self) -> Option<SlotLeader> {
        let (vote, account) = self.vote_accounts.highest_staked()?;
        Some(SlotLeader { identity: *account.node(), vote: *vote })
    }

    /// Computes this epoch's stake history entry and the stakes of `next_epoch`, without changing the cache.
    pub fn plan_epoch(&self, next_epoch: Epoch, rules: &CacheRules) -> EpochActivation {
        let math = &rules.math;
        let closed = by_vote(&self.delegations, add_status, |cached| {
            math.status(cached.account.delegation(), self.epoch, &self.history)
        });
        let closing_stakes = closed.iter().map(|(vote, status)| (*vote, status.effective)).collect();
        let closing = closed.into_values().fold(StakeActivationStatus::default(), add_status);
        let mut history = StakeHistory::clone(&self.history);
        history.add(
            self.epoch,
            StakeHistoryEntry {
                effective: closing.effective,
                activating: closing.activating,
                deactivating: closing.deactivating,
            },
        );
        // A delegation that is inactive in the ending epoch earns no reward for it.
        let stays = |delegation: &Delegation| {
            rules.inert == InertStakes::Kept || !math.is_inert(delegation, self.epoch, &self.history)
        };
        let delegations = self.delegations.par_filter_map(|CachedStake { account, .. }| {
            let effective = || math.effective(account.delegation(), next_epoch, &history);
            stays(account.delegation()).then(|| CachedStake { account: *account, effective: effective() })
        });
        let delegated = delegated_by_vote(&delegations);
        let vote_accounts = self
            .vote_accounts
            .iter()
            .map(|(vote, _, account)| (*vote, (delegated.get(vote).copied().unwrap_or_default(), account.clone())))
            .collect();
        EpochActivation { history: Arc::new(history), vote_accounts, closing_stakes, delegations, delegated }
    }

    /// Moves the cache to `next_epoch`. `activation` must come from `plan_epoch` on this same cache.
    pub fn activate_epoch(&mut self, next_epoch: Epoch, activation: EpochActivation) {
        let EpochActivation { history, vote_accounts, delegations, delegated, closing_stakes: _ } = activation;
        *self = Self { vote_accounts, delegations, delegated, epoch: next_epoch, history };
    }

    /// Returns the vote accounts that pass the admission filter for an epoch's stakes (SIMD-0357).
    pub fn admitted_vote_accounts(
        vote_accounts: &VoteAccounts,
        features: &EpochFeatures,
        rent: &Rent,
        params: &SlotParams,
    ) -> VoteAccounts {
        let balance_min = |bytes| admission_balance_min(rent, features, params, bytes);
        vote_accounts.admitted(MAX_ADMITTED_VOTE_ACCOUNTS, balance_min, features.block_revenue_sharing)
    }

    /// Builds an epoch's stakes from the cache as it is now, for slot 0 or when no ancestor bank has computed them.
    pub fn epoch_stakes(
        &self,
        leader_schedule_epoch: Epoch,
        features: &EpochFeatures,
        rent: &Rent,
        params: &SlotParams,
    ) -> EpochStakes {
        let admitted = Self::admitted_vote_accounts(&self.vote_accounts, features, rent, params);
        EpochStakes::new(leader_schedule_epoch, admitted)
    }

    /// Returns whether the cache keeps this delegation, instead of dropping it as inactive.
    pub fn is_kept(&self, delegation: &Delegation, rules: &CacheRules) -> bool {
        let is_inert = |epoch| rules.math.is_inert(delegation, epoch, &self.history);
        match rules.inert {
            InertStakes::Kept => true,
            InertStakes::KeptIfOwed => !is_inert(self.epoch) || !is_inert(self.epoch.saturating_sub(1)),
            InertStakes::Dropped => !is_inert(self.epoch),
        }
    }

    fn replace_delegation(&mut self, key: &Pubkey, account: Option<StakeAccount>, math: &StakeMath) {
        let added = account.map(|account| {
            let effective = math.effective(account.delegation(), self.epoch, &self.history);
            CachedStake { account, effective }
        });
        let new = added.as_ref().map(|cached| (cached.account.delegation().voter_pubkey, cached.effective));
        let old = match added {
            Some(cached) => self.delegations.insert(*key, cached),
            None => self.delegations.remove(key),
        };
        let old = old.map(|cached| (cached.account.delegation().voter_pubkey, cached.effective));
        if old == new {
            return;
        }
        if let Some((vote, effective)) = old {
            sub_stake(&mut self.delegated, &vote, effective);
            self.refresh_vote_stake(&vote);
        }
        if let Some((vote, effective)) = new {
            add_stake(&mut self.delegated, &vote, effective);
            self.refresh_vote_stake(&vote);
        }
    }

    fn refresh_vote_stake(&mut self, vote: &Pubkey) {
        self.vote_accounts.set_stake(vote, self.delegated.get(vote).copied().unwrap_or_default());
    }
}

fn delegated_by_vote(delegations: &PubkeyMap<CachedStake>) -> PubkeyMap<u64> {
    let sums = by_vote(delegations, u64::saturating_add, |cached| cached.effective);
    sums.into_iter().filter(|(_, stake)| *stake > 0).collect()
}

/// Returns for each vote account the sum of `part(delegation)` over its delegations, computed in parallel.
fn by_vote<T: Default + Send>(
    delegations: &PubkeyMap<CachedStake>,
    add: fn(T, T) -> T,
    part: impl Fn(&CachedStake) -> T + Sync + Send,
) -> HashMap<Pubkey, T> {
    let with = |mut sums: HashMap<Pubkey, T>, (vote, more): (Pubkey, T)| {
        let sum = sums.entry(vote).or_default();
        *sum = add(std::mem::take(sum), more);
        sums
    };
    let parts = delegations.par_iter().map(|(_, cached)| (cached.account.delegation().voter_pubkey, part(cached)));
    parts.fold(HashMap::new, with).reduce(HashMap::new, |sums, more| more.into_iter().fold(sums, with))
}

fn add_status(sum: StakeActivationStatus, more: StakeActivationStatus) -> StakeActivationStatus {
    StakeActivationStatus {
        effective: sum.effective.saturating_add(more.effective),
        activating: sum.activating.saturating_add(more.activating),
        deactivating: sum.deactivating.saturating_add(more.deactivating),
    }
}

fn add_stake(delegated: &mut PubkeyMap<u64>, vote: &Pubkey, stake: u64) {
    if stake > 0 {
        let sum = delegated.get(vote).copied().unwrap_or_default().saturating_add(stake);
        delegated.insert(*vote, sum);
    }
}

fn sub_stake(delegated: &mut PubkeyMap<u64>, vote: &Pubkey, stake: u64) {
    let left = delegated.get(vote).copied().unwrap_or_default().saturating_sub(stake);
    if left > 0 {
        delegated.insert(*vote, left);
    } else {
        delegated.remove(vote);
    }
}

#[cfg(test)]
mod tests;

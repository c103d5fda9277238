//! Verifies a snapshot's bank fields against its accounts.

use {
    super::{RestoreError, RestoredBank, RestoredStakes, StatedValues, differs},
    crate::{Bank, SnapshotStatuses},
    rayon::slice::ParallelSliceMut,
    solana_account::{AccountSharedData, ReadableAccount},
    solana_sdk_ids::{stake, sysvar, vote},
    solana_stake_interface::{stake_history::MAX_ENTRIES, state::Delegation},
    std::sync::{Arc, RwLock, atomic::Ordering::Relaxed},
    tandem_accounts::{Accounts, LtHash, Totals},
    tandem_epoch::{CacheRules, EpochRewards, StakeAccount, StakeHistory, StakesCache},
    tandem_genesis::Genesis,
    tandem_types::{Epoch, Pubkey},
};

impl Bank {
    /// Restores a snapshot's bank from only some of its accounts, so the lattice hash and capitalization go unchecked.
    /// All vote and stake accounts and all that later blocks read must be present, or those blocks' hashes will differ.
    pub fn restore_part(
        genesis: &Genesis,
        restored: RestoredBank,
        accounts: Accounts,
    ) -> Result<Arc<Bank>, RestoreError> {
        Self::assemble(genesis, restored, accounts, |bank, stated| bank.check_statuses(&stated.statuses))
    }

    pub(super) fn check_all(&self, stated: &StatedValues, totals: &Totals) -> Result<(), RestoreError> {
        self.check_statuses(&stated.statuses)?;
        self.check_accounts(&stated.lt_hash, totals)
    }

    /// Reads the stake history from its sysvar, which the bank hash covers, and checks its form.
    pub(super) fn restored_stake_history(&self, stated: &RestoredStakes) -> Result<StakeHistory, RestoreError> {
        let id = sysvar::stake_history::id();
        let history: StakeHistory = match self.load(&id) {
            Some((account, _)) => {
                bincode::deserialize(account.data()).map_err(|_| RestoreError::StakeHistory("cannot be decoded"))?
            }
            // A partial archive (`restore_part`) may leave the sysvar out. A whole one then fails its lattice hash.
            None if self.epoch == 0 || !stated.history.is_empty() => stated.history.clone(),
            None => return Err(RestoreError::NoAccount(id)),
        };
        if history.len() > MAX_ENTRIES {
            return Err(RestoreError::StakeHistory("has too many entries"));
        }
        // Gaps are valid: an epoch without a block has no entry.
        if !history.is_sorted_by(|newer, older| newer.epoch > older.epoch) {
            return Err(RestoreError::StakeHistory("is not ordered by epoch"));
        }
        if history.first().is_some_and(|newest| newest.epoch >= self.epoch) {
            return Err(RestoreError::StakeHistory("has an entry for an epoch that has not ended"));
        }
        Ok(history)
    }

    /// Builds the stakes cache from the vote and stake accounts.
    pub(super) fn load_stakes(&mut self, history: StakeHistory) {
        let (rooted, rules) = (self.forks.accounts.rooted(), self.restored_cache_rules());
        let keys = match rooted.keys_of(&stake::id()) {
            Some(keys) => keys.collect(),
            None => self.rooted_accounts_of(&stake::id()).into_iter().map(|(key, _)| key).collect(),
        };
        let read = |keys: &[Pubkey], found: &(dyn Fn(usize, Option<StakeAccount>) + Sync)| {
            rooted.read_many(keys, &|index, account| found(index, StakeAccount::parse(account)));
        };
        let mut stakes = StakesCache::from_stake_accounts(keys, read, (self.epoch, history), &rules);
        self.rooted_accounts_of(&vote::id()).iter().for_each(|(key, account)| stakes.update(key, account, &rules));
        self.stakes = RwLock::new(stakes);
    }

    /// Returns the stakes cache's update rules during a restore. They depend on whether rewards are being distributed,
    /// which only the EpochRewards sysvar shows at this point.
    fn restored_cache_rules(&self) -> CacheRules {
        let rewards = self.sysvar::<EpochRewards>(&sysvar::epoch_rewards::id());
        self.epoch_features.cache_rules(rewards.is_some_and(|rewards| rewards.active))
    }

    /// Logs a warning if the stakes in the snapshot's manifest differ from the stake and vote accounts. Tandem uses the
    /// accounts, so the warning can explain why a node that uses the manifest computes different epoch rewards.
    pub(super) fn compare_stakes(&self, stated: &RestoredStakes) {
        if let Some((what, key)) = self.first_difference(stated) {
            tracing::warn!(what, %key, "the snapshot's list of stakes differs from its accounts, which are used");
        }
    }

    /// Returns the first account whose stake data in the snapshot's manifest differs from the rebuilt stakes cache. It
    /// ignores lists that the manifest leaves empty, and inactive delegations that the cache does not keep.
    fn first_difference(&self, stated: &RestoredStakes) -> Option<(&'static str, Pubkey)> {
        let cache = self.stakes.read().expect("invariant: no panic while the stakes are held");
        if !stated.history.is_empty() && stated.history != *cache.history() {
            return Some(("stake history", sysvar::stake_history::id()));
        }
        if stated.vote_stakes.is_empty() && stated.delegations.is_empty() {
            return None;
        }
        let votes = cache.vote_accounts();
        let is_stated = |key: &Pubkey, stake: u64, account: &AccountSharedData| {
            stated.vote_stakes.get(key).is_some_and(|stated| stated.0 == stake && stated.1 == *account)
        };
        let mut differing = votes.iter().filter(|(key, stake, account)| !is_stated(key, *stake, account.account()));
        let vote = differing.next().map(|(key, ..)| *key);
        let vote = vote.or_else(|| stated.vote_stakes.keys().find(|key| votes.get(key).is_none()).copied());
        let mut listed: Vec<&(Pubkey, Delegation)> = stated.delegations.iter().collect();
        listed.par_sort_unstable_by_key(|(key, _)| key);
        // Both lists are in the order of their keys, so one pass compares them.
        let (rules, mut cached) = (self.restored_cache_rules(), cache.delegations().peekable());
        let differing =
            listed.into_iter().find_map(|(key, delegation)| match cached.next_if(|(ours, _)| *ours <= key) {
                Some((ours, account)) => (ours != key || account.delegation() != delegation).then_some(*ours),
                None => cache.is_kept(delegation, &rules).then_some(*key),
            });
        let stake = differing.or_else(|| cached.next().map(|(key, _)| *key));
        vote.map(|key| ("vote account", key)).or(stake.map(|key| ("stake account", key)))
    }

    /// Checks that each epoch from this one to the leader schedule epoch has stakes, and that no later one does.
    pub(super) fn check_epoch_stakes(&self) -> Result<(), RestoreError> {
        let last = self.chain.epoch_schedule.get_leader_schedule_epoch(self.slot);
        let needed = |epoch: &Epoch| self.epoch_stakes.get(epoch).is_some_and(|entry| entry.schedule.is_some());
        if let Some(missing) = (self.epoch..=last).find(|epoch| !needed(epoch)) {
            return Err(RestoreError::EpochStakes(missing));
        }
        match self.epoch_stakes.keys().find(|epoch| **epoch > last) {
            Some(surplus) => Err(RestoreError::EpochStakes(*surplus)),
            None => Ok(()),
        }
    }

    /// Sets the slot's leader and compares it with the snapshot's. For slot 0 it is the node with the most stake.
    pub(super) fn check_leader(&mut self, stated: Pubkey) -> Result<(), RestoreError> {
        let leader = if self.slot == 0 {
            self.stakes.get_mut().expect("invariant: no panic while the stakes are held").highest_staked_node()
        } else {
            self.leader_at(self.slot)
        };
        self.leader = leader.ok_or(RestoreError::EpochStakes(self.epoch))?;
        differs("leader", stated, self.leader.identity)
    }

    /// Checks that the status cache has exactly the newest slots of the SlotHistory sysvar. A missing slot would let
    /// its transactions run again (snapshot_bank_utils.rs: `verify_slot_deltas`).
    pub(super) fn check_statuses(&self, statuses: &SnapshotStatuses) -> Result<(), RestoreError> {
        let no_history = || RestoreError::NoAccount(sysvar::slot_history::id());
        let (account, _) = self.load(&sysvar::slot_history::id()).ok_or_else(no_history)?;
        let newest =
            crate::sysvars::newest_slots(account.data(), self.slot, statuses.roots_max()).ok_or_else(no_history)?;
        match newest.symmetric_difference(statuses.roots()).last() {
            Some(slot) => Err(RestoreError::Statuses(*slot)),
            None => Ok(()),
        }
    }

    pub(super) fn check_accounts(&self, stated: &LtHash, totals: &Totals) -> Result<(), RestoreError> {
        differs("lattice hash", stated.checksum(), totals.lattice.checksum())?;
        differs("capitalization", self.capitalization.load(Relaxed), totals.lamports)
    }

    fn rooted_accounts_of(&self, owner: &Pubkey) -> Vec<(Pubkey, AccountSharedData)> {
        self.forks.accounts.collect(Some(owner), &self.ancestors, |_, _| true)
    }
}

#[cfg(test)]
mod tests {
    use {
        super::*,
        crate::tests::{new_key, world},
    };

    #[test]
    fn empty_manifest_stakes_cause_no_warning_and_wrong_ones_do() {
        let bank = world().start;
        let mut stated = RestoredStakes::default();
        assert_eq!(bank.first_difference(&stated), None);
        stated.delegations.push((new_key(7), Delegation::default()));
        assert_eq!(bank.first_difference(&stated), Some(("vote account", bank.leader.vote)));

        let stakes = bank.stakes();
        let votes = stakes.vote_accounts().iter();
        stated.vote_stakes = votes.map(|(key, stake, account)| (*key, (stake, account.account().clone()))).collect();
        let right: Vec<_> = stakes.delegations().map(|(key, account)| (*key, *account.delegation())).collect();
        let (key, delegation) = right[0];
        let surplus = [0, 255].map(|byte| (Pubkey::new_from_array([byte; 32]), delegation));
        for (delegations, differing) in [
            (right.clone(), None),
            (right[1..].to_vec(), Some(key)),
            ([&right[1..], &[(key, Delegation { stake: 1, ..delegation })]].concat(), Some(key)),
            ([&right, &surplus[..1]].concat(), Some(surplus[0].0)),
            ([&right, &surplus[1..]].concat(), Some(surplus[1].0)),
        ] {
            stated.delegations = delegations;
            assert_eq!(bank.first_difference(&stated), differing.map(|key| ("stake account", key)));
        }
        stated.history.add(0, Default::default());
        assert_eq!(bank.first_difference(&stated), Some(("stake history", sysvar::stake_history::id())));
    }
}

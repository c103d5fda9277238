//! Loads and stores a bank's accounts.

use {
    crate::Bank,
    solana_account::{AccountSharedData, ReadableAccount, WritableAccount},
    solana_clock::INITIAL_RENT_EPOCH,
    solana_sdk_ids::sysvar,
    std::sync::atomic::Ordering::Relaxed,
    tandem_epoch::CacheRules,
    tandem_types::{Pubkey, Slot},
};

impl Bank {
    pub(crate) fn load(&self, pubkey: &Pubkey) -> Option<(AccountSharedData, Slot)> {
        self.forks.accounts.load(pubkey, &self.ancestors)
    }

    /// Writes accounts and updates the stakes cache. The caller must keep the bank from freezing (see `freeze_guard`),
    /// and must adjust the capitalization if it creates or burns lamports.
    pub fn store(&self, accounts: &[(Pubkey, AccountSharedData)]) {
        {
            let rules = self.cache_rules();
            let mut stakes = self.stakes.write().expect("invariant: no panic while the stakes cache is held");
            for (pubkey, account) in accounts {
                stakes.update(pubkey, account, &rules);
            }
        }
        self.write(accounts);
    }

    /// Writes accounts and updates the lattice hash. Every write of a bank must go through this function.
    pub(crate) fn write(&self, accounts: &[(Pubkey, AccountSharedData)]) {
        let (all, parent_view) = (&self.forks.accounts, self.ancestors.without_tip());
        let replaced = all.store(self.slot, accounts);
        self.running_sum.note_writes(accounts, replaced, |key| all.load(key, &parent_view).map(|(account, _)| account));
    }

    /// Returns the rules for updating the stakes cache, which depend on whether epoch rewards are being paid. That is
    /// true in an epoch's first block even before it has computed the rewards (bank.rs: `in_epoch_rewards_period`).
    pub(crate) fn cache_rules(&self) -> CacheRules {
        let is_first = self.chain.epoch_schedule.get_epoch(self.parent_slot) < self.epoch;
        self.epoch_features.cache_rules(is_first || self.distribution.is_some())
    }

    /// Writes one account, and adjusts the capitalization by the change of its balance.
    pub(crate) fn store_and_count(&self, pubkey: &Pubkey, account: AccountSharedData) {
        let before = self.load(pubkey).map_or(0, |(account, _)| account.lamports());
        self.move_capitalization(before, account.lamports());
        self.store(&[(*pubkey, account)]);
    }

    /// Writes a sysvar. Its lamports are kept, but raised to the rent-exempt minimum (bank.rs:update_sysvar_account).
    pub(crate) fn store_sysvar(&self, pubkey: &Pubkey, data: Vec<u8>) {
        let before = self.load(pubkey).map(|(account, _)| account);
        let lamports = before.as_ref().map_or(LAMPORTS_BEFORE_RENT, ReadableAccount::lamports);
        self.store_sysvar_with(pubkey, data, lamports);
    }

    /// Writes a sysvar and sets its balance to `lamports`, at least the rent-exempt minimum. Any excess is burned.
    pub(crate) fn store_sysvar_with(&self, pubkey: &Pubkey, data: Vec<u8>, lamports: u64) {
        let rent_epoch = self.load(pubkey).map_or(INITIAL_RENT_EPOCH, |(account, _)| account.rent_epoch());
        let lamports = lamports.max(self.minimum_balance(data.len()));
        let account = AccountSharedData::create_from_existing_shared_data(
            lamports,
            std::sync::Arc::new(data),
            sysvar::id(),
            false,
            rent_epoch,
        );
        self.store_and_count(pubkey, account);
    }

    /// Burns an account that occupies a builtin's or precompile's address (bank.rs: `burn_and_purge_account`).
    pub(crate) fn burn(&self, pubkey: &Pubkey, mut account: AccountSharedData) {
        self.capitalization.fetch_sub(account.lamports(), Relaxed);
        account.set_lamports(0);
        account.data_as_mut_slice().fill(0);
        self.store(&[(*pubkey, account)]);
    }

    pub(crate) fn move_capitalization(&self, before: u64, after: u64) {
        if after >= before {
            self.capitalization.fetch_add(after - before, Relaxed);
        } else {
            self.capitalization.fetch_sub(before - after, Relaxed);
        }
    }
}

/// The initial balance of a builtin or sysvar account. A sysvar's is then raised to the rent-exempt minimum.
pub(crate) const LAMPORTS_BEFORE_RENT: u64 = 1;

//! Builds the extra block that applies the account changes of a cluster restart, such as deactivating a feature.

use {
    crate::Bank,
    sha2::{Digest, Sha256},
    solana_account::{AccountSharedData, ReadableAccount, WritableAccount},
    solana_feature_gate_interface as feature,
    std::{collections::BTreeSet, sync::Arc},
    tandem_epoch::StakeAccount,
    tandem_types::{BlockId, Hash, Pubkey, Slot},
};

/// The account changes that the operators have agreed on for a cluster restart.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct RestartChanges {
    pub deactivated_features: Vec<Pubkey>,
    pub destaked_vote_accounts: Vec<Pubkey>,
    pub removed_accounts: Vec<Pubkey>,
    /// Whether the capitalization may change. Removing accounts requires this, because their lamports cease to exist.
    pub may_change_capitalization: bool,
}

/// The reason why the account changes for a cluster restart cannot be applied.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum RestartError {
    #[error("the account {0} does not exist")]
    NoAccount(Pubkey),
    #[error("the account {0} is not a feature account")]
    NotAFeature(Pubkey),
    #[error("the changes burn {0} lamports, which needs --enable-capitalization-change")]
    Capitalization(u64),
}

impl RestartChanges {
    /// Returns true if no account is changed, so that the restart needs no block of its own.
    pub fn is_empty(&self) -> bool {
        self.deactivated_features.is_empty()
            && self.destaked_vote_accounts.is_empty()
            && self.removed_accounts.is_empty()
    }
}

impl Bank {
    /// Returns a frozen child of `parent` with only ticks and a cluster restart's account changes and hard forks. Its
    /// hash matches that of agave's ledger tool. Use it only to write a snapshot, because its feature set is still the
    /// parent's even if the restart deactivates a feature.
    pub fn restart_child(
        parent: &Arc<Bank>,
        changes: &RestartChanges,
        hard_forks: &[Slot],
    ) -> Result<Arc<Bank>, RestartError> {
        let bank = Self::child_with_forks(parent, parent.slot + 1, hard_forks);
        let account = |key: &Pubkey| bank.account(key).ok_or(RestartError::NoAccount(*key));
        for id in &changes.deactivated_features {
            feature::state::from_account(&account(id)?).ok_or(RestartError::NotAFeature(*id))?;
        }
        changes.removed_accounts.iter().try_for_each(|key| account(key).map(drop))?;
        for (key, mut stake) in bank.stake_accounts_of(&changes.destaked_vote_accounts) {
            // Both states begin with the same authorities and lockup.
            stake.data_as_mut_slice()[..4].copy_from_slice(&STAKE_INITIALIZED.to_le_bytes());
            bank.store(&[(key, stake)]);
        }
        let mut burned = 0;
        for key in changes.deactivated_features.iter().chain(&changes.removed_accounts) {
            burned += account(key).map_or(0, |account| account.lamports());
            bank.store_and_count(key, AccountSharedData::default());
        }
        if burned > 0 && !changes.may_change_capitalization {
            return Err(RestartError::Capitalization(burned));
        }
        let hash_of = |parts: [&[u8]; 2]| Hash::new_from_array(Sha256::digest(parts.concat()).into());
        // The ticks continue the parent's hash chain. Alpenglow has no hash count, so there the blockhash stays.
        let hashes = bank.ticks_per_slot().saturating_mul(bank.hashes_per_tick().unwrap_or(0));
        let tick = tandem_entry::next_hash(&parent.last_blockhash(), hashes, &[]);
        while !bank.is_complete() {
            bank.register_tick(&tick);
        }
        bank.freeze();
        // The block has no shreds. agave's ledger tool derives the id of such a block in the same way.
        bank.set_block_id(BlockId(hash_of([parent.block_id().unwrap_or_default().0.as_ref(), bank.hash().as_ref()])));
        Ok(bank)
    }

    /// Returns the stake accounts that are delegated to these vote accounts. One without stake only causes a warning,
    /// because the destake lists published for cluster restarts contain such accounts, and agave accepts them.
    fn stake_accounts_of(&self, vote_accounts: &[Pubkey]) -> Vec<(Pubkey, AccountSharedData)> {
        if vote_accounts.is_empty() {
            return Vec::new();
        }
        let wanted = BTreeSet::from_iter(vote_accounts.iter().copied());
        let voter = |account: &AccountSharedData| Some(StakeAccount::parse(account)?.delegation().voter_pubkey);
        // The stakes cache leaves out delegations that are no longer effective, so the accounts are read.
        let found = self.forks.accounts.collect(Some(&solana_sdk_ids::stake::id()), &self.ancestors, |_, account| {
            voter(account).is_some_and(|voter| wanted.contains(&voter))
        });
        for unused in wanted.difference(&found.iter().filter_map(|(_, account)| voter(account)).collect()) {
            tracing::warn!("no stake account is delegated to {unused}");
        }
        found
    }
}

/// The serialized tag of `StakeStateV2::Initialized`.
const STAKE_INITIALIZED: u32 = 1;

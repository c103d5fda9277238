//! What only a snapshot says of a frozen bank; the way back is `restore.rs`.
//!
//! Writing one takes minutes, and the root moves on meanwhile. So whoever moves the root takes a view of it, which costs next to nothing:
//!
//! ```text
//!   root 100 --> RootView { bank 100            frozen: it never changes
//!                           statuses            of the last 300 roots, shared with the living ones
//!                           accounts            the log of the rooted store up to here, see `accounts/src/disk/walk.rs` }
//!   root 101, 102, ...                          what they replace is remembered for the view until it has been written, or dropped
//! ```

use {
    crate::{Bank, BlockhashQueue, statuses::RootStatuses},
    solana_fee_calculator::FeeRateGovernor,
    std::sync::Arc,
    tandem_accounts::{FrozenAccounts, LtHash},
    tandem_epoch::{EpochStakes, StakesCache},
};

/// All that belongs to a root, as it was when it was the newest one.
pub struct RootView {
    pub bank: Arc<Bank>,
    pub statuses: RootStatuses,
    pub accounts: Box<dyn FrozenAccounts>,
}

impl RootView {
    /// `bank` is the root, and whoever moves the root is the one who asks.
    pub fn of(bank: &Arc<Bank>) -> Self {
        let forks = &bank.forks;
        assert_eq!(bank.slot, forks.root(), "accounts and statuses are of the newest root");
        let statuses = forks.statuses.read().expect("invariant: no panic while the statuses are held").of_root();
        Self { bank: bank.clone(), statuses, accounts: forks.accounts.rooted().frozen() }
    }
}

impl Bank {
    /// Of the whole state; `None` until the bank is frozen.
    pub fn lt_hash(&self) -> Option<&LtHash> {
        self.lattice.get()
    }

    /// As they are once this block has its last tick.
    pub fn blockhashes(&self) -> Arc<BlockhashQueue> {
        self.blockhashes.read().expect("invariant: no panic while held").clone()
    }

    /// With the fee rate of this block's own transactions.
    pub fn fee_rate_governor(&self) -> &FeeRateGovernor {
        &self.fees
    }

    /// After this block's writes. Cheap: most of it is shared.
    pub fn stakes(&self) -> StakesCache {
        self.stakes.read().expect("invariant: no panic while the stakes are held").clone()
    }

    /// Of every epoch that this bank knows, ascending.
    pub fn all_epoch_stakes(&self) -> Vec<Arc<EpochStakes>> {
        self.epoch_stakes.values().map(|entry| entry.stakes.clone()).collect()
    }
}

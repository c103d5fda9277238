//! Remembers which accounts are in the read cache, so that the next start can read them before replay needs them.

use {
    super::{DiskStore, StoreError, index::SHARDS},
    crate::{Batch, RootedStore},
    tandem_types::Pubkey,
};

impl DiskStore {
    /// Stores the read cache's addresses for the next startup, unless the cache is small enough to refill quickly.
    pub(super) fn save_cached_keys(&self) -> Result<(), StoreError> {
        if self.cache.stats().bytes < CACHED_BYTES_MIN {
            return Ok(());
        }
        let keys = self.cache.largest_keys(KEYS_MAX).into_iter().flat_map(|key| key.to_bytes()).collect();
        self.write(&Batch { slot: 0, accounts: &[], notes: &[(NOTE.to_owned(), Some(keys))] })
    }

    /// Refills the read cache with the accounts that it held before the restart, and then verifies the index files.
    pub(super) fn load_cached_keys(&self, is_cancelled: &dyn Fn() -> bool) -> Result<(), StoreError> {
        let note = self.note(NOTE)?.unwrap_or_default();
        let keys = note.as_chunks().0.iter().take_while(|_| !is_cancelled());
        keys.for_each(|key| drop(self.read_account(&Pubkey::new_from_array(*key), |_| true)));
        self.verify_index(is_cancelled)
    }

    /// Reads every file of the index and verifies its checksums, unless that is cancelled.
    pub(super) fn verify_index(&self, is_cancelled: &dyn Fn() -> bool) -> Result<(), StoreError> {
        let mut files = (0..SHARDS).take_while(|_| !is_cancelled()).filter_map(|shard| self.index.file(shard));
        files.try_for_each(|file| file.verify())
    }
}

const NOTE: &str = "read cache";
const CACHED_BYTES_MIN: u64 = 32 << 20;
/// The most addresses saved for warming the read cache. Mainnet touches about 30,000 accounts in 32 slots.
const KEYS_MAX: usize = 32_768;

//! Collects busy roots in memory, so that an account that changes in every slot is written once for many slots.
//!
//! A kill takes back the roots that are only in memory, as a power cut does with those that are not synced. The ledger
//! has their blocks, and the next start replays them.

use {
    crate::{
        Batch, Chunks, Filled, FrozenAccounts, Keys, OverlayStore, ReadCacheStats, RootedStore, StoreError, Visit,
        VisitIndexed,
    },
    solana_account::{AccountSharedData, ReadableAccount},
    std::sync::{Mutex, MutexGuard},
    tandem_types::{Pubkey, Slot},
};

pub struct WriteCache<S> {
    overlay: OverlayStore<S>,
    /// Commits and flushes take this lock, so that one of them runs at a time.
    pending: Mutex<Pending>,
}

/// Counts the batches that are only in memory.
#[derive(Default)]
struct Pending {
    batches: usize,
    /// An account that was written several times counts each time, so this is an upper bound of the memory.
    bytes: usize,
    newest_slot: Slot,
}

impl<S: RootedStore> WriteCache<S> {
    /// Puts an empty write cache in front of `store`.
    pub fn new(store: S) -> Self {
        Self { overlay: OverlayStore::new(store), pending: Mutex::default() }
    }

    /// Writes all cached roots to the store, and returns the store.
    pub fn flushed(&self) -> Result<&S, StoreError> {
        self.flush(&mut self.pending()).map(|()| self.overlay.base())
    }

    fn flush(&self, pending: &mut Pending) -> Result<(), StoreError> {
        if pending.batches > 0 {
            self.overlay.flush(pending.newest_slot)?;
            *pending = Pending::default();
        }
        Ok(())
    }

    fn pending(&self) -> MutexGuard<'_, Pending> {
        self.pending.lock().expect("invariant: no panic while a root is committed")
    }
}

impl<S: RootedStore> RootedStore for WriteCache<S> {
    fn commit(&self, batch: &Batch<'_>) -> Result<(), StoreError> {
        let mut pending = self.pending();
        // The flush comes first, so that a full disk refuses this batch and changes nothing.
        if pending.batches >= BATCHES_MAX || pending.bytes >= BYTES_MAX {
            self.flush(&mut pending)?;
        }
        let bytes: usize = batch.accounts.iter().map(|version| version.account.data().len() + HEADER_BYTES).sum();
        if pending.batches == 0 && bytes < BUSY_BYTES {
            self.overlay.base().commit(batch)?;
            self.overlay.reset();
            return Ok(());
        }
        self.overlay.commit(batch)?;
        let newest_slot = pending.newest_slot.max(batch.slot);
        *pending = Pending { batches: pending.batches + 1, bytes: pending.bytes + bytes, newest_slot };
        Ok(())
    }

    fn fill(&self, chunks: &mut Chunks<'_>) -> Result<Filled, StoreError> {
        self.flushed()?.fill(chunks).inspect(|_| self.overlay.reset())
    }

    fn close(&self) -> Result<(), StoreError> {
        self.flushed()?.close()
    }

    fn tend(&self) -> Result<(), StoreError> {
        // Compaction frees space, so it also runs when the disk has no room for the flush.
        let flushed = self.flushed();
        self.overlay.base().tend().and(flushed.map(drop))
    }

    fn load(&self, pubkey: &Pubkey) -> Option<(AccountSharedData, Slot)> {
        self.overlay.load(pubkey)
    }

    fn load_uncached(&self, pubkey: &Pubkey) -> Option<(AccountSharedData, Slot)> {
        self.overlay.load_uncached(pubkey)
    }

    fn read_many(&self, keys: &[Pubkey], visit: &VisitIndexed<'_>) {
        self.overlay.read_many(keys, visit);
    }

    fn note(&self, name: &str) -> Result<Option<Vec<u8>>, StoreError> {
        self.overlay.note(name)
    }

    fn keys_of(&self, owner: &Pubkey) -> Option<Keys<'_>> {
        self.overlay.keys_of(owner)
    }

    fn for_each(&self, visit: &mut Visit<'_>) {
        self.overlay.for_each(visit);
    }

    fn frozen(&self) -> Box<dyn FrozenAccounts> {
        self.overlay.frozen()
    }

    fn len(&self) -> usize {
        self.overlay.len()
    }

    fn check(&self) -> Result<(), &StoreError> {
        self.overlay.check()
    }

    fn is_durable(&self) -> bool {
        self.overlay.base().is_durable()
    }

    fn has_slow_reads(&self) -> bool {
        self.overlay.base().has_slow_reads()
    }

    fn read_cache_stats(&self) -> ReadCacheStats {
        self.overlay.base().read_cache_stats()
    }

    fn warm_up(&self, is_cancelled: &dyn Fn() -> bool) -> Result<(), StoreError> {
        self.overlay.base().warm_up(is_cancelled)
    }
}

const BATCHES_MAX: usize = 32;
const BYTES_MAX: usize = 512 << 20;
/// A smaller root is written at once, because delaying it would save next to nothing.
const BUSY_BYTES: usize = 256 << 10;
const HEADER_BYTES: usize = 96;

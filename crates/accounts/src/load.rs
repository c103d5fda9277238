//! Fills an empty store from a snapshot's account versions, which arrive in any order. The newest version wins.

use {
    crate::{AccountRef, Batch, RootedStore, StoreError, Totals, Version},
    solana_account::{AccountSharedData, ReadableAccount},
    std::collections::HashMap,
    tandem_types::{Pubkey, Slot},
};

/// A group of a snapshot's accounts that were all written in the same slot.
pub trait AccountChunk: Send {
    /// Returns the slot that wrote the accounts.
    fn slot(&self) -> Slot;
    /// Visits the accounts in their order. An account without lamports is a deletion.
    fn for_each(&self, visit: &mut dyn FnMut(&Pubkey, &AccountRef<'_>));
}

/// An iterator over a snapshot's groups of accounts, in the snapshot's order.
pub type Chunks<'a> = dyn Iterator<Item = Box<dyn AccountChunk>> + Send + 'a;

/// Loads a snapshot's accounts through ordinary commits, for an accounts store without a bulk loader.
pub(crate) fn fill_by_commits<S: RootedStore + ?Sized>(
    store: &S,
    chunks: &mut Chunks<'_>,
) -> Result<LoadSummary, StoreError> {
    let mut loader = Loader::new(store);
    for chunk in chunks {
        let mut accounts = Vec::new();
        chunk.for_each(&mut |key, account| accounts.push((*key, account.to_shared())));
        accounts.into_iter().try_for_each(|(key, account)| loader.add(key, account, chunk.slot()))?;
    }
    loader.finish()
}

struct Loader<'a, S: ?Sized> {
    store: &'a S,
    /// The snapshot accounts of the next commit. `before` has the values that they replace, in the same order.
    versions: Vec<Version>,
    before: Vec<Option<AccountSharedData>>,
    places: HashMap<Pubkey, usize>,
    bytes: usize,
    /// The slot of each deletion, which is kept because an older version of the account may still arrive.
    deleted: HashMap<Pubkey, Slot>,
    totals: Totals,
}

pub struct LoadSummary {
    pub deleted: HashMap<Pubkey, Slot>,
    pub totals: Totals,
}

impl<'a, S: RootedStore + ?Sized> Loader<'a, S> {
    /// Creates a loader for `store`, which must be empty.
    fn new(store: &'a S) -> Self {
        let (versions, before, places) = (Vec::new(), Vec::new(), HashMap::new());
        Self { store, versions, before, places, bytes: 0, deleted: HashMap::new(), totals: Totals::none() }
    }

    /// Adds an account version unless one from a higher slot is known. Within a slot, the last one added wins.
    fn add(&mut self, key: Pubkey, account: AccountSharedData, slot: Slot) -> Result<(), StoreError> {
        let place = self.places.get(&key).copied();
        let stored = if place.is_none() { self.store.load(&key) } else { None };
        let known = place.map(|place| self.versions[place].slot).or(stored.as_ref().map(|(_, slot)| *slot));
        if self.deleted.get(&key).copied().or(known).is_some_and(|newest| newest > slot) {
            return Ok(());
        }
        match account.lamports() {
            0 => self.deleted.insert(key, slot),
            _ => self.deleted.remove(&key),
        };
        self.bytes += account.data().len() + ACCOUNT_OVERHEAD_BYTES;
        let version = Version { key, account, slot };
        match place {
            Some(place) => self.versions[place] = version,
            None => {
                self.places.insert(key, self.versions.len());
                self.versions.push(version);
                self.before.push(stored.map(|(account, _)| account));
            }
        }
        if self.bytes > BATCH_BYTES { self.flush() } else { Ok(()) }
    }

    /// Commits the last batch, and checks that the store has the expected number of accounts.
    fn finish(mut self) -> Result<LoadSummary, StoreError> {
        self.flush()?;
        self.store.check().map_err(|error| StoreError::Unreadable(error.to_string()))?;
        let (there, wanted) = (self.store.len() as u64, self.totals.accounts);
        if there != wanted {
            return Err(StoreError::Unreadable(format!(
                "{there} accounts are in the store, and {wanted} were put there"
            )));
        }
        Ok(LoadSummary { deleted: self.deleted, totals: self.totals })
    }

    fn flush(&mut self) -> Result<(), StoreError> {
        let slot = self.versions.iter().map(|version| version.slot).max().unwrap_or_default();
        let batch = Batch { slot, accounts: &self.versions, notes: &[] };
        let replace = || self.totals.replace(&self.before, &self.versions);
        let (committed, ()) = rayon::join(|| self.store.commit(&batch), replace);
        self.before.clear();
        committed?;
        self.versions.clear();
        self.places.clear();
        self.bytes = 0;
        Ok(())
    }
}

const BATCH_BYTES: usize = 16 << 20;
const ACCOUNT_OVERHEAD_BYTES: usize = 128;

#[cfg(test)]
mod tests {
    use {super::*, crate::MemoryStore};

    #[test]
    fn the_newest_version_wins_in_any_order() {
        let (key, dead) = (Pubkey::new_from_array([1; 32]), Pubkey::new_from_array([2; 32]));
        let with = |lamports, bytes| AccountSharedData::new(lamports, bytes, &Pubkey::default());
        let mut writes = [(4, dead, 9), (3, key, u64::MAX), (5, key, 1), (7, key, 2), (7, key, 3), (6, dead, 0)];
        // Load the versions in one batch, and then in one batch each.
        for bytes in [0, BATCH_BYTES] {
            for _ in 0..2 {
                let store = MemoryStore::default();
                let mut loader = Loader::new(&store);
                for (slot, key, lamports) in writes {
                    loader.add(key, with(lamports, bytes), slot).unwrap();
                }
                let filled = loader.finish().unwrap();
                assert_eq!(filled.deleted, HashMap::from([(dead, 6)]));
                assert_eq!(
                    filled.totals,
                    Totals::of(|add| store.for_each(&mut |key, account, slot| {
                        add(key, account, slot);
                        std::ops::ControlFlow::Continue(())
                    }))
                );
                assert_eq!(store.load(&key).map(|(account, slot)| (account.lamports(), slot)), Some((3, 7)));
                assert_eq!(store.len(), 1);
                // Reverse the slots, but keep the order within a slot.
                writes.reverse();
                let third = writes.iter().position(|(_, _, lamports)| *lamports == 3).unwrap();
                let second = writes.iter().position(|(_, _, lamports)| *lamports == 2).unwrap();
                if third < second {
                    writes.swap(third, second);
                }
            }
        }
    }
}

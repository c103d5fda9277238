//! Records the accounts that each root deleted, until a newer full snapshot exists. The rooted store drops them, but an
//! incremental snapshot must list them, or a node that loads it would keep their values from the full snapshot.
//!
//! ```text
//! "deletions"      the slot after which deletions are recorded, and the slot up to which the records are removed
//! "deleted 1234"   the accounts that slot 1234 deleted, some of which may exist again
//! ```
//! The records are notes in the rooted store, because there may be millions and they must survive a restart.

use {
    crate::Forks,
    serde::{Deserialize, Serialize},
    solana_account::ReadableAccount,
    std::{collections::BTreeMap, sync::MutexGuard},
    tandem_accounts::{Batch, Note, RootedStore, StoreError},
    tandem_types::{Pubkey, Slot},
};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Deletions {
    /// The slot after which every account deletion in a rooted block is recorded for incremental snapshots.
    since: Slot,
    /// The slot up to which the lists of deleted accounts were discarded, as a full snapshot made them unnecessary.
    swept: Slot,
}

impl Deletions {
    pub(crate) fn read(store: &dyn RootedStore) -> Result<Option<Self>, StoreError> {
        Ok(store.note(DELETIONS)?.and_then(|bytes| bincode::deserialize(&bytes).ok()))
    }

    /// Returns the names of the accounts store's metadata records that track deleted accounts up to `root`.
    pub(crate) fn note_names(store: &dyn RootedStore, root: Slot) -> Result<Vec<String>, StoreError> {
        let Some(known) = Self::read(store)? else { return Ok(Vec::new()) };
        let mut names = vec![DELETIONS.to_owned()];
        for name in (known.swept + 1..=root).map(name) {
            names.extend(store.note(&name)?.map(|_| name));
        }
        Ok(names)
    }

    fn note(self) -> Note {
        (DELETIONS.to_owned(), Some(encode(&self)))
    }
}

impl Forks {
    /// Starts recording deleted accounts for incremental snapshots, unless already started. `since` is the loaded full
    /// snapshot's slot, or else the first root. `known` lists the accounts deleted from then up to the first root.
    pub fn remember_deletions(&self, since: Slot, known: &[(Pubkey, Slot)]) -> Result<(), StoreError> {
        let mut deletions = self.deletions();
        if deletions.is_some() {
            return Ok(());
        }
        let new = Deletions { since, swept: since };
        let mut by_slot: BTreeMap<Slot, Vec<Pubkey>> = BTreeMap::new();
        known
            .iter()
            .filter(|(_, slot)| *slot > since)
            .for_each(|(key, slot)| by_slot.entry(*slot).or_default().push(*key));
        let mut notes: Vec<Note> = by_slot.iter().map(|(slot, keys)| (name(*slot), Some(encode(keys)))).collect();
        notes.push(new.note());
        self.accounts.rooted().commit(&Batch { slot: since, accounts: &[], notes: &notes })?;
        *deletions = Some(new);
        Ok(())
    }

    /// Stops recording deleted accounts and removes the records, for a node that writes no more snapshots.
    pub fn ignore_deletions(&self) -> Result<(), StoreError> {
        if self.deletions().is_none() {
            return Ok(());
        }
        self.forget_deletions(self.root())?;
        self.accounts.rooted().commit(&Batch {
            slot: self.root(),
            accounts: &[],
            notes: &[(DELETIONS.to_owned(), None)],
        })?;
        *self.deletions() = None;
        Ok(())
    }

    /// Discards the lists of deleted accounts up to slot `upto`, once a full snapshot of that slot exists.
    pub fn forget_deletions(&self, upto: Slot) -> Result<(), StoreError> {
        loop {
            let Some(now) = *self.deletions() else { return Ok(()) };
            let since = now.since.max(upto);
            // Small batches keep rooting from waiting long. The next call resumes an interrupted sweep.
            let swept = since.min(now.swept.saturating_add(NOTES_AT_ONCE));
            if (Deletions { since, swept }) == now {
                return Ok(());
            }
            let mut notes: Vec<Note> = (now.swept + 1..=swept).map(|slot| (name(slot), None)).collect();
            notes.push(Deletions { since, swept }.note());
            self.accounts.rooted().commit(&Batch { slot: swept, accounts: &[], notes: &notes })?;
            *self.deletions() = Some(Deletions { since, swept });
        }
    }

    /// Returns the distinct accounts deleted by roots after `base` and up to `slot`, some of which may exist again.
    /// Returns `None` if the records do not reach back to `base`.
    pub fn deletions_between(&self, base: Slot, slot: Slot) -> Result<Option<Vec<Pubkey>>, StoreError> {
        if self.deletions().is_none_or(|known| known.since > base) {
            return Ok(None);
        }
        let mut keys: Vec<Pubkey> = Vec::new();
        for slot in base + 1..=slot {
            let note = self.accounts.rooted().note(&name(slot))?;
            keys.extend(note.and_then(|bytes| bincode::deserialize::<Vec<Pubkey>>(&bytes).ok()).into_iter().flatten());
        }
        keys.sort_unstable();
        keys.dedup();
        Ok(Some(keys))
    }

    /// Returns metadata records that list the accounts deleted in the slots being rooted, for incremental snapshots.
    pub(crate) fn deletion_notes(&self, rooted: &[Slot]) -> Vec<Note> {
        if self.deletions().is_none() {
            return Vec::new();
        }
        let lamports = |key: &Pubkey, slot: Slot| self.accounts.written_in(key, slot).map(|it| it.lamports());
        // An account that did not outlive its block is in no snapshot, unless an earlier deletion has been noted.
        let has_existed = |key: &Pubkey, slot: Slot| {
            let mut earlier = rooted.iter().rev().filter(|earlier| **earlier < slot);
            let written = earlier.find_map(|earlier| lamports(key, *earlier));
            written.map_or_else(|| self.accounts.rooted().load_uncached(key).is_some(), |lamports| lamports > 0)
        };
        let is_deleted = |key: &Pubkey, slot: Slot| lamports(key, slot) == Some(0) && has_existed(key, slot);
        let deleted = rooted.iter().map(|slot| {
            let keys = self.accounts.keys_written_in(*slot).into_iter().filter(|key| is_deleted(key, *slot));
            (*slot, keys.collect::<Vec<_>>())
        });
        deleted.filter(|(_, keys)| !keys.is_empty()).map(|(slot, keys)| (name(slot), Some(encode(&keys)))).collect()
    }

    fn deletions(&self) -> MutexGuard<'_, Option<Deletions>> {
        self.deletions.lock().expect("invariant: no panic while the deletions are held")
    }
}

fn name(slot: Slot) -> String {
    format!("deleted {slot}")
}

fn encode(value: &impl Serialize) -> Vec<u8> {
    bincode::serialize(value).expect("invariant: nothing in it can fail to serialize")
}

const DELETIONS: &str = "deletions";
/// The number of per-slot lists of deleted accounts that one commit discards, so that it takes only milliseconds.
const NOTES_AT_ONCE: u64 = 1_000;

//! Accounts that are no more. The rooted store forgets them; an incremental snapshot has to name them, or whoever loads it keeps what
//! the full one says. So every root notes beside the accounts which ones it deleted, until a newer full snapshot makes that needless:
//!
//! ```text
//! "deletions"      after which slot they are noted, and up to which slot the notes are gone
//! "deleted 1234"   what slot 1234 deleted; some may have come back since
//! ```
//! They are on disk and not in memory: between two full snapshots there may be millions, and a restart must not forget them.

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
    /// What later rooted slots deleted is noted.
    since: Slot,
    /// Notes of slots up to this one have been removed.
    swept: Slot,
}

impl Deletions {
    pub(crate) fn read(store: &dyn RootedStore) -> Result<Option<Self>, StoreError> {
        Ok(store.note(DELETIONS)?.and_then(|bytes| bincode::deserialize(&bytes).ok()))
    }

    /// Returns the names of the notes about deletions that a store with this root has.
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
    /// From now on deletions are noted, unless they are already. `since`: the slot of the full snapshot that this chain of roots began with, or
    /// its first root; `known`: what was deleted between the two.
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

    /// There will be no more snapshots: what was noted goes.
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

    /// There is a full snapshot of slot `upto`: nobody will ask what was deleted before it.
    pub fn forget_deletions(&self, upto: Slot) -> Result<(), StoreError> {
        loop {
            let Some(now) = *self.deletions() else { return Ok(()) };
            let since = now.since.max(upto);
            // In pieces, because rooting waits meanwhile. One that is cut off goes on with the next call.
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

    /// What rooted slots after `base` and up to `slot` deleted, each key once; some may have been brought back. `None`: it is not known so far back.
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

    /// Of slots that are about to move into the rooted store.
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
/// Some milliseconds of writing.
const NOTES_AT_ONCE: u64 = 1_000;

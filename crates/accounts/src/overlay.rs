//! A store that keeps its commits in memory, on top of another store.

use {
    crate::{
        AccountRef, Batch, FrozenAccounts, Note, RootedStore, StoreError, Version, Visit, VisitIndexed, VisitRef,
        rooted::Keys,
    },
    solana_account::{AccountSharedData, ReadableAccount},
    std::{
        collections::{BTreeMap, HashMap},
        mem,
        ops::ControlFlow,
        sync::{RwLock, RwLockReadGuard},
    },
    tandem_types::{Pubkey, Slot},
};

/// Lets a tool replay some blocks on a stopped validator's accounts without writing to them.
pub struct OverlayStore<S> {
    base: S,
    changes: RwLock<Changes>,
}

struct Changes {
    /// An account without lamports hides the one in the base.
    accounts: Accounts,
    notes: HashMap<String, Option<Vec<u8>>>,
    /// Counts the accounts of both layers together.
    len: usize,
}

type Accounts = HashMap<Pubkey, (AccountSharedData, Slot), ahash::RandomState>;

impl<S: RootedStore> OverlayStore<S> {
    /// Creates an empty overlay on `base`, which must not change while the overlay exists.
    pub fn new(base: S) -> Self {
        let changes = Changes { accounts: HashMap::default(), notes: HashMap::new(), len: base.len() };
        Self { base, changes: RwLock::new(changes) }
    }

    pub(crate) fn base(&self) -> &S {
        &self.base
    }

    /// Commits all changes to the base as one batch, whose newest slot is `slot`. Nobody else may commit meanwhile.
    pub(crate) fn flush(&self, slot: Slot) -> Result<(), StoreError> {
        let (accounts, notes): (Vec<Version>, Vec<Note>) = {
            let changes = self.changes();
            let version = |(key, (account, slot)): (&Pubkey, &(AccountSharedData, Slot))| Version {
                key: *key,
                account: account.clone(),
                slot: *slot,
            };
            (changes.accounts.iter().map(version).collect(), changes.notes.clone().into_iter().collect())
        };
        self.base.commit(&Batch { slot, accounts: &accounts, notes: &notes })?;
        self.reset();
        Ok(())
    }

    /// Drops all changes, and counts the accounts of the base again.
    pub(crate) fn reset(&self) {
        let empty = Changes { accounts: HashMap::default(), notes: HashMap::new(), len: self.base.len() };
        let _freed_without_the_lock = mem::replace(&mut *self.changes.write().expect(NO_PANIC), empty);
    }

    fn changes(&self) -> RwLockReadGuard<'_, Changes> {
        self.changes.read().expect(NO_PANIC)
    }
}

impl<S: RootedStore> RootedStore for OverlayStore<S> {
    fn load(&self, pubkey: &Pubkey) -> Option<(AccountSharedData, Slot)> {
        let changed = self.changes().accounts.get(pubkey).cloned();
        changed.or_else(|| self.base.load(pubkey)).filter(|(account, _)| account.lamports() > 0)
    }

    fn load_uncached(&self, pubkey: &Pubkey) -> Option<(AccountSharedData, Slot)> {
        let changed = self.changes().accounts.get(pubkey).cloned();
        changed.or_else(|| self.base.load_uncached(pubkey)).filter(|(account, _)| account.lamports() > 0)
    }

    fn read_many(&self, keys: &[Pubkey], visit: &VisitIndexed<'_>) {
        let changed: BTreeMap<usize, AccountSharedData> = {
            let changes = self.changes();
            let changed = |(index, key)| Some((index, changes.accounts.get(key)?.0.clone()));
            keys.iter().enumerate().filter_map(changed).collect()
        };
        self.base.read_many(keys, &|index, account| {
            if !changed.contains_key(&index) {
                visit(index, account);
            }
        });
        for (index, account) in changed.iter().filter(|(_, account)| account.lamports() > 0) {
            visit(*index, &AccountRef::of(account));
        }
    }

    fn commit(&self, batch: &Batch<'_>) -> Result<(), StoreError> {
        // The base is read before the lock is taken, so that no reader waits for the disk.
        let exists = |version: &Version| self.load_uncached(&version.key).is_some();
        let existed: Vec<bool> = batch.accounts.iter().map(exists).collect();
        let mut changes = self.changes.write().expect(NO_PANIC);
        for (Version { key, account, slot }, existed) in batch.accounts.iter().zip(existed) {
            let before = changes.accounts.insert(*key, (account.clone(), *slot));
            let existed = before.map_or(existed, |(before, _)| before.lamports() > 0);
            changes.len = changes.len + usize::from(account.lamports() > 0) - usize::from(existed);
        }
        changes.notes.extend(batch.notes.iter().cloned());
        Ok(())
    }

    fn note(&self, name: &str) -> Result<Option<Vec<u8>>, StoreError> {
        let changed = self.changes().notes.get(name).cloned();
        changed.map_or_else(|| self.base.note(name), Ok)
    }

    fn keys_of(&self, owner: &Pubkey) -> Option<Keys<'_>> {
        let of_base = self.base.keys_of(owner)?;
        let is_owned = |account: &AccountSharedData| account.lamports() > 0 && account.owner() == owner;
        let changed: HashMap<Pubkey, bool> =
            self.changes().accounts.iter().map(|(key, (account, _))| (*key, is_owned(account))).collect();
        let owned: Vec<Pubkey> = changed.iter().filter(|(_, is_owned)| **is_owned).map(|(key, _)| *key).collect();
        Some(Box::new(of_base.filter(move |key| !changed.contains_key(key)).chain(owned)))
    }

    fn for_each(&self, visit: &mut Visit<'_>) {
        let changed = self.changes().accounts.clone();
        if visit_changed(&changed, None, visit).is_continue() {
            self.base.for_each(&mut unless_changed(&changed, visit));
        }
    }

    fn frozen(&self) -> Box<dyn FrozenAccounts> {
        let changes = self.changes();
        Box::new(Frozen { base: self.base.frozen(), changed: changes.accounts.clone(), len: changes.len })
    }

    fn len(&self) -> usize {
        self.changes().len
    }

    fn check(&self) -> Result<(), &StoreError> {
        self.base.check()
    }

    fn is_durable(&self) -> bool {
        false
    }
}

struct Frozen {
    base: Box<dyn FrozenAccounts>,
    changed: Accounts,
    len: usize,
}

impl FrozenAccounts for Frozen {
    fn for_each_after(&self, slot: Option<Slot>, visit: &mut Visit<'_>) -> Result<(), StoreError> {
        if visit_changed(&self.changed, slot, visit).is_break() {
            return Ok(());
        }
        self.base.for_each_after(slot, &mut unless_changed(&self.changed, visit))
    }

    fn par_for_each_after(&self, slot: Option<Slot>, visitors: &mut [&mut VisitRef<'_>]) -> Result<(), StoreError> {
        let changed = &self.changed;
        if visit_changed(changed, slot, &mut |key, account, _| visitors[0](key, &AccountRef::of(account))).is_break() {
            return Ok(());
        }
        let mut filters: Vec<Box<VisitRef<'_>>> = Vec::new();
        for visit in visitors {
            filters.push(Box::new(move |key, account| match changed.contains_key(key) {
                true => ControlFlow::Continue(()),
                false => visit(key, account),
            }));
        }
        self.base.par_for_each_after(slot, &mut filters.iter_mut().map(Box::as_mut).collect::<Vec<_>>())
    }

    fn len(&self) -> usize {
        self.len
    }
}

fn visit_changed(changed: &Accounts, after: Option<Slot>, visit: &mut Visit<'_>) -> ControlFlow<()> {
    let mut wanted = changed.iter().filter(|(_, (account, slot))| account.lamports() > 0 && Some(*slot) > after);
    wanted.try_for_each(|(key, (account, slot))| visit(key, account, *slot))
}

fn unless_changed(
    changed: &Accounts,
    visit: &mut Visit<'_>,
) -> impl FnMut(&Pubkey, &AccountSharedData, Slot) -> ControlFlow<()> {
    move |key, account, slot| match changed.contains_key(key) {
        true => ControlFlow::Continue(()),
        false => visit(key, account, slot),
    }
}

const NO_PANIC: &str = "invariant: no panic while the changes are held";

#[cfg(test)]
mod tests {
    use {
        super::*,
        crate::MemoryStore,
        rand::{Rng, SeedableRng, rngs::StdRng},
    };

    fn key(n: u8) -> Pubkey {
        Pubkey::new_from_array([n; 32])
    }

    fn describe(store: &dyn RootedStore) -> String {
        let mut rows = Vec::new();
        let mut list = |how: &str, key: &Pubkey, account: &AccountSharedData, slot: Slot| {
            rows.push(format!("{how} {key} {account:?} {slot}"));
            ControlFlow::Continue(())
        };
        store.for_each(&mut |key, account, slot| list("all", key, account, slot));
        for after in [None, Some(2), Some(7)] {
            let how = format!("{after:?}");
            store.frozen().for_each_after(after, &mut |key, account, slot| list(&how, key, account, slot)).unwrap();
        }
        rows.extend(store.keys_of(&key(100)).unwrap().map(|key| format!("owned {key}")));
        rows.sort();
        let loaded: Vec<_> = (0..20).map(|n| store.load(&key(n))).collect();
        format!("{rows:?} {loaded:?} {} {} {:?}", store.len(), store.frozen().len(), store.note("note").unwrap())
    }

    #[test]
    fn an_overlay_answers_like_one_store_and_leaves_its_base_alone() {
        for seed in 0..50 {
            let mut rng = StdRng::seed_from_u64(seed);
            let model = MemoryStore::default();
            let mut commit = |store: &dyn RootedStore, slot: Slot| {
                let version = |_| {
                    let account = AccountSharedData::new(rng.random_range(0..3), 0, &key(rng.random_range(100..102)));
                    Version { key: key(rng.random_range(0..20)), account, slot }
                };
                let accounts: Vec<Version> = (0..6).map(version).collect();
                let notes = [("note".to_owned(), rng.random_bool(0.5).then(|| vec![slot as u8]))];
                for store in [store, &model] {
                    store.commit(&Batch { slot, accounts: &accounts, notes: &notes }).unwrap();
                }
            };
            let base = MemoryStore::default();
            (1..=5).for_each(|slot| commit(&base, slot));
            let before = describe(&base);
            let overlay = OverlayStore::new(base);
            for slot in 6..=10 {
                commit(&overlay, slot);
                assert_eq!(describe(&overlay), describe(&model), "seed {seed}, slot {slot}");
            }
            assert_eq!(describe(&overlay.base), before);
        }
    }
}

//! Keeps the accounts of all unrooted forks in memory, on top of the rooted store.
//!
//! ```text
//!            unrooted: key -> versions by slot          rooted: key -> account
//!   9 --.        K: [7, 9]   J: [8]                        K: 3    L: 2
//!   7 - 8        a block on 7-8 reads K at 7, J at 8, L at 2
//! ```
//! A read takes one lookup in memory and, if no ancestor wrote the account, one in the rooted store. Its cost does
//! not grow with the length of the fork.

use {
    crate::{
        Ancestors, Batch, BlockWrites, ElementCache, MemoryStore, Note, Pin, RootedStore, Selection, StoreError,
        WriteWatch, block_writes::RootedWrites, pins::Pins, rooted::Version as RootedVersion,
    },
    ahash::RandomState,
    dashmap::DashMap,
    rayon::prelude::*,
    solana_account::{AccountSharedData, ReadableAccount},
    std::{
        collections::{HashMap, HashSet},
        ops::ControlFlow,
        sync::{
            Arc, Mutex, MutexGuard, OnceLock,
            atomic::{AtomicU64, Ordering::Relaxed},
        },
    },
    tandem_types::{Pubkey, Slot},
};

#[doc(alias = "AccountsDb")]
pub struct Accounts {
    /// The versions of each account that unrooted slots wrote, in ascending slot order.
    unrooted: DashMap<Pubkey, Vec<Version>, RandomState>,
    written: Mutex<HashMap<Slot, HashSet<Pubkey, RandomState>>>,
    unrooted_bytes: AtomicU64,
    pub(crate) rooted: Arc<dyn RootedStore>,
    elements: ElementCache,
    broken: OnceLock<StoreError>,
    pins: Pins,
    rooted_writes: Mutex<RootedWrites>,
}

struct Version {
    slot: Slot,
    account: AccountSharedData,
}

impl Accounts {
    /// Creates an empty accounts-db in memory.
    pub fn new() -> Self {
        Self::over(Arc::new(MemoryStore::default()))
    }

    /// Creates an accounts-db on top of `rooted`, without unrooted slots.
    pub fn over(rooted: Arc<dyn RootedStore>) -> Self {
        let (unrooted, written, unrooted_bytes, elements, broken, pins, rooted_writes) = Default::default();
        Self { unrooted, written, unrooted_bytes, rooted, elements, broken, pins, rooted_writes }
    }

    /// Returns the memory of the account data that unrooted slots have written.
    pub fn unrooted_bytes(&self) -> u64 {
        self.unrooted_bytes.load(Relaxed)
    }

    /// Returns the lattice hashes of recently written accounts, which all forks share.
    pub fn elements(&self) -> &ElementCache {
        &self.elements
    }

    /// Writes accounts in an unrooted slot. Returns for each the value that the same slot had written before, if any.
    pub fn store(&self, slot: Slot, accounts: &[(Pubkey, AccountSharedData)]) -> Vec<Option<AccountSharedData>> {
        // The key is listed before its version exists, so that `root` and `purge` can never miss a version.
        {
            let mut written = self.written.lock().expect("invariant: no panic while the list of keys is held");
            written.entry(slot).or_default().extend(accounts.iter().map(|(pubkey, _)| *pubkey));
        }
        let mut added = 0;
        let store = |(pubkey, account): &(Pubkey, AccountSharedData)| {
            let account = shrunk_to_fit(account);
            added += account.capacity() as u64;
            let mut versions = self.unrooted.entry(*pubkey).or_insert_with(|| Vec::with_capacity(1));
            match versions.binary_search_by_key(&slot, |version| version.slot) {
                Ok(index) => Some(std::mem::replace(&mut versions[index].account, account)),
                Err(index) => {
                    versions.insert(index, Version { slot, account });
                    None
                }
            }
        };
        let replaced: Vec<Option<AccountSharedData>> = accounts.iter().map(store).collect();
        let freed: u64 = replaced.iter().flatten().map(|account| account.capacity() as u64).sum();
        self.unrooted_bytes.fetch_add(added.wrapping_sub(freed), Relaxed);
        replaced
    }

    /// Returns the account that a bank with `ancestors` sees and the slot that wrote it, unless it has no lamports.
    pub fn load(&self, pubkey: &Pubkey, ancestors: &Ancestors) -> Option<(AccountSharedData, Slot)> {
        // Rooting moves a version by writing the rooted store first, so looking there second cannot miss it.
        let current = match self.unrooted_version(pubkey, ancestors) {
            Some((account, slot)) => (account.lamports() > 0).then_some((account, slot)),
            None => self.rooted.load(pubkey),
        };
        match ancestors.pin() {
            Some(pin) => pin.correct(pubkey, current),
            None => current,
        }
    }

    /// Keeps a frozen block's accounts readable after later roots. It must be pinned before the root passes it.
    pub fn pin(&self, ancestors: &Ancestors) -> Pin {
        self.pins.pin(ancestors)
    }

    /// Returns a guard that keeps each block's account writes readable after it is rooted, from now on.
    pub fn watch_writes(&self) -> WriteWatch {
        self.rooted_writes().watch()
    }

    /// Returns a frozen block's account writes, or `None` if it was purged, or rooted with no `WriteWatch` active.
    pub fn block_writes(&self, slot: Slot) -> Option<BlockWrites> {
        self.unrooted_writes(slot).or_else(|| self.rooted_writes().get(slot))
    }

    fn unrooted_writes(&self, slot: Slot) -> Option<BlockWrites> {
        let mut keys = Some(self.keys_written_in(slot)).filter(|keys| !keys.is_empty())?;
        keys.sort_unstable();
        keys.into_iter().map(|key| Some((key, self.written_in(&key, slot)?))).collect()
    }

    fn rooted_writes(&self) -> MutexGuard<'_, RootedWrites> {
        self.rooted_writes.lock().expect("invariant: no panic while the rooted writes are held")
    }

    /// Returns the value that the unrooted `slot` itself wrote to the account. Zero lamports mean a deletion.
    pub fn written_in(&self, pubkey: &Pubkey, slot: Slot) -> Option<AccountSharedData> {
        let versions = self.unrooted.get(pubkey)?;
        let index = versions.binary_search_by_key(&slot, |version| version.slot).ok()?;
        Some(versions[index].account.clone())
    }

    /// Returns the addresses that an unrooted slot wrote.
    pub fn keys_written_in(&self, slot: Slot) -> Vec<Pubkey> {
        let written = self.written.lock().expect("invariant: no panic while the list of keys is held");
        written.get(&slot).map(|keys| keys.iter().copied().collect()).unwrap_or_default()
    }

    /// Atomically commits the account writes of `slots` and the metadata in `notes` to the rooted store. The slots must
    /// ascend and end with the new root. After an error nothing has changed.
    pub fn root(&self, slots: &[Slot], notes: &[Note]) -> Result<(), StoreError> {
        let Some(root) = slots.last() else { return Ok(()) };
        let mut newest = HashMap::with_hasher(RandomState::new());
        for slot in slots {
            newest.extend(self.keys_written_in(*slot).into_iter().map(|key| (key, *slot)));
        }
        let version = |(key, slot)| self.written_in(&key, slot).map(|account| RootedVersion { key, account, slot });
        let newest = Vec::from_iter(newest).into_par_iter().with_min_len(KEYS_A_THREAD_MIN);
        let accounts: Vec<RootedVersion> = newest.filter_map(version).collect();
        for pin in self.pins.all() {
            slots.iter().filter(|slot| !pin.ancestors().contains(**slot)).for_each(|slot| self.keep_for(&pin, *slot));
        }
        self.rooted.commit(&Batch { slot: *root, accounts: &accounts, notes })?;
        for slot in slots {
            self.rooted_writes().add(*slot, || self.unrooted_writes(*slot));
            self.remove_slot(*slot);
        }
        Ok(())
    }

    /// Roots the writes of slot 0. A failure is reported later, by `check`.
    pub fn root_genesis(&self) {
        if let Err(error) = self.root(&[0], &[]) {
            let _the_first_counts = self.broken.set(error);
        }
    }

    /// Discards the writes of an unrooted slot.
    pub fn purge(&self, slot: Slot) {
        for pin in self.pins.all().iter().filter(|pin| pin.ancestors().contains(slot)) {
            self.keep_for(pin, slot);
            pin.invalidate_from(slot);
        }
        self.remove_slot(slot);
    }

    /// Before `slot` is rooted or purged, saves the pinned block's values of the accounts that `slot` wrote.
    fn keep_for(&self, pin: &Pin, slot: Slot) {
        pin.keep(&self.keys_written_in(slot), |key| self.load(key, pin.ancestors()));
    }

    fn remove_slot(&self, slot: Slot) {
        self.take_keys(slot).par_iter().with_min_len(KEYS_A_THREAD_MIN).for_each(|key| self.remove_version(key, slot));
    }

    /// Visits each account that matches `selection` once, as a bank with `ancestors` sees it.
    ///
    /// Unless an index covers the selection, the scan reads all rooted accounts. It checks `is_cancelled` after every
    /// account that it reads, whether or not that account matches.
    pub fn scan(
        &self,
        selection: &Selection,
        ancestors: &Ancestors,
        is_cancelled: impl Fn() -> bool,
        mut visit: impl FnMut(&Pubkey, &AccountSharedData),
    ) {
        let mut offer = |key: &Pubkey, account: Option<&AccountSharedData>| {
            if let Some(account) = account.filter(|account| selection.matches(*account)) {
                visit(key, account);
            }
            if is_cancelled() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        };
        let load = |key: &Pubkey| self.load(key, ancestors).map(|(account, _)| account);
        let changed = || ancestors.pin().map(|pin| pin.changed_keys()).unwrap_or_default();
        // What is unrooted now may be rooted before the scan comes to it, and must not be seen twice.
        let unrooted = |is_wanted: &dyn Fn(&Version) -> bool| -> HashSet<Pubkey> {
            self.unrooted.iter().filter(|entry| entry.value().iter().any(is_wanted)).map(|entry| *entry.key()).collect()
        };
        let matching = unrooted(&|version| selection.matches(&version.account));
        let indexed = self.rooted.candidates(selection, usize::MAX);
        if let Some(indexed) = indexed.or_else(|| self.rooted.keys_of(selection.program.as_ref()?)) {
            // A hash stands for each address that was seen, because a mint may have millions of accounts.
            let (hasher, mut seen) = (RandomState::new(), Vec::new());
            let mut first = matching.iter().copied().chain(indexed.filter(|key| !matching.contains(key)));
            let flow = first.try_for_each(|key| {
                seen.push(hasher.hash_one(key));
                offer(&key, load(&key).as_ref())
            });
            // The index follows the root, so the accounts that have changed meanwhile are asked for last.
            let mut late: HashMap<u64, Pubkey> = changed().into_iter().map(|key| (hasher.hash_one(key), key)).collect();
            seen.iter().for_each(|hash| _ = late.remove(hash));
            let _is_done = flow.is_continue() && late.values().all(|key| offer(key, load(key).as_ref()).is_continue());
            return;
        }
        let mut keys = unrooted(&|_| true);
        let rooted = self.rooted.frozen();
        keys.extend(changed());
        if keys.iter().try_for_each(|key| offer(key, load(key).as_ref())).is_continue()
            && let Err(error) =
                rooted.for_each_after(None, &mut |key, account, _| offer(key, (!keys.contains(key)).then_some(account)))
        {
            let _the_first_counts = self.broken.set(error);
        }
    }

    /// Returns the accounts of `owner`, or of all owners, that a bank with `ancestors` sees and `wanted` accepts.
    pub fn collect(
        &self,
        owner: Option<&Pubkey>,
        ancestors: &Ancestors,
        wanted: impl Fn(&Pubkey, &AccountSharedData) -> bool,
    ) -> Vec<(Pubkey, AccountSharedData)> {
        let mut found = Vec::new();
        self.scan(
            &Selection { program: owner.copied(), ..Selection::default() },
            ancestors,
            || false,
            |key, account| found.extend(wanted(key, account).then(|| (*key, account.clone()))),
        );
        found
    }

    /// Returns an error if accounts could not be read or rooted. Later results cannot be trusted then.
    pub fn check(&self) -> Result<(), &StoreError> {
        self.broken.get().map_or_else(|| self.rooted.check(), Err)
    }

    #[cfg(test)]
    fn unrooted_slots(&self) -> Vec<Slot> {
        self.written.lock().expect("invariant: no panic while the list of keys is held").keys().copied().collect()
    }

    /// Returns the store of rooted accounts.
    pub fn rooted(&self) -> &dyn RootedStore {
        self.rooted.as_ref()
    }

    fn unrooted_version(&self, pubkey: &Pubkey, ancestors: &Ancestors) -> Option<(AccountSharedData, Slot)> {
        let versions = self.unrooted.get(pubkey)?;
        let version = versions.iter().rev().find(|version| ancestors.contains(version.slot))?;
        Some((version.account.clone(), version.slot))
    }

    fn take_keys(&self, slot: Slot) -> Vec<Pubkey> {
        let mut written = self.written.lock().expect("invariant: no panic while the list of keys is held");
        written.remove(&slot).map(Vec::from_iter).unwrap_or_default()
    }

    fn remove_version(&self, pubkey: &Pubkey, slot: Slot) {
        self.unrooted.remove_if_mut(pubkey, |_, versions| {
            for removed in versions.extract_if(.., |version| version.slot == slot) {
                self.unrooted_bytes.fetch_sub(removed.account.capacity() as u64, Relaxed);
            }
            versions.is_empty()
        });
    }
}

/// Returns the account without spare buffer capacity. The SVM's buffers have room to grow and never shrink, but the
/// accounts caches count only the data length towards their memory limits.
pub fn shrunk_to_fit(account: &AccountSharedData) -> AccountSharedData {
    let data = account.data();
    if account.capacity() <= data.len() + data.len() / 8 {
        return account.clone();
    }
    let (lamports, owner, is_executable) = (account.lamports(), *account.owner(), account.executable());
    let data = Arc::new(data.to_vec());
    AccountSharedData::create_from_existing_shared_data(lamports, data, owner, is_executable, account.rent_epoch())
}

/// The fewest accounts per thread in parallel work. Fewer take less time than waking the thread.
const KEYS_A_THREAD_MIN: usize = 256;

impl Default for Accounts {
    fn default() -> Self {
        Self::new()
    }
}

#[cfg(test)]
mod tests;

//! Accounts of every living fork over the rooted store.
//!
//! ```text
//!            unrooted: key -> versions by slot          rooted: key -> account
//!   9 --.        K: [7, 9]   J: [8]                        K: 3    L: 2
//!   7 - 8        a block on 7-8 reads K at 7, J at 8, L at 2
//! ```
//! A read is one look into the index and, if no ancestor wrote the account, one into the rooted store: its cost does
//! not grow with the length of the fork.

use {
    crate::{
        Ancestors, Batch, ElementCache, MemoryStore, Note, RootedStore, StoreError, rooted::Version as RootedVersion,
    },
    ahash::RandomState,
    dashmap::DashMap,
    rayon::prelude::*,
    solana_account::{AccountSharedData, ReadableAccount},
    std::{
        collections::{HashMap, HashSet},
        ops::ControlFlow,
        sync::{
            Arc, Mutex, OnceLock,
            atomic::{AtomicU64, Ordering::Relaxed},
        },
    },
    tandem_types::{Pubkey, Slot},
};

pub struct Accounts {
    /// Versions by unrooted slots, ascending by slot.
    unrooted: DashMap<Pubkey, Vec<Version>, RandomState>,
    written: Mutex<HashMap<Slot, HashSet<Pubkey, RandomState>>>,
    /// Counts the data of the unrooted versions.
    unrooted_bytes: AtomicU64,
    pub(crate) rooted: Arc<dyn RootedStore>,
    elements: ElementCache,
    broken: OnceLock<StoreError>,
}

struct Version {
    slot: Slot,
    account: AccountSharedData,
}

impl Accounts {
    pub fn new() -> Self {
        Self::over(Arc::new(MemoryStore::default()))
    }

    pub fn over(rooted: Arc<dyn RootedStore>) -> Self {
        let (unrooted, written, unrooted_bytes, elements, broken) = Default::default();
        Self { unrooted, written, unrooted_bytes, rooted, elements, broken }
    }

    /// Returns the memory of the account data that unrooted slots have written.
    pub fn unrooted_bytes(&self) -> u64 {
        self.unrooted_bytes.load(Relaxed)
    }

    /// Returns the lattice hashes of recently written accounts, which all forks share.
    pub fn elements(&self) -> &ElementCache {
        &self.elements
    }

    /// Writes accounts in an unrooted slot; a later write of the same slot replaces an earlier one. Returns what each has replaced so.
    pub fn store(&self, slot: Slot, accounts: &[(Pubkey, AccountSharedData)]) -> Vec<Option<AccountSharedData>> {
        // The key is listed before its version exists, so that `root` and `purge` can never miss a version.
        {
            let mut written = self.written.lock().expect("invariant: no panic while the list of keys is held");
            written.entry(slot).or_default().extend(accounts.iter().map(|(pubkey, _)| *pubkey));
        }
        let mut added = 0;
        let store = |(pubkey, account): &(Pubkey, AccountSharedData)| {
            let account = without_spare_room(account);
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

    /// The account as a block on `ancestors` sees it, with the slot that wrote it. An account without lamports does not exist.
    pub fn load(&self, pubkey: &Pubkey, ancestors: &Ancestors) -> Option<(AccountSharedData, Slot)> {
        // Rooting moves a version by writing the rooted store first, so looking there second cannot miss it.
        match self.unrooted_version(pubkey, ancestors) {
            Some((account, slot)) => (account.lamports() > 0).then_some((account, slot)),
            None => self.rooted.load(pubkey),
        }
    }

    /// What `slot` itself wrote to the account, while the slot is unrooted; an account without lamports is a deletion.
    pub fn written_in(&self, pubkey: &Pubkey, slot: Slot) -> Option<AccountSharedData> {
        let versions = self.unrooted.get(pubkey)?;
        let index = versions.binary_search_by_key(&slot, |version| version.slot).ok()?;
        Some(versions[index].account.clone())
    }

    /// The accounts an unrooted slot wrote.
    pub fn keys_written_in(&self, slot: Slot) -> Vec<Pubkey> {
        let written = self.written.lock().expect("invariant: no panic while the list of keys is held");
        written.get(&slot).map(|keys| keys.iter().copied().collect()).unwrap_or_default()
    }

    /// Moves what these slots wrote into the rooted store, all of it at once: the rooted line, ascending, up to the new root. On an error nothing
    /// has moved. `notes` go along: see `Batch`.
    pub fn root(&self, slots: &[Slot], notes: &[Note]) -> Result<(), StoreError> {
        let Some(root) = slots.last() else { return Ok(()) };
        let mut newest = HashMap::with_hasher(RandomState::new());
        for slot in slots {
            newest.extend(self.keys_written_in(*slot).into_iter().map(|key| (key, *slot)));
        }
        let version = |(key, slot)| self.written_in(&key, slot).map(|account| RootedVersion { key, account, slot });
        let newest = Vec::from_iter(newest).into_par_iter().with_min_len(KEYS_A_THREAD_MIN);
        let accounts: Vec<RootedVersion> = newest.filter_map(version).collect();
        self.rooted.commit(&Batch { slot: *root, accounts: &accounts, notes })?;
        slots.iter().for_each(|slot| self.purge(*slot));
        Ok(())
    }

    /// As `root`, for slot 0, which is the root from the beginning. That it fails shows in `check`.
    pub fn root_genesis(&self) {
        if let Err(error) = self.root(&[0], &[]) {
            let _the_first_counts = self.broken.set(error);
        }
    }

    /// Forgets what a dropped slot wrote.
    pub fn purge(&self, slot: Slot) {
        self.take_keys(slot).par_iter().with_min_len(KEYS_A_THREAD_MIN).for_each(|key| self.remove_version(key, slot));
    }

    /// Visits once each account that a block on `ancestors` sees, or only those of `owner`, until it is cancelled.
    ///
    /// The scan reads all rooted accounts unless the owner is indexed. It calls `is_cancelled` after every account that
    /// it reads, whichever program owns that account.
    pub fn scan(
        &self,
        owner: Option<&Pubkey>,
        ancestors: &Ancestors,
        is_cancelled: impl Fn() -> bool,
        mut visit: impl FnMut(&Pubkey, &AccountSharedData),
    ) {
        let is_owned = |account: &AccountSharedData| owner.is_none_or(|owner| account.owner() == owner);
        let mut offer = |key: &Pubkey, account: Option<&AccountSharedData>| {
            if let Some(account) = account.filter(|account| is_owned(account)) {
                visit(key, account);
            }
            if is_cancelled() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        };
        let load = |key: &Pubkey| self.load(key, ancestors).map(|(account, _)| account);
        let indexed = owner.and_then(|owner| self.rooted.keys_of(owner));
        // What is unrooted now may be rooted before the scan comes to it, and must not be seen twice.
        let may_match = |versions: &[Version]| indexed.is_none() || versions.iter().any(|one| is_owned(&one.account));
        let unrooted: HashSet<Pubkey> =
            self.unrooted.iter().filter(|entry| may_match(entry.value())).map(|entry| *entry.key()).collect();
        if unrooted.iter().try_for_each(|key| offer(key, load(key).as_ref())).is_break() {
            return;
        }
        match indexed {
            Some(keys) => {
                let mut rooted = keys.filter(|key| !unrooted.contains(key));
                let _is_cancelled = rooted.try_for_each(|key| offer(&key, load(&key).as_ref()));
            }
            None => {
                self.rooted.for_each(&mut |key, account, _| offer(key, (!unrooted.contains(key)).then_some(account)))
            }
        }
    }

    /// Returns the accounts of `owner`, or of all owners, that a block on `ancestors` sees and for which `wanted` holds.
    pub fn collect(
        &self,
        owner: Option<&Pubkey>,
        ancestors: &Ancestors,
        wanted: impl Fn(&Pubkey, &AccountSharedData) -> bool,
    ) -> Vec<(Pubkey, AccountSharedData)> {
        let mut found = Vec::new();
        self.scan(
            owner,
            ancestors,
            || false,
            |key, account| found.extend(wanted(key, account).then(|| (*key, account.clone()))),
        );
        found
    }

    /// An error if accounts could not be read or rooted: then nothing computed since may be believed.
    pub fn check(&self) -> Result<(), &StoreError> {
        self.broken.get().map_or_else(|| self.rooted.check(), Err)
    }

    #[cfg(test)]
    fn unrooted_slots(&self) -> Vec<Slot> {
        self.written.lock().expect("invariant: no panic while the list of keys is held").keys().copied().collect()
    }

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

/// Returns the account in a buffer that fits it. The engine's buffers have room to grow, and keep their size when a
/// program shrinks the account, but every cache after this point counts the length of the data.
fn without_spare_room(account: &AccountSharedData) -> AccountSharedData {
    let data = account.data();
    if account.capacity() <= data.len() + data.len() / 8 {
        return account.clone();
    }
    let (lamports, owner, is_executable) = (account.lamports(), *account.owner(), account.executable());
    let data = Arc::new(data.to_vec());
    AccountSharedData::create_from_existing_shared_data(lamports, data, owner, is_executable, account.rent_epoch())
}

/// Fewer are looked up before another thread is awake.
const KEYS_A_THREAD_MIN: usize = 256;

impl Default for Accounts {
    fn default() -> Self {
        Self::new()
    }
}

#[cfg(test)]
mod tests {
    use {
        super::*,
        rand::{Rng, SeedableRng, rngs::StdRng},
        std::collections::BTreeMap,
    };

    fn key(n: u8) -> Pubkey {
        Pubkey::new_from_array([n; 32])
    }

    fn with(lamports: u64) -> AccountSharedData {
        AccountSharedData::new(lamports, 0, &key(200))
    }

    fn line(slots: &[Slot]) -> Ancestors {
        slots.iter().skip(1).fold(Ancestors::only(slots[0]), |line, slot| line.child(*slot, 0))
    }

    fn lamports(accounts: &Accounts, n: u8, slots: &[Slot]) -> Option<(u64, Slot)> {
        accounts.load(&key(n), &line(slots)).map(|(account, slot)| (account.lamports(), slot))
    }

    // 1 - 2 - 4
    //  `- 3
    #[test]
    fn forks_do_not_see_each_other() {
        let accounts = Accounts::new();
        accounts.store(1, &[(key(1), with(10))]);
        accounts.store(2, &[(key(1), with(20))]);
        accounts.store(3, &[(key(1), with(30)), (key(2), with(1))]);
        assert_eq!(lamports(&accounts, 1, &[1, 2, 4]), Some((20, 2)));
        assert_eq!(lamports(&accounts, 1, &[1, 3]), Some((30, 3)));
        assert_eq!(lamports(&accounts, 1, &[1]), Some((10, 1)));
        assert_eq!(lamports(&accounts, 2, &[1, 2, 4]), None);
    }

    #[test]
    fn a_deletion_hides_the_rooted_account_and_then_removes_it() {
        let accounts = Accounts::new();
        accounts.store(1, &[(key(1), with(10))]);
        accounts.root(&[1], &[]).unwrap();
        accounts.store(2, &[(key(1), with(0))]);
        assert_eq!(lamports(&accounts, 1, &[2]), None);
        assert_eq!(lamports(&accounts, 1, &[3]), Some((10, 1)), "a fork without the deletion still sees it");
        accounts.root(&[2], &[]).unwrap();
        assert_eq!(lamports(&accounts, 1, &[3]), None);
        assert_eq!(accounts.rooted().len(), 0);
    }

    #[test]
    fn an_account_that_was_cut_short_does_not_keep_its_buffer() {
        let (accounts, mut account) = (Accounts::new(), AccountSharedData::new(1, 10 << 20, &key(200)));
        account.resize(8, 0);
        accounts.store(1, &[(key(1), account.clone())]);
        assert_eq!(accounts.unrooted_bytes(), 8);
        accounts.root(&[1], &[]).unwrap();
        assert_eq!(accounts.unrooted_bytes(), 0);
        let (kept, _) = accounts.load(&key(1), &line(&[2])).unwrap();
        assert_eq!((kept.capacity(), account.capacity(), kept), (8, 10 << 20, account));
    }

    #[test]
    fn a_purged_slot_leaves_nothing() {
        let accounts = Accounts::new();
        accounts.store(1, &[(key(1), with(10))]);
        accounts.store(2, &[(key(1), with(20))]);
        accounts.purge(2);
        assert_eq!(lamports(&accounts, 1, &[1, 2]), Some((10, 1)));
        assert_eq!(accounts.unrooted_slots(), [1]);
    }

    #[test]
    fn owners_are_followed_through_rooting() {
        let accounts = Accounts::new();
        let owner = key(200);
        accounts.store(1, &[(key(1), with(10)), (key(2), with(20))]);
        accounts.root(&[1], &[]).unwrap();
        let other = AccountSharedData::new(10, 0, &key(201));
        accounts.store(2, &[(key(1), other), (key(3), with(5))]);
        let sorted = |view: &[Slot]| {
            let mut keys: Vec<_> =
                accounts.collect(Some(&owner), &line(view), |_, _| true).into_iter().map(|(key, _)| key).collect();
            keys.sort_unstable();
            keys
        };
        assert_eq!(sorted(&[2]), [key(2), key(3)]);
        assert_eq!(sorted(&[9]), [key(1), key(2)]);
        accounts.root(&[2], &[]).unwrap();
        assert_eq!(sorted(&[9]), [key(2), key(3)]);
    }

    /// Random trees of writes and roots against a model that walks parents.
    #[test]
    fn agrees_with_a_walk_over_parents() {
        for seed in 0..50 {
            let mut rng = StdRng::seed_from_u64(seed);
            let accounts = Accounts::new();
            let mut parents: BTreeMap<Slot, Slot> = BTreeMap::new();
            let mut writes: BTreeMap<(Slot, u8), u64> = BTreeMap::new();
            for slot in 1..30u64 {
                let parent = rng.random_range(slot.saturating_sub(3)..slot);
                parents.insert(slot, parent);
                for _ in 0..rng.random_range(0..4) {
                    let (n, amount) = (rng.random_range(0..5u8), rng.random_range(0..3u64));
                    writes.insert((slot, n), amount);
                    accounts.store(slot, &[(key(n), with(amount))]);
                }
            }
            let path = |tip: Slot| {
                let mut path = vec![tip];
                while let Some(parent) = parents.get(path.last().unwrap()).filter(|parent| **parent > 0) {
                    path.push(*parent);
                }
                path.reverse();
                path
            };
            let model = |path: &[Slot], n: u8| {
                path.iter().rev().find_map(|slot| writes.get(&(*slot, n))).copied().filter(|amount| *amount > 0)
            };
            for tip in 1..30 {
                for n in 0..5 {
                    assert_eq!(
                        lamports(&accounts, n, &path(tip)).map(|(amount, _)| amount),
                        model(&path(tip), n),
                        "seed {seed} tip {tip} key {n}"
                    );
                }
            }
            let rooted_path = path(29);
            let (rooted, rest) = rooted_path.split_at(rooted_path.len() / 2);
            accounts.root(rooted, &[]).unwrap();
            (1..30).filter(|slot| !rooted_path.contains(slot)).for_each(|slot| accounts.purge(slot));
            for n in 0..5 {
                assert_eq!(
                    lamports(&accounts, n, rest).map(|(amount, _)| amount),
                    model(&rooted_path, n),
                    "seed {seed} rooted key {n}"
                );
            }
        }
    }
}

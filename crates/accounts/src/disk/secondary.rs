//! Keeps the secondary account indexes in immutable sorted files ("runs"), with the latest changes in memory.
//!
//! An entry records that an account was added to (+1) or removed from (-1) a program, a wallet or a mint. The account
//! is listed if its entries sum to more than zero, so files can be merged in any order, and two addresses with the same
//! hash cannot hide each other. A query loads and checks each listed account, so hash collisions are harmless.
//!
//! The indexes only speed up queries. While one is missing or damaged, queries scan all accounts, and a background
//! thread rebuilds it.

mod maintenance;
mod run;
mod section;

pub(super) use {
    run::{Run, RunBuilder},
    section::IndexSection,
};

use {
    super::{
        DiskStore, NO_PANIC, StoreError,
        index::{KeyHash, Seed},
    },
    crate::{AccountIndex, IndexKey, Keys, Selection},
    run::Entry,
    siphasher::sip::SipHasher13,
    solana_account::ReadableAccount,
    std::{
        collections::{BTreeMap, btree_map},
        hash::Hasher,
        sync::{Arc, Mutex, RwLock, RwLockReadGuard, RwLockWriteGuard},
    },
    tandem_types::Pubkey,
};

pub(super) struct SecondaryIndex {
    pub(super) wanted: AccountIndex,
    seed: Seed,
    state: RwLock<State>,
    /// The lock that lets only one build or merge of the secondary indexes run at a time.
    upkeep: Mutex<()>,
}

#[derive(Default)]
struct State {
    runs: Vec<Arc<Run>>,
    changes: BTreeMap<(u64, u64), i32>,
    /// Whether the secondary indexes cover all accounts. If not, they must be rebuilt.
    is_complete: bool,
    /// The secondary index files that the checkpoint on disk refers to.
    saved: Vec<Arc<Run>>,
    /// Whether a rebuild or large merge of the secondary indexes has finished since the last checkpoint.
    needs_checkpoint: bool,
}

/// The hashes of the program, wallet and mint under which the secondary indexes list an account.
pub(super) type Tags = [Option<u64>; 3];

impl SecondaryIndex {
    /// Creates empty secondary indexes. Unless the accounts store is empty too, they must be built before use.
    pub(super) fn new(wanted: AccountIndex, seed: Seed, is_store_empty: bool) -> Self {
        let state = State { is_complete: is_store_empty || wanted.by.is_empty(), ..State::default() };
        Self { wanted, seed, state: RwLock::new(state), upkeep: Mutex::default() }
    }

    pub(super) fn tags(&self, account: &impl ReadableAccount) -> Tags {
        let mut tags = Tags::default();
        self.wanted.keys_of(account).for_each(|key| tags[key.0 as usize] = Some(self.tag(&key)));
        tags
    }

    /// Updates the secondary indexes for an account that was created or closed, or changed program, wallet or mint.
    pub(super) fn moved(&self, address: KeyHash, from: Tags, to: Tags) {
        if from != to {
            let mut state = self.write();
            entries(address, from, -1).chain(entries(address, to, 1)).for_each(|entry| state.add(entry));
        }
    }

    pub(super) fn add_runs(&self, runs: Vec<Arc<Run>>) {
        self.write().runs.extend(runs);
    }

    pub(super) fn is_complete(&self) -> bool {
        self.read().is_complete
    }

    pub(super) fn needs_checkpoint(&self) -> bool {
        self.read().needs_checkpoint
    }

    /// Returns the address hashes that may match `selection`, or `None` if it is not indexed or exceeds `count_max`.
    fn find(&self, selection: &Selection, count_max: usize) -> Option<impl Iterator<Item = KeyHash> + use<>> {
        let tags = selection.keys().filter(|key| self.wanted.covers(key)).map(|key| self.tag(&key));
        let mut fewest: Option<(usize, run::MergeIter)> = None;
        for tag in tags {
            let count_max = fewest.as_ref().map_or(count_max, |(count, _)| *count);
            let (runs, changes) = {
                let state = Some(self.read()).filter(|state| state.is_complete)?;
                let changes = state.changes.range((tag, 0)..=(tag, u64::MAX)).take(count_max.saturating_add(1));
                (state.runs.clone(), Vec::from_iter(changes.map(Entry::of)))
            };
            match run::find(&runs, changes, tag, count_max) {
                Ok(found) => fewest = found.or(fewest),
                Err(error) => {
                    self.set_damaged(&runs, &error);
                    return None;
                }
            }
            if fewest.as_ref().is_some_and(|(count, _)| *count <= FEW_ENTRIES) {
                break;
            }
        }
        Some(fewest?.1.filter(|entry| entry.count > 0).map(|entry| KeyHash::from_bits(entry.address)))
    }

    /// Marks the secondary indexes for a rebuild, unless the damaged files in `runs` were already replaced.
    fn set_damaged(&self, runs: &[Arc<Run>], error: &StoreError) {
        let mut state = self.write();
        if state.runs.iter().any(|run| runs.iter().any(|other| Arc::ptr_eq(run, other)))
            && std::mem::take(&mut state.is_complete)
        {
            tracing::error!("{error}, and the index is built again");
        }
    }

    fn tag(&self, (by, key): &IndexKey) -> u64 {
        let mut hasher = SipHasher13::new_with_keys(self.seed[0], self.seed[1]);
        hasher.write(key.as_ref());
        hasher.write_u8(*by as u8);
        hasher.finish()
    }

    fn read(&self) -> RwLockReadGuard<'_, State> {
        self.state.read().expect(NO_PANIC)
    }

    fn write(&self) -> RwLockWriteGuard<'_, State> {
        self.state.write().expect(NO_PANIC)
    }
}

impl State {
    fn add(&mut self, Entry { tag, address, count }: Entry) {
        match self.changes.entry((tag, address)) {
            btree_map::Entry::Occupied(known) if *known.get() == -count => drop(known.remove()),
            other => *other.or_default() += count,
        }
    }
}

fn entries(address: KeyHash, tags: Tags, count: i32) -> impl Iterator<Item = Entry> {
    tags.into_iter().flatten().map(move |tag| Entry { tag, address: address.to_bits(), count })
}

impl DiskStore {
    pub(super) fn find_candidates(&self, selection: &Selection, count_max: usize) -> Option<Keys<'_>> {
        // The bank lists these programs' accounts, and must not depend on an index that can be rebuilt.
        if selection.program.is_some_and(|program| self.owners.known().contains(&program)) {
            return None;
        }
        let worthwhile = if count_max <= FEW_ENTRIES { count_max } else { self.index.len() / ACCOUNTS_PER_CANDIDATE };
        let hashes = self.secondary.find(selection, count_max.min(worthwhile.max(FEW_ENTRIES)))?;
        let addresses = |hash| self.addresses_of(hash).map_err(|error| self.set_broken(error)).unwrap_or_default();
        Some(Box::new(hashes.flat_map(addresses)))
    }

    /// Returns the addresses of the accounts with this hash, of which there is nearly always one.
    fn addresses_of(&self, hash: KeyHash) -> Result<Vec<Pubkey>, StoreError> {
        'lookup: loop {
            let mut addresses = Vec::new();
            for location in self.index.candidates(hash)?.iter() {
                match self.segment(location) {
                    Some(segment) => {
                        let header = segment.header(location)?;
                        if self.index.hashed(&header.key) != hash {
                            return Err(segment.damaged(location.at_bytes(), super::Damage::Checksum));
                        }
                        addresses.extend(header.is_account().then_some(header.key));
                    }
                    None if self.index.holds(hash, location)? => {
                        return Err(self.folders.missing_segment(location.segment));
                    }
                    // Compaction has moved the record since the lookup.
                    None => continue 'lookup,
                }
            }
            return Ok(addresses);
        }
    }
}

/// The number of matches up to which a secondary index is always used, because so few accounts load quickly.
const FEW_ENTRIES: usize = 1_000;
/// The ratio of all accounts to a query's index matches below which a full scan is faster than the index.
const ACCOUNTS_PER_CANDIDATE: usize = 20;

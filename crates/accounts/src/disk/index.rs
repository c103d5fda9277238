//! The accounts index, which says where in the log the newest record of each key lies.
//!
//! It has 1,024 shards. Each is a mapped file that never changes, and two tables in memory with the entries that were
//! added or removed since. A merge writes a new file for one shard. The index keeps 42 bits of a key's hash and not the
//! key, so a lookup returns candidates, nearly always one, and the caller compares the key in the record.

mod shard_file;

pub(super) use shard_file::{ShardFile, ShardId};

use {
    super::{NO_PANIC, StoreError, record::Location},
    ahash::RandomState,
    hashbrown::HashTable,
    siphasher::sip::SipHasher13,
    std::{
        collections::HashSet,
        hash::Hasher,
        sync::{Arc, RwLock, RwLockReadGuard, RwLockWriteGuard},
    },
    tandem_types::Pubkey,
};

#[doc(alias = "AccountsIndex")]
pub(super) struct Index {
    shards: Box<[RwLock<Shard>]>,
    /// The seed for hashing account addresses. It is secret, so that nobody can create accounts whose hashes collide.
    seed: Seed,
}

pub(super) type Seed = [u64; 2];

#[derive(Default)]
struct Shard {
    file: Option<Arc<ShardFile>>,
    added: HashTable<Entry>,
    /// The entries of the shard's index file that are obsolete, because their accounts have moved or been deleted.
    removed: HashSet<Location, RandomState>,
}

/// A point-in-time copy of one shard of the accounts index.
#[derive(Default)]
pub(super) struct ShardState {
    pub(super) file: Option<Arc<ShardFile>>,
    pub(super) added: Vec<Entry>,
    pub(super) removed: Vec<Location>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Entry {
    pub(super) tag: u32,
    pub(super) location: Location,
}

/// The 42 bits of an account address's hash that the accounts index uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct KeyHash {
    pub(super) shard: usize,
    pub(super) tag: u32,
}

impl KeyHash {
    pub(super) fn to_bits(self) -> u64 {
        (self.shard as u64) << u32::BITS | u64::from(self.tag)
    }

    pub(super) fn from_bits(bits: u64) -> Self {
        Self { shard: (bits >> u32::BITS) as usize % SHARDS, tag: bits as u32 }
    }
}

impl Index {
    pub(super) fn new(seed: Seed) -> Self {
        Self { shards: (0..SHARDS).map(|_| RwLock::default()).collect(), seed }
    }

    pub(super) fn seed(&self) -> Seed {
        self.seed
    }

    pub(super) fn hashed(&self, key: &Pubkey) -> KeyHash {
        let mut hasher = SipHasher13::new_with_keys(self.seed[0], self.seed[1]);
        hasher.write(key.as_ref());
        KeyHash::from_bits(hasher.finish())
    }

    pub(super) fn candidates(&self, key: KeyHash) -> Result<Candidates, StoreError> {
        let shard = self.read(key.shard);
        let mut found = Candidates::default();
        let added = shard.added.iter_hash(spread(key.tag)).filter(|entry| entry.tag == key.tag);
        added.for_each(|entry| found.push(entry.location));
        if let Some(file) = &shard.file {
            file.find(key.tag)?
                .filter(|location| !shard.removed.contains(location))
                .for_each(|location| found.push(location));
        }
        Ok(found)
    }

    /// Returns whether the log record at `location` is the newest version of its account.
    pub(super) fn holds(&self, key: KeyHash, location: Location) -> Result<bool, StoreError> {
        self.read(key.shard).holds(Entry { tag: key.tag, location })
    }

    /// Runs `then` if the log record at `location` is its account's newest version, and blocks updates meanwhile.
    pub(super) fn if_holds(&self, key: KeyHash, location: Location, then: impl FnOnce()) -> Result<(), StoreError> {
        let shard = self.read(key.shard);
        if shard.holds(Entry { tag: key.tag, location })? {
            then();
        }
        Ok(())
    }

    /// Changes an account's indexed location from `old` to `new`. `then` runs before other threads see the change.
    pub(super) fn replace(&self, key: KeyHash, old: Option<Location>, new: Option<Location>, then: impl FnOnce()) {
        let mut shard = self.write(key.shard);
        if let Some(location) = old {
            shard.remove(Entry { tag: key.tag, location });
        }
        if let Some(location) = new {
            shard.add(Entry { tag: key.tag, location });
        }
        then();
    }

    /// Removes and adds many entries of one shard. The shard must hold those that are removed.
    pub(super) fn replace_many(&self, shard: usize, old: &[Entry], new: &[Entry]) {
        let mut shard = self.write(shard);
        old.iter().for_each(|entry| shard.remove(*entry));
        shard.added.reserve(new.len(), |entry| spread(entry.tag));
        new.iter().for_each(|entry| shard.add(*entry));
    }

    pub(super) fn len(&self) -> usize {
        (0..SHARDS).map(|shard| self.shard_len(shard)).sum()
    }

    pub(super) fn shard_len(&self, shard: usize) -> usize {
        let shard = self.read(shard);
        shard.file.as_ref().map_or(0, |file| file.len()) + shard.added.len() - shard.removed.len()
    }

    /// Returns how many entries of a shard were added or removed since its file was written.
    pub(super) fn changes(&self, shard: usize) -> usize {
        let shard = self.read(shard);
        shard.added.len() + shard.removed.len()
    }

    pub(super) fn file(&self, shard: usize) -> Option<Arc<ShardFile>> {
        self.read(shard).file.clone()
    }

    pub(super) fn copy_shard(&self, shard: usize) -> ShardState {
        let shard = self.read(shard);
        let (added, removed) = (shard.added.iter().copied().collect(), shard.removed.iter().copied().collect());
        ShardState { file: shard.file.clone(), added, removed }
    }

    pub(super) fn set_shard(&self, shard: usize, ShardState { file, added, removed }: ShardState) {
        *self.write(shard) = Shard { file, added: HashTable::new(), removed: removed.into_iter().collect() };
        self.replace_many(shard, &[], &added);
    }

    /// Merges an index shard's in-memory changes into a new file, which `write` makes from the sorted entries. Reads
    /// and commits may run meanwhile, but no other merge of this shard. After an error the shard is unchanged.
    pub(super) fn merge(
        &self,
        number: usize,
        write: impl FnOnce(&[Entry]) -> Result<ShardFile, StoreError>,
    ) -> Result<(), StoreError> {
        let ShardState { file, mut added, removed } = self.copy_shard(number);
        added.sort_unstable();
        let removed: HashSet<Location, RandomState> = removed.into_iter().collect();
        let mut entries = file.map_or(Ok(Vec::new()), |file| file.entries())?;
        entries.retain(|entry| !removed.contains(&entry.location));
        entries.extend(&added);
        // The stable sort merges two sorted runs in one pass.
        entries.sort();
        let file = Arc::new(write(&entries)?);

        // A place is never used twice, so the changes since the copy are the difference between the tables.
        let mut shard = self.write(number);
        shard.file = Some(file);
        shard.removed.retain(|location| !removed.contains(location));
        added.iter().for_each(|entry| shard.remove(*entry));
        shard.added.shrink_to_fit(|entry| spread(entry.tag));
        shard.removed.shrink_to_fit();
        Ok(())
    }

    fn read(&self, shard: usize) -> RwLockReadGuard<'_, Shard> {
        self.shards[shard].read().expect(NO_PANIC)
    }

    fn write(&self, shard: usize) -> RwLockWriteGuard<'_, Shard> {
        self.shards[shard].write().expect(NO_PANIC)
    }
}

impl Shard {
    fn holds(&self, entry: Entry) -> Result<bool, StoreError> {
        if self.added.find(spread(entry.tag), |other| *other == entry).is_some() {
            return Ok(true);
        }
        match self.file.as_ref().filter(|_| !self.removed.contains(&entry.location)) {
            Some(file) => Ok(file.find(entry.tag)?.any(|location| location == entry.location)),
            None => Ok(false),
        }
    }

    fn add(&mut self, entry: Entry) {
        self.added.insert_unique(spread(entry.tag), entry, |entry| spread(entry.tag));
    }

    /// Removes an index entry: from the shard's in-memory additions, or else by marking its file entry as removed.
    fn remove(&mut self, entry: Entry) {
        if let Ok(found) = self.added.find_entry(spread(entry.tag), |other| *other == entry) {
            found.remove();
        } else {
            let is_new = self.removed.insert(entry.location);
            assert!(is_new && self.file.is_some(), "only an entry that the index holds is removed");
        }
    }
}

/// The accounts log locations whose hash matches an address. There is nearly always one, so the first is inline.
#[derive(Default)]
pub(super) struct Candidates {
    first: Option<Location>,
    others: Vec<Location>,
}

impl Candidates {
    pub(super) fn iter(&self) -> impl Iterator<Item = Location> + '_ {
        self.first.into_iter().chain(self.others.iter().copied())
    }

    pub(super) fn only(&self) -> Option<Location> {
        self.first.filter(|_| self.others.is_empty())
    }

    fn push(&mut self, location: Location) {
        match self.first {
            None => self.first = Some(location),
            Some(_) => self.others.push(location),
        }
    }
}

/// Spreads a 32-bit key hash over 64 bits, because hash tables use both the highest and the lowest bits.
fn spread(tag: u32) -> u64 {
    u64::from(tag).wrapping_mul(0x9E37_79B9_7F4A_7C15)
}

/// The number of accounts index shards. With 1,024, lock contention is rare and a mainnet shard's file has 10 MB.
pub(super) const SHARDS: usize = 1_024;

//! Rooted accounts on disk: a log of records, and in memory only where the newest of each account lies.
//!
//! ```text
//!   commit(slot 7) --> 00000003.log  [K owner lamports ... data][J ...][commit 7]    one write a root; nothing of it counts without the end
//!                            ^
//!   index: K -> segment 3, byte 4096, 165 bytes of data                              16 bytes an account, data never
//!
//!   sweep:  a segment that is half garbage is copied to the end of the log, then it goes
//!   image:  the index itself, written now and then: a start reads it, and the log since
//! ```
//! Kill the process at any write, or cut the power: what was committed before the last sync is there afterwards, in whole batches.
//! The file `committed` records how far the log was written, so that damage is never taken for a crash.
//!
//! Why not a database: docs/decisions/accounts-store.md.

mod error;
mod image;
mod index;
mod open;
mod progress;
mod read_cache;
mod record;
mod recovery;
mod segment;
mod sweep;
#[cfg(test)]
mod tests;
mod walk;

pub use {
    error::{Damage, StoreError},
    progress::Progress,
    read_cache::{READ_CACHE_BYTES_MIN, ReadCacheStats, bypass_read_cache_on_this_thread, default_read_cache_bytes},
};

use {
    crate::{Batch, FrozenAccounts, Keys, OwnerFilter, RootedStore, Visit, owners::Owners, rooted::Version},
    index::Index,
    read_cache::{Cached, ReadCache},
    record::{Head, Kind, Place},
    segment::Segment,
    solana_account::{AccountSharedData, ReadableAccount},
    std::{
        collections::BTreeMap,
        path::PathBuf,
        sync::{Arc, Mutex, MutexGuard, OnceLock, RwLock, Weak},
    },
    tandem_env::{CommitFile, FolderLock},
    tandem_types::{Pubkey, Slot},
    walk::Replaced,
};

pub struct DiskStore {
    folder: PathBuf,
    /// A scratch store has no lock, because no other process can find its files.
    _lock: Option<FolderLock>,
    access: Access,
    /// This is set once the folder's index checkpoint belongs to this store, and never in a read-only store.
    commit_file: OnceLock<CommitFile>,
    uncommitted_bytes: u64,
    index: Arc<Index>,
    segments: RwLock<BTreeMap<u32, Arc<Segment>>>,
    owners: Owners,
    cache: ReadCache,
    segment_bytes_min: u64,
    writer: Mutex<Writer>,
    /// The first thing that went wrong while reading: what was computed since may be wrong too.
    broken: OnceLock<StoreError>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Access {
    ReadOnly,
    ReadWrite,
    /// The store is written to files without a name, which vanish with the process.
    Scratch,
}

/// How a store behaves.
#[derive(Clone, Debug)]
pub struct StoreOptions {
    /// The size of the read cache.
    pub cache_bytes_max: u64,
    /// Whose accounts are found without a walk through all of them; `None`: the same as the last time, which costs nothing, and nobody's in a new store.
    pub owners: Option<OwnerFilter>,
    /// How large a file of the log is while there are few accounts.
    pub segment_bytes_min: u64,
}

impl Default for StoreOptions {
    fn default() -> Self {
        Self { cache_bytes_max: READ_CACHE_BYTES_MIN, owners: None, segment_bytes_min: 16 << 20 }
    }
}

/// There is one at a time, so that the log and the index change in the same order.
struct Writer {
    tail: Arc<Segment>,
    /// Where the next batch goes.
    end: u64,
    usage: BTreeMap<u32, Usage>,
    /// Swept and empty, but an image on disk may name them still.
    retired: Vec<u32>,
    /// Bytes written since the last image began.
    since_image: u64,
    /// Segments before this one are durable.
    synced_before: u32,
    walks: Vec<Weak<Replaced>>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Usage {
    /// Of records that the index names.
    live: u64,
    total: u64,
}

/// A record that was written and is not in the index yet.
struct Written<'a> {
    head: Head,
    place: Place,
    /// To be kept in memory as well.
    account: Option<&'a AccountSharedData>,
}

impl DiskStore {
    fn write(&self, batch: &Batch<'_>) -> Result<(), StoreError> {
        let mut buffer = Vec::new();
        let mut records = Vec::with_capacity(batch.accounts.len() + batch.notes.len());
        // More than that do not come of a block, but of a snapshot: they would only push each other out.
        let is_kept = batch.accounts.len() <= KEPT_ACCOUNTS_MAX;
        for Version { key, account, slot } in batch.accounts {
            let head = Head::account(*key, account, *slot);
            let data = if head.kind == Kind::Deletion { &[] } else { account.data() };
            records.push((buffer.len() as u64, head.write(data, &mut buffer), is_kept.then_some(account)));
        }
        for (key, note) in batch.notes {
            let data = note.as_deref().unwrap_or_default();
            if data.len() > record::DATA_BYTES_MAX as usize {
                return Err(StoreError::TooLarge { bytes: data.len() });
            }
            let head = Head::note(note_key(key), batch.slot, note.is_some());
            records.push((buffer.len() as u64, head.write(data, &mut buffer), None));
        }
        Head::commit(batch.slot, records.len()).write(&[], &mut buffer);

        let mut writer = self.writer();
        let (segment, begin) = self.append(&mut writer, &buffer, batch.slot)?;
        for (at, head, account) in records {
            let place = Place::new(segment, begin + at, head.data_bytes);
            self.take_up(&mut writer, Written { head, place, account })?;
        }
        Ok(())
    }

    /// Adds a batch, nothing of which is later than `slot`, to the end of the log. A failure leaves the log as it was.
    fn append(&self, writer: &mut Writer, buffer: &[u8], slot: Slot) -> Result<(u32, u64), StoreError> {
        self.ensure_writable()?;
        let bytes = buffer.len() as u64;
        if writer.end > 0 && writer.end + bytes > self.segment_bytes(&writer.usage) {
            let next = Arc::new(Segment::create(&self.folder, writer.tail.number + 1, self.access)?);
            let mut first = Vec::new();
            Head::begin(writer.end).write(&[], &mut first);
            next.write(&first, 0)?;
            self.segments.write().expect(NO_PANIC).insert(next.number, next.clone());
            (writer.tail, writer.end) = (next, first.len() as u64);
        }
        let (segment, begin) = (writer.tail.number, writer.end);
        writer.tail.reaches(slot);
        if let Err(error) = writer.tail.write(buffer, begin) {
            // What lies behind the end is cut off at the next start anyway.
            let _whatever_remains = writer.tail.cut(begin);
            return Err(error);
        }
        writer.end += bytes;
        writer.since_image += bytes;
        writer.usage.entry(segment).or_default().total = writer.end;
        if let Some(Err(error)) = self.commit_file.get().map(|file| file.set_written(writer.log_end())) {
            // The batch is in the log, and an older position in the commit file is still true.
            tracing::warn!("{error}");
        }
        Ok((segment, begin))
    }

    fn ensure_writable(&self) -> Result<(), StoreError> {
        match self.access {
            Access::ReadWrite | Access::Scratch => Ok(()),
            Access::ReadOnly => Err(StoreError::ReadOnly { folder: self.folder.clone() }),
        }
    }

    /// Makes the index name a record instead of the one before it.
    fn take_up(&self, writer: &mut Writer, written: Written<'_>) -> Result<(), StoreError> {
        let Written { head, place, account } = written;
        let old = self.newest(&head)?;
        let new = matches!(head.kind, Kind::Account | Kind::Program | Kind::Note).then_some(place);
        if let Some((old, _)) = old {
            writer.forget(old);
        }
        if let Some(new) = new {
            writer.usage.entry(new.segment).or_default().live += new.record_bytes();
        }
        self.index.replace(self.index.hashed(&head.key), old.map(|(old, _)| old), new, || {
            match account.filter(|account| account.lamports() > 0) {
                Some(account) => {
                    self.cache.insert(head.key, Cached { account: account.clone(), slot: head.slot, place });
                }
                None if !head.is_note() => {
                    self.cache.remove(&head.key);
                }
                None => {}
            }
        });
        if !head.is_note() {
            self.owners.moved(&head.key, old.map(|(_, owner)| owner), new.map(|_| head.owner));
        }
        Ok(())
    }

    /// The record that `head` replaces: its place and its owner.
    fn newest(&self, head: &Head) -> Result<Option<(Place, Pubkey)>, StoreError> {
        if !head.is_note()
            && let Some(cached) = self.cache.peek(&head.key)
        {
            return Ok(Some((cached.place, *cached.account.owner())));
        }
        for place in self.index.candidates(self.index.hashed(&head.key)).iter() {
            let segment = self.segment(place).ok_or_else(|| self.missing(place))?;
            let is_same = |found: &Head| found.key == head.key && found.is_note() == head.is_note();
            // The header alone has no checksum. If it differs from the new one, the whole record is read and verified.
            let found = match segment.head(place)? {
                found if is_same(&found) && found.owner == head.owner => Some(found),
                _ => segment.read(place, is_same)?.map(|(found, _)| found),
            };
            if let Some(found) = found {
                return Ok(Some((place, found.owner)));
            }
        }
        Ok(None)
    }

    fn find(&self, key: &Pubkey, is_note: bool) -> Result<Option<(Place, Head, Vec<u8>)>, StoreError> {
        let hashed = self.index.hashed(key);
        'look: loop {
            for place in self.index.candidates(hashed).iter() {
                // Swept away since: the record is somewhere else now.
                let Some(segment) = self.segment(place) else { continue 'look };
                let found = segment
                    .read(place, |head| head.key == *key && head.is_note() == is_note)
                    .map_err(|error| if is_note { error } else { error.of_account(*key) })?;
                if let Some((head, data)) = found {
                    return Ok(Some((place, head, data)));
                }
            }
            return Ok(None);
        }
    }

    /// Small while there is little, so that garbage does not outweigh the accounts; large later, so that there are not too many files.
    fn segment_bytes(&self, usage: &BTreeMap<u32, Usage>) -> u64 {
        let live: u64 = usage.values().map(|usage| usage.live).sum();
        (live / SEGMENTS_ABOUT).clamp(self.segment_bytes_min, SEGMENT_BYTES_MAX)
    }

    fn segment(&self, place: Place) -> Option<Arc<Segment>> {
        self.segments.read().expect(NO_PANIC).get(&place.segment).cloned()
    }

    /// Whoever reads is deep inside a transaction or a request. No block may be believed any more: see `check`.
    fn is_broken(&self, error: StoreError) {
        tracing::error!("accounts cannot be read: {error}");
        let _the_first_counts = self.broken.set(error);
    }

    fn missing(&self, place: Place) -> StoreError {
        StoreError::damaged(&Segment::path(&self.folder, place.segment), place.at_bytes(), Damage::Missing)
    }

    fn writer(&self) -> MutexGuard<'_, Writer> {
        self.writer.lock().expect(NO_PANIC)
    }
}

impl RootedStore for DiskStore {
    fn load(&self, pubkey: &Pubkey) -> Option<(AccountSharedData, Slot)> {
        if let Some(Cached { account, slot, .. }) = self.cache.get(pubkey) {
            return Some((account, slot));
        }
        match self.find(pubkey, false) {
            Ok(found) => {
                let (place, head, data) = found?;
                let (account, slot) = (head.into_account(data), head.slot);
                if self.cache.record_miss(&account) {
                    // If the account was written in the meantime, the cache has the newer version already.
                    self.index.if_holds(self.index.hashed(pubkey), place, || {
                        self.cache.insert(*pubkey, Cached { account: account.clone(), slot, place });
                    });
                }
                Some((account, slot))
            }
            Err(error) => {
                self.is_broken(error);
                None
            }
        }
    }

    fn commit(&self, batch: &Batch<'_>) -> Result<(), StoreError> {
        self.write(batch)
    }

    fn note(&self, name: &str) -> Result<Option<Vec<u8>>, StoreError> {
        Ok(self.find(&note_key(name), true)?.map(|(_, _, data)| data))
    }

    fn keys_of(&self, owner: &Pubkey) -> Option<Keys<'_>> {
        self.owners.keys_of(owner)
    }

    fn for_each(&self, visit: &mut Visit<'_>) {
        if let Err(error) = self.freeze().for_each_after(None, visit) {
            self.is_broken(error);
        }
    }

    fn frozen(&self) -> Box<dyn FrozenAccounts> {
        Box::new(self.freeze())
    }

    fn len(&self) -> usize {
        self.index.len()
    }

    fn check(&self) -> Result<(), &StoreError> {
        self.broken.get().map_or(Ok(()), Err)
    }

    fn is_durable(&self) -> bool {
        self.access != Access::Scratch
    }

    fn read_cache_stats(&self) -> ReadCacheStats {
        self.cache.stats()
    }

    fn sync(&self) -> Result<(), StoreError> {
        if self.is_durable() { self.sync_log().map(drop) } else { Ok(()) }
    }

    fn tend(&self) -> Result<(), StoreError> {
        if self.is_durable() { self.sync_and_sweep() } else { Ok(()) }
    }
}

impl Writer {
    fn forget(&mut self, old: Place) {
        if let Some(usage) = self.usage.get_mut(&old.segment) {
            usage.live = usage.live.saturating_sub(old.record_bytes());
        }
        self.walks.retain(|walk| walk.upgrade().map(|walk| walk.keep(old)).is_some());
    }
}

/// Notes have names; theirs are short.
fn note_key(name: &str) -> Pubkey {
    let mut key = [0; 32];
    key[..name.len()].copy_from_slice(name.as_bytes());
    Pubkey::new_from_array(key)
}

const NO_PANIC: &str = "invariant: no panic while this is held";
const KEPT_ACCOUNTS_MAX: usize = 1 << 15;
const SEGMENTS_ABOUT: u64 = 64;
const SEGMENT_BYTES_MAX: u64 = 1 << 30;

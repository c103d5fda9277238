//! Opens a store from its index checkpoint and the log after it, creates a new store, or replaces one store by another.

use {
    super::{
        Access, Damage, DiskStore, NO_PANIC, Progress, StoreError, StoreOptions, Usage, Writer,
        image::{self, Image},
        index::{Index, Seed},
        read_cache::ReadCache,
        record::{HEAD_BYTES, Head},
        recovery::NO_PREDECESSOR,
        segment::Segment,
    },
    crate::{FrozenAccounts, owners::Owners},
    std::{
        collections::BTreeMap,
        ops::ControlFlow,
        path::{Path, PathBuf},
        sync::{Arc, Mutex, OnceLock, RwLock},
    },
    tandem_env::{CommitFile, FolderLock, LogId, random_seed},
};

/// Holds the folder of an accounts store, its lock, and whether the store may write.
struct Location {
    folder: PathBuf,
    lock: Option<FolderLock>,
    access: Access,
}

impl Location {
    fn locked(lock: FolderLock, access: Access) -> Self {
        Self { folder: lock.folder().to_owned(), lock: Some(lock), access }
    }
}

impl DiskStore {
    /// Opens the store in `folder`, or creates one. It removes what a crash left uncommitted. If it finds damage, it
    /// returns an error and leaves the store's files as they are.
    pub fn open(folder: &Path, options: &StoreOptions, progress: &mut dyn FnMut(Progress)) -> Result<Self, StoreError> {
        let lock = FolderLock::acquire(folder)?;
        let Some(image) = read_checkpoint(folder, progress)? else {
            Segment::list(folder)?.into_iter().try_for_each(|number| Segment::remove(folder, number))?;
            let store = Self::create(Location::locked(lock, Access::ReadWrite), 0, options)?;
            store.take_place()?;
            return Ok(store);
        };
        let store = Self::from_image(lock, Access::ReadWrite, image, options, progress)?;
        store.remove_uncommitted()?;
        store.create_commit_file()?;
        Ok(store)
    }

    /// Opens the store in `folder` without changing any file. Returns `None` if the folder holds no store.
    pub fn open_read_only(
        folder: &Path,
        options: &StoreOptions,
        progress: &mut dyn FnMut(Progress),
    ) -> Result<Option<Self>, StoreError> {
        let lock = FolderLock::acquire_shared(folder)?;
        let image = read_checkpoint(folder, progress)?;
        image.map(|image| Self::from_image(lock, Access::ReadOnly, image, options, progress)).transpose()
    }

    /// Creates an empty store for a tool, on the disk of `folder`. Its files have no names, so their space is freed
    /// however the process ends.
    pub fn scratch(folder: &Path, options: &StoreOptions) -> Result<Self, StoreError> {
        Self::create(Location { folder: folder.to_owned(), lock: None, access: Access::Scratch }, 0, options)
    }

    /// Returns how many bytes lay behind the last complete batch when the store was opened.
    pub fn uncommitted_bytes(&self) -> u64 {
        self.uncommitted_bytes
    }

    /// An empty store in the same folder. What was there stays on disk, and is what the next `open` finds, until `take_place`.
    pub fn begin_beside(self, options: &StoreOptions) -> Result<Self, StoreError> {
        self.ensure_writable()?;
        let first = self.writer().tail.number + 1;
        let Self { folder, _lock: lock, access, .. } = self;
        Self::create(Location { folder, lock, access }, first, options)
    }

    /// Makes this what the folder holds, durably and at one stroke; what was there before goes.
    pub fn take_place(&self) -> Result<(), StoreError> {
        let first = self.segments.read().expect(NO_PANIC).keys().next().copied().unwrap_or_default();
        self.ensure_writable()?;
        self.write_image()?;
        self.create_commit_file()?;
        let before = Segment::list(&self.folder)?.into_iter().filter(|number| *number < first);
        before.into_iter().try_for_each(|number| Segment::remove(&self.folder, number))
    }

    /// Its first segment follows no other, so that a start without its image takes it for what a crash left.
    fn create(location: Location, first: u32, options: &StoreOptions) -> Result<Self, StoreError> {
        let seed = random_seed();
        let half = |at: usize| u64::from_le_bytes(*seed[at..].first_chunk().expect("invariant: a seed has 32 bytes"));
        let tail = Arc::new(Segment::create(&location.folder, first, location.access)?);
        let mut begin = Vec::new();
        Head::begin(NO_PREDECESSOR).write(&[], &mut begin);
        tail.write(&begin, 0)?;
        let end = begin.len() as u64;
        let segments = BTreeMap::from([(first, tail.clone())]);
        let writer = Writer { end, ..Writer::new(tail, BTreeMap::from([(first, Usage { live: 0, total: end })])) };
        let owners = Owners::of(options.owners.clone().unwrap_or_default());
        Ok(Self::over(location, Index::new([half(0), half(8)]), owners, segments, writer, options))
    }

    /// Builds the store in memory and verifies the end of its log. It writes nothing.
    fn from_image(
        lock: FolderLock,
        access: Access,
        image: Image,
        options: &StoreOptions,
        progress: &mut dyn FnMut(Progress),
    ) -> Result<Self, StoreError> {
        let folder = &lock.folder().to_owned();
        let missing = |number| StoreError::damaged(&Segment::path(folder, number), 0, Damage::Missing);
        let wanted = options.owners.clone().unwrap_or_else(|| image.owners_known.clone());
        let owners = image.owners(&wanted);
        let Image { index, segments: listed, from, to_at_least, .. } = image;
        let committed = CommitFile::required_end(&folder.join(COMMIT_FILE), log_id(index.seed()))?;
        let mut segments = BTreeMap::new();
        for number in Segment::list(folder)? {
            // An older segment that the checkpoint does not list was compacted, and only waits for its removal.
            if number > from.segment || listed.iter().any(|(listed, _)| *listed == number) {
                segments.insert(number, Arc::new(Segment::open(folder, number, access)?));
            }
        }
        for (number, bytes) in &listed {
            let segment: &Arc<Segment> = segments.get(number).ok_or_else(|| missing(*number))?;
            let found = segment.bytes()?;
            if found < *bytes {
                return Err(segment.damaged(found, Damage::Short));
            }
        }
        let tail = segments.get(&from.segment).cloned().ok_or_else(|| missing(from.segment))?;
        let mut usage: BTreeMap<u32, Usage> =
            listed.into_iter().map(|(number, total)| (number, Usage { live: 0, total })).collect();
        index.add_usage(&mut usage);
        let needs_owners = owners.is_none();
        let owners = owners.unwrap_or_else(|| Owners::of(wanted));
        let mut store =
            Self::over(Location::locked(lock, access), index, owners, segments, Writer::new(tail, usage), options);
        let remainder = store.replay_log(from, progress)?;
        remainder.verify(to_at_least, committed)?;
        store.uncommitted_bytes = remainder.bytes()?;
        for segment in &remainder.later {
            store.segments.get_mut().expect(NO_PANIC).remove(&segment.number);
        }
        if needs_owners {
            store.find_owners(progress)?;
        }
        Ok(store)
    }

    /// Cuts the log behind its last complete batch, and removes the segments that are not part of it.
    fn remove_uncommitted(&self) -> Result<(), StoreError> {
        if self.uncommitted_bytes > 0 {
            let (folder, bytes) = (self.folder.display(), self.uncommitted_bytes);
            tracing::info!(%folder, bytes, "removing accounts data that the last run did not commit");
        }
        let writer = self.writer();
        let segments = self.segments.read().expect(NO_PANIC);
        // Newest first, so that the first of the remaining files still shows where they came from after a crash.
        let mut unused = Segment::list(&self.folder)?.into_iter().rev().filter(|number| !segments.contains_key(number));
        unused.try_for_each(|number| Segment::remove(&self.folder, number))?;
        if writer.tail.bytes()? > writer.end { writer.tail.cut(writer.end) } else { Ok(()) }
    }

    fn create_commit_file(&self) -> Result<(), StoreError> {
        let end = self.sync_log()?;
        if self.commit_file.get().is_none() {
            let file = CommitFile::create(&self.folder.join(COMMIT_FILE), log_id(self.index.seed()), end)?;
            self.commit_file.get_or_init(|| file);
        }
        Ok(())
    }

    fn over(
        Location { folder, lock, access }: Location,
        index: Index,
        owners: Owners,
        segments: BTreeMap<u32, Arc<Segment>>,
        writer: Writer,
        options: &StoreOptions,
    ) -> Self {
        Self {
            folder,
            _lock: lock,
            access,
            commit_file: OnceLock::new(),
            uncommitted_bytes: 0,
            index: Arc::new(index),
            segments: RwLock::new(segments),
            owners,
            cache: ReadCache::new(options.cache_bytes_max),
            segment_bytes_min: options.segment_bytes_min,
            writer: Mutex::new(writer),
            broken: OnceLock::new(),
        }
    }

    /// Other owners are asked for than before.
    fn find_owners(&self, progress: &mut dyn FnMut(Progress)) -> Result<(), StoreError> {
        tracing::info!(folder = %self.folder.display(), "looking at every account for its owner, because the index by owner was another one");
        let frozen = self.freeze();
        let (mut done, of) = (0, frozen.len() as u64);
        frozen.for_each_after(None, &mut |key, account, _| {
            done += 1;
            progress(Progress { doing: "looking for owners", done, of, unit: "accounts" });
            self.owners.moved(key, None, Some(*solana_account::ReadableAccount::owner(account)));
            ControlFlow::Continue(())
        })
    }
}

/// Returns `None` for a folder without accounts. A store writes its first checkpoint while its log is still empty, so a
/// log with records and no checkpoint is damaged.
fn read_checkpoint(folder: &Path, progress: &mut dyn FnMut(Progress)) -> Result<Option<Image>, StoreError> {
    if let Some(image) = Image::read(folder, progress)? {
        return Ok(Some(image));
    }
    for number in Segment::list(folder)? {
        if Segment::open(folder, number, Access::ReadOnly)?.bytes()? > HEAD_BYTES as u64 {
            return Err(StoreError::damaged(&folder.join(image::NAME), 0, Damage::Missing));
        }
    }
    Ok(None)
}

/// Each store has a random seed of its own, which also identifies its log.
fn log_id([low, high]: Seed) -> LogId {
    (u128::from(high) << 64 | u128::from(low)).to_le_bytes()
}

impl Writer {
    fn new(tail: Arc<Segment>, usage: BTreeMap<u32, Usage>) -> Self {
        let synced_before = tail.number;
        Self { tail, end: 0, usage, retired: Vec::new(), since_image: 0, synced_before, walks: Vec::new() }
    }
}

pub(super) const COMMIT_FILE: &str = "committed";

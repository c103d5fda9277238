//! A run is a file of the secondary indexes, with sorted entries. It is written once and then mapped.
//!
//! ```text
//! pages of 4 KiB: 255 entries | zeros | CRC-32 of the run's id, the page's number and the entries u32
//! entry: hash of the program, wallet or mint u64 | hash of the address (42 bits) and signed count (22 bits) u64
//! ```
//! Every read verifies its page, so damage is never taken for a missing account.

use {
    super::{Tags, entries},
    crate::disk::{StoreError, index::KeyHash},
    memmap2::{Advice, Mmap},
    std::{
        cmp::Reverse,
        collections::{BinaryHeap, binary_heap::PeekMut},
        fs::{self, File},
        io::{BufWriter, Write},
        ops::Range,
        path::{Path, PathBuf},
        sync::{
            Arc,
            atomic::{AtomicBool, Ordering::Relaxed},
        },
    },
    tandem_env::random_seed,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Entry {
    pub(super) tag: u64,
    pub(super) address: u64,
    pub(super) count: i32,
}

pub(in crate::disk) struct Run {
    /// The id of this secondary index file. It is random, so that no other file can be mistaken for this one.
    pub(super) id: u64,
    pub(super) len: usize,
    map: Mmap,
    file: RunPath,
}

/// The path of a secondary index file. Dropping it deletes the file, unless a checkpoint refers to the file.
struct RunPath {
    path: PathBuf,
    is_kept: AtomicBool,
}

impl Entry {
    pub(super) fn of((&(tag, address), &count): (&(u64, u64), &i32)) -> Self {
        Self { tag, address, count }
    }

    pub(super) fn to_bytes(self) -> [u8; ENTRY_BYTES] {
        let low = self.address << COUNT_BITS | u64::from(self.count as u32) & ((1 << COUNT_BITS) - 1);
        (u128::from(low) << 64 | u128::from(self.tag)).to_le_bytes()
    }

    pub(super) fn from_bytes(bytes: &[u8; ENTRY_BYTES]) -> Self {
        let both = u128::from_le_bytes(*bytes);
        let (low, unused) = ((both >> 64) as u64, i32::BITS - COUNT_BITS);
        Self { tag: both as u64, address: low >> COUNT_BITS, count: (low as i32) << unused >> unused }
    }
}

impl Run {
    pub(in crate::disk) const EXTENSION: &str = "run";

    pub(in crate::disk) fn path(folder: &Path, id: u64) -> PathBuf {
        folder.join(format!("{id}.{}", Self::EXTENSION))
    }

    /// Writes sorted entries to a new file. The file is durable only after `keep`.
    pub(super) fn write(folder: &Path, mut entries: impl Iterator<Item = Entry>) -> Result<Arc<Self>, StoreError> {
        let id = u64::from_le_bytes(*random_seed().first_chunk().expect("invariant: a seed has 32 bytes"));
        let path = RunPath { path: Self::path(folder, id), is_kept: AtomicBool::new(false) };
        let writing = |source| StoreError::io("writing", &path.path)(source);
        let file = File::create_new(&path.path).map_err(writing)?;
        let (mut out, mut len) = (BufWriter::with_capacity(1 << 20, &file), 0);
        for number in 0.. {
            let mut page = [0; PAGE_BYTES];
            let locations = page.as_chunks_mut().0[..PAGE_ENTRIES].iter_mut();
            let count = locations.zip(entries.by_ref()).map(|(location, entry)| *location = entry.to_bytes()).count();
            let checksum = checksum(id, number, &page);
            page[CHECKSUM_AT..].copy_from_slice(&checksum);
            out.write_all(&page).map_err(writing)?;
            len += count;
            if count < PAGE_ENTRIES {
                break;
            }
            // A large run must not leave gigabytes for a later sync, behind which a vote's own sync would wait.
            if (number + 1) % PAGES_PER_SYNC == 0 {
                file.sync_data().map_err(writing)?;
            }
        }
        out.into_inner().map_err(|error| writing(error.into_error()))?;
        Self::map(&file, path, id, len)
    }

    pub(super) fn open(folder: &Path, id: u64, len: usize) -> Result<Arc<Self>, StoreError> {
        let path = RunPath { path: Self::path(folder, id), is_kept: AtomicBool::new(true) };
        let file = File::open(&path.path).map_err(StoreError::io("opening", &path.path))?;
        Self::map(&file, path, id, len)
    }

    fn map(file: &File, path: RunPath, id: u64, len: usize) -> Result<Arc<Self>, StoreError> {
        // SAFETY: the file is never changed after it was written, and the folder's lock keeps other validators out.
        let map = unsafe { Mmap::map(file) }.map_err(StoreError::io("mapping", &path.path))?;
        let _only_a_hint = map.advise(Advice::Random);
        if map.len() / PAGE_BYTES != len / PAGE_ENTRIES + 1 {
            return Err(StoreError::SecondaryDamaged { path: path.path.clone() });
        }
        Ok(Arc::new(Self { id, len, map, file: path }))
    }

    /// Syncs this secondary index file, and prevents its deletion on drop.
    pub(super) fn keep(&self) -> Result<(), StoreError> {
        let RunPath { path, is_kept } = &self.file;
        if !is_kept.load(Relaxed) {
            File::open(path).and_then(|file| file.sync_data()).map_err(StoreError::io("syncing", path))?;
            is_kept.store(true, Relaxed);
        }
        Ok(())
    }

    /// Marks this secondary index file for deletion on drop.
    pub(super) fn release(&self) {
        self.file.is_kept.store(false, Relaxed);
    }

    pub(super) fn bytes(&self) -> u64 {
        self.map.len() as u64
    }

    /// Returns a range of this index file's entries, after verifying their pages' checksums.
    pub(super) fn read(self: &Arc<Self>, range: Range<usize>) -> Result<Source, StoreError> {
        for page in range.start / PAGE_ENTRIES..range.end.div_ceil(PAGE_ENTRIES) {
            if page % PAGES_READ_AHEAD == 0 && range.len() > PAGE_ENTRIES {
                let (at, bytes) = (page * PAGE_BYTES, PAGES_READ_AHEAD * PAGE_BYTES);
                let _only_a_hint = self.map.advise_range(Advice::WillNeed, at, bytes.min(self.map.len() - at));
            }
            self.verify(page)?;
        }
        let run = self.clone();
        Ok(Box::new(range.map(move |at| run.entry(at))))
    }

    /// Returns the position of the first entry whose program, wallet or mint hash does not satisfy `is_before`.
    fn partition_point(&self, is_before: impl Fn(u64) -> bool) -> Result<usize, StoreError> {
        let (mut low, mut high, mut verified) = (0, self.len, None);
        while low < high {
            let middle = low.midpoint(high);
            if verified.replace(middle / PAGE_ENTRIES) != Some(middle / PAGE_ENTRIES) {
                self.verify(middle / PAGE_ENTRIES)?;
            }
            if is_before(self.entry(middle).tag) { low = middle + 1 } else { high = middle }
        }
        Ok(low)
    }

    fn verify(&self, number: usize) -> Result<(), StoreError> {
        let page = &self.map.as_chunks().0[number];
        let is_whole = page[CHECKSUM_AT..] == checksum(self.id, number, page);
        if is_whole { Ok(()) } else { Err(StoreError::SecondaryDamaged { path: self.file.path.clone() }) }
    }

    fn entry(&self, at: usize) -> Entry {
        Entry::from_bytes(&self.map.as_chunks().0[at + at / PAGE_ENTRIES])
    }
}

impl Drop for RunPath {
    fn drop(&mut self) {
        if !*self.is_kept.get_mut() {
            let _the_next_start_removes_it_otherwise = fs::remove_file(&self.path);
        }
    }
}

fn checksum(id: u64, number: usize, page: &[u8; PAGE_BYTES]) -> [u8; 4] {
    let mut checksum = crc32fast::Hasher::new();
    checksum.update([id, number as u64].map(u64::to_le_bytes).as_flattened());
    checksum.update(&page[..CHECKSUM_AT]);
    checksum.finalize().to_le_bytes()
}

/// Returns the count and an iterator of the index entries for the key hash `tag`, or `None` if over `count_max`.
pub(super) fn find(
    runs: &[Arc<Run>],
    changes: Vec<Entry>,
    tag: u64,
    count_max: usize,
) -> Result<Option<(usize, MergeIter)>, StoreError> {
    let range = |run: &Arc<Run>| Ok(run.partition_point(|it| it < tag)?..run.partition_point(|it| it <= tag)?);
    let ranges = runs.iter().map(range).collect::<Result<Vec<_>, StoreError>>()?;
    let count = changes.len() + ranges.iter().map(Range::len).sum::<usize>();
    if count > count_max {
        return Ok(None);
    }
    let mut sources = runs.iter().zip(ranges).map(|(run, range)| run.read(range)).collect::<Result<Vec<_>, _>>()?;
    sources.push(Box::new(changes.into_iter()));
    Ok(Some((count, MergeIter::new(sources))))
}

pub(super) type Source = Box<dyn Iterator<Item = Entry>>;

/// An iterator that merges sorted secondary index entries. An account's insertions and removals cancel out.
pub(super) struct MergeIter {
    sources: Vec<Source>,
    heads: BinaryHeap<Reverse<(Entry, usize)>>,
}

impl MergeIter {
    pub(super) fn new(mut sources: Vec<Source>) -> Self {
        let heads = sources.iter_mut().enumerate().filter_map(|(at, source)| Some(Reverse((source.next()?, at))));
        Self { heads: heads.collect(), sources }
    }
}

impl Iterator for MergeIter {
    type Item = Entry;

    fn next(&mut self) -> Option<Entry> {
        loop {
            let mut sum = Entry { count: 0, ..self.heads.peek()?.0.0 };
            let (tag, address) = (sum.tag, sum.address);
            while let Some(mut header) =
                self.heads.peek_mut().filter(|it| (it.0.0.tag, it.0.0.address) == (tag, address))
            {
                let (entry, source) = &mut header.0;
                sum.count += entry.count;
                match self.sources[*source].next() {
                    Some(next) => *entry = next,
                    None => drop(PeekMut::pop(header)),
                }
            }
            if sum.count != 0 {
                return Some(sum);
            }
        }
    }
}

/// A builder that sorts secondary index changes into files, in bounded memory.
#[derive(Default)]
pub(in crate::disk) struct RunBuilder {
    entries: Vec<Entry>,
    runs: Vec<Arc<Run>>,
}

impl RunBuilder {
    pub(in crate::disk) fn add(&mut self, address: KeyHash, tags: Tags) {
        self.entries.extend(entries(address, tags, 1));
    }

    /// Writes the buffered secondary index entries to a sorted file, if the buffer is full.
    pub(in crate::disk) fn spill(&mut self, folder: &Path) -> Result<(), StoreError> {
        if self.entries.len() >= BUILDER_ENTRIES { self.write(folder) } else { Ok(()) }
    }

    pub(in crate::disk) fn finish(mut self, folder: &Path) -> Result<Vec<Arc<Run>>, StoreError> {
        if !self.entries.is_empty() {
            self.write(folder)?;
        }
        Ok(self.runs)
    }

    fn write(&mut self, folder: &Path) -> Result<(), StoreError> {
        self.entries.sort_unstable_by_key(|entry| u128::from(entry.tag) << 64 | u128::from(entry.address));
        self.runs.push(Run::write(folder, self.entries.drain(..))?);
        Ok(())
    }
}

pub(super) const ENTRY_BYTES: usize = 16;
const COUNT_BITS: u32 = 22;
const PAGE_BYTES: usize = 4_096;
const PAGE_ENTRIES: usize = PAGE_BYTES / ENTRY_BYTES - 1;
const CHECKSUM_AT: usize = PAGE_BYTES - 4;
const PAGES_READ_AHEAD: usize = 32;
const PAGES_PER_SYNC: usize = 8_192;
/// The number of secondary index entries that are buffered before a sorted file is written. They take 12 MiB.
const BUILDER_ENTRIES: usize = 1 << 19;

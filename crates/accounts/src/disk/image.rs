//! The index as a file. It is written while the root moves on, so it is of no single moment: whoever reads it takes up the log again from where
//! the log ended when writing began, and has the truth at the end of it.
//!
//! ```text
//! "TDMACCT1" | seed 2 u64 | log from: segment u32, byte u64 | segments: count u32, each number u32, bytes u64
//! 1,024 shards: count u32, each tag, segment, place, data bytes u32
//! owners that were kept: count u32 (all but those that follow: u32::MAX, count u32), each 32 | count u32, each owner 32, count u32, each key 32
//! log to at least: segment u32, byte u64 | CRC-32 of all before u32
//! ```

use {
    super::{
        Damage, DiskStore, NO_PANIC, Progress, StoreError, Writer,
        index::{Entry, Index, SHARDS, Seed},
        segment::Segment,
    },
    crate::{OwnerFilter, owners::Owners},
    std::{
        fs::{self, File},
        io::{self, BufReader, BufWriter, Read, Write},
        path::Path,
    },
    tandem_env::{LogEnd, sync_folder},
    tandem_types::Pubkey,
};

pub(super) struct Image {
    pub(super) index: Index,
    pub(super) owners: Vec<(Pubkey, Vec<Pubkey>)>,
    /// Whose accounts were kept.
    pub(super) owners_known: OwnerFilter,
    pub(super) segments: Vec<(u32, u64)>,
    pub(super) from: LogEnd,
    pub(super) to_at_least: LogEnd,
}

impl DiskStore {
    /// An image costs what it is long: it is written when the log has grown by more than that, or as much can be given back.
    pub(super) fn is_image_due(&self) -> bool {
        let image_bytes = self.index.len() as u64 * ENTRY_BYTES;
        let writer = self.writer();
        let given_back = writer.retired.len() as u64 * self.segment_bytes(&writer.usage);
        writer.since_image + given_back > (2 * image_bytes).max(SEGMENTS_READ_AGAIN * self.segment_bytes_min)
    }

    pub(super) fn write_image(&self) -> Result<(), StoreError> {
        let (from, segments, retired) = {
            let mut writer = self.writer();
            writer.since_image = 0;
            let segments: Vec<_> = writer.usage.iter().map(|(number, usage)| (*number, usage.total)).collect();
            (writer.log_end(), segments, std::mem::take(&mut writer.retired))
        };
        match self.try_write_image(from, &segments) {
            Ok(()) => retired.into_iter().try_for_each(|number| {
                self.segments.write().expect(NO_PANIC).remove(&number);
                Segment::remove(&self.folder, number)
            }),
            Err(error) => {
                self.writer().retired.extend(retired);
                Err(error)
            }
        }
    }

    fn try_write_image(&self, from: LogEnd, segments: &[(u32, u64)]) -> Result<(), StoreError> {
        let beside = self.folder.join(NAME_UNFINISHED);
        let writing = |source| StoreError::io("writing", &beside)(source);
        let file = File::create(&beside).map_err(writing)?;
        let mut out = Summed { inner: BufWriter::with_capacity(BUFFER_BYTES, file), sum: crc32fast::Hasher::new() };
        self.write_body(&mut out, from, segments).map_err(writing)?;
        // What the index names must be there after a power cut.
        let to_at_least = self.sync_log()?;
        out.end(to_at_least).map_err(writing)?;
        out.u32(out.sum.clone().finalize()).map_err(writing)?;
        let file = out.inner.into_inner().map_err(|error| writing(error.into_error()))?;
        file.sync_all().map_err(writing)?;
        fs::rename(&beside, self.folder.join(NAME)).map_err(writing)?;
        Ok(sync_folder(&self.folder)?)
    }

    fn write_body(&self, out: &mut impl Out, from: LogEnd, segments: &[(u32, u64)]) -> io::Result<()> {
        out.write_all(MAGIC)?;
        self.index.seed().iter().try_for_each(|half| out.u64(*half))?;
        out.end(from)?;
        out.count(segments.len())?;
        for (number, bytes) in segments {
            out.end(LogEnd { segment: *number, at: *bytes })?;
        }
        for shard in 0..SHARDS {
            let entries = self.index.copy_shard(shard);
            out.count(entries.len())?;
            entries.iter().flat_map(|entry| entry.to_raw()).try_for_each(|part| out.u32(part))?;
        }
        // After the index, so that reading the log again meets every owner that a key had since.
        let named = match self.owners.known() {
            OwnerFilter::Only(owners) => owners,
            OwnerFilter::AllBut(owners) => {
                out.u32(EVERYBODY_BUT)?;
                owners
            }
        };
        out.count(named.len())?;
        named.iter().try_for_each(|owner| out.write_all(owner.as_ref()))?;
        let owners = self.owners.copy();
        out.count(owners.len())?;
        for (owner, keys) in owners {
            out.write_all(owner.as_ref())?;
            out.count(keys.len())?;
            keys.iter().try_for_each(|key| out.write_all(key.as_ref()))?;
        }
        Ok(())
    }

    /// Makes the log durable up to its current end, records that in the commit file, and returns that end.
    pub(super) fn sync_log(&self) -> Result<LogEnd, StoreError> {
        self.ensure_writable()?;
        let (end, since) = {
            let writer = self.writer();
            (writer.log_end(), writer.synced_before)
        };
        let segments: Vec<_> = self
            .segments
            .read()
            .expect(NO_PANIC)
            .range(since..=end.segment)
            .map(|(_, segment)| segment.clone())
            .collect();
        segments.iter().try_for_each(|segment| segment.sync())?;
        if segments.len() > 1 {
            sync_folder(&self.folder)?;
        }
        self.writer().synced_before = end.segment;
        self.commit_file.get().map_or(Ok(()), |file| file.set_synced(end))?;
        Ok(end)
    }
}

impl Writer {
    pub(super) fn log_end(&self) -> LogEnd {
        LogEnd { segment: self.tail.number, at: self.end }
    }
}

impl Image {
    /// `None` if there is none.
    pub(super) fn read(folder: &Path, progress: &mut dyn FnMut(Progress)) -> Result<Option<Self>, StoreError> {
        let path = folder.join(NAME);
        let file = match File::open(&path) {
            Ok(file) => file,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(StoreError::io("opening", &path)(error)),
        };
        let bytes = file.metadata().map_err(StoreError::io("looking at", &path))?.len();
        let inner = BufReader::with_capacity(BUFFER_BYTES, file);
        let mut input = Summed { inner, sum: crc32fast::Hasher::new() };
        match Self::read_all(&mut input, bytes, progress) {
            Ok(image) => Ok(Some(image)),
            Err(error) => {
                let damage = match error.kind() {
                    io::ErrorKind::UnexpectedEof => Damage::Short,
                    io::ErrorKind::InvalidData => Damage::Form,
                    io::ErrorKind::InvalidInput => Damage::Checksum,
                    _other => return Err(StoreError::io("reading", &path)(error)),
                };
                Err(StoreError::damaged(&path, 0, damage))
            }
        }
    }

    fn read_all(input: &mut Summed<impl Read>, bytes: u64, progress: &mut dyn FnMut(Progress)) -> io::Result<Self> {
        if input.array()? != *MAGIC {
            return Err(io::ErrorKind::InvalidData.into());
        }
        let seed: Seed = [input.u64()?, input.u64()?];
        let from = input.end()?;
        let segments = (0..input.count(bytes, SEGMENT_BYTES)?)
            .map(|_| input.end().map(|end| (end.segment, end.at)))
            .collect::<io::Result<_>>()?;
        let mut index = Index::new(seed);
        let mut entries = Vec::new();
        let mut bytes_read = 0;
        for shard in 0..SHARDS {
            progress(Progress { doing: "reading the index of accounts", done: bytes_read, of: bytes, unit: "bytes" });
            entries.clear();
            for _ in 0..input.count(bytes, ENTRY_BYTES)? {
                entries.push(Entry::from_raw([input.u32()?, input.u32()?, input.u32()?, input.u32()?]));
            }
            index.fill_shard(shard, &entries);
            bytes_read += entries.len() as u64 * ENTRY_BYTES;
        }
        let owners_known = match input.u32()? {
            EVERYBODY_BUT => {
                let count = input.u32()?;
                OwnerFilter::AllBut(input.keys(count)?)
            }
            count => OwnerFilter::Only(input.keys(count)?),
        };
        let owners = (0..input.count(bytes, KEY_BYTES)?)
            .map(|_| {
                let owner = input.key()?;
                let count = input.count(bytes, KEY_BYTES)?;
                Ok((owner, input.keys(count)?))
            })
            .collect::<io::Result<_>>()?;
        let to_at_least = input.end()?;
        let computed = input.sum.clone().finalize();
        if input.u32()? != computed {
            return Err(io::ErrorKind::InvalidInput.into());
        }
        Ok(Self { index, owners, owners_known, segments, from, to_at_least })
    }

    /// `None` if others were kept.
    pub(super) fn owners(&self, wanted: &OwnerFilter) -> Option<Owners> {
        (*wanted == self.owners_known).then(|| {
            let owners = Owners::of(wanted.clone());
            for (owner, keys) in &self.owners {
                keys.iter().for_each(|key| owners.moved(key, None, Some(*owner)));
            }
            owners
        })
    }
}

/// Sums up what goes through it.
struct Summed<T> {
    inner: T,
    sum: crc32fast::Hasher,
}

impl<W: Write> Write for Summed<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let count = self.inner.write(bytes)?;
        self.sum.update(&bytes[..count]);
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.inner.flush()
    }
}

trait Out: Write {
    fn u32(&mut self, value: u32) -> io::Result<()> {
        self.write_all(&value.to_le_bytes())
    }

    fn u64(&mut self, value: u64) -> io::Result<()> {
        self.write_all(&value.to_le_bytes())
    }

    fn count(&mut self, count: usize) -> io::Result<()> {
        self.u32(u32::try_from(count).map_err(io::Error::other)?)
    }

    fn end(&mut self, end: LogEnd) -> io::Result<()> {
        self.u32(end.segment)?;
        self.u64(end.at)
    }
}

impl<W: Write> Out for Summed<W> {}

impl<R: Read> Summed<R> {
    fn array<const N: usize>(&mut self) -> io::Result<[u8; N]> {
        let mut bytes = [0; N];
        self.inner.read_exact(&mut bytes)?;
        self.sum.update(&bytes);
        Ok(bytes)
    }

    fn u32(&mut self) -> io::Result<u32> {
        Ok(u32::from_le_bytes(self.array()?))
    }

    fn u64(&mut self) -> io::Result<u64> {
        Ok(u64::from_le_bytes(self.array()?))
    }

    fn key(&mut self) -> io::Result<Pubkey> {
        Ok(Pubkey::new_from_array(self.array()?))
    }

    fn keys<T: FromIterator<Pubkey>>(&mut self, count: u32) -> io::Result<T> {
        (0..count).map(|_| self.key()).collect()
    }

    fn end(&mut self) -> io::Result<LogEnd> {
        Ok(LogEnd { segment: self.u32()?, at: self.u64()? })
    }

    /// Of things of so many bytes each: a damaged count asks for no more memory than the file is long.
    fn count(&mut self, file_bytes: u64, each_bytes: u64) -> io::Result<u32> {
        let count = self.u32()?;
        if u64::from(count) * each_bytes > file_bytes { Err(io::ErrorKind::InvalidInput.into()) } else { Ok(count) }
    }
}

pub(super) const NAME: &str = "index";
const NAME_UNFINISHED: &str = "index.new";
const MAGIC: &[u8; 8] = b"TDMACCT1";
const EVERYBODY_BUT: u32 = u32::MAX;
const ENTRY_BYTES: u64 = 16;
const SEGMENT_BYTES: u64 = 12;
const KEY_BYTES: u64 = 32;
const BUFFER_BYTES: usize = 1 << 20;
/// A start reads so much again in a fraction of a second.
const SEGMENTS_READ_AGAIN: u64 = 4;

//! Reads an index checkpoint of the current format, or of the first one, which held the whole index:
//!
//! ```text
//! "TDMACCT1" | seed 2 u64 | log position: segment u32, byte u64 | segments: count u32, each number u32, bytes u64
//! 1,024 shards: count u32, each tag, segment, offset, data bytes u32 | the rest as in the current format
//! ```

use {
    super::{ALL_BUT, BUFFER_BYTES, MAGIC, NAME, SegmentState},
    crate::{
        OwnerFilter,
        disk::{
            Damage, Progress, StoreError, Usage,
            index::{Entry, Index, SHARDS, ShardFile, ShardId, ShardState},
            record::{Location, record_bytes},
        },
        owners::Owners,
    },
    std::{
        collections::BTreeMap,
        fs::File,
        io::{self, BufReader, Read},
        path::Path,
        sync::Arc,
    },
    tandem_env::LogEnd,
    tandem_types::{Pubkey, Slot},
};

pub(in crate::disk) struct Checkpoint {
    pub(in crate::disk) index: Index,
    pub(in crate::disk) owners: Owners,
    /// The checkpoint's serialized description of the secondary indexes, which has its own checksum.
    pub(in crate::disk) secondary: Vec<u8>,
    pub(in crate::disk) segments: Vec<SegmentState>,
    /// The position from which the accounts log is replayed at startup.
    pub(in crate::disk) position: LogEnd,
    pub(in crate::disk) required_end: LogEnd,
    pub(in crate::disk) bytes: u64,
    pub(in crate::disk) is_first_format: bool,
}

/// An accounts index shard as a checkpoint lists it. Its file is opened only after the checksum is verified.
struct UnopenedShard {
    id: ShardId,
    state: ShardState,
}

impl Checkpoint {
    /// Reads the accounts index checkpoint in `folder`, or returns `None` if there is none.
    pub(in crate::disk) fn read(folder: &Path, progress: &mut dyn FnMut(Progress)) -> Result<Option<Self>, StoreError> {
        let path = folder.join(NAME);
        let file = match File::open(&path) {
            Ok(file) => file,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(StoreError::io("opening", &path)(error)),
        };
        let bytes = file.metadata().map_err(StoreError::io("looking at", &path))?.len();
        let file = BufReader::with_capacity(BUFFER_BYTES, file);
        let mut input = Input { file, sum: crc32fast::Hasher::new(), bytes, bytes_read: 0 };
        let (checkpoint, shards) = Self::parse(&mut input, progress).map_err(|error| match error.kind() {
            io::ErrorKind::UnexpectedEof => StoreError::damaged(&path, 0, Damage::Short),
            io::ErrorKind::InvalidData => StoreError::damaged(&path, 0, Damage::Form),
            io::ErrorKind::InvalidInput => StoreError::damaged(&path, 0, Damage::Checksum),
            _other => StoreError::io("reading", &path)(error),
        })?;
        for UnopenedShard { id, state } in shards {
            let file = (id.number > 0).then(|| ShardFile::open(folder, id)).transpose()?.map(Arc::new);
            checkpoint.index.set_shard(id.shard, ShardState { file, ..state });
        }
        Ok(Some(checkpoint))
    }

    fn parse(input: &mut Input, progress: &mut dyn FnMut(Progress)) -> io::Result<(Self, Vec<UnopenedShard>)> {
        let is_first_format = match &input.array()? {
            FIRST_MAGIC => true,
            MAGIC => false,
            _other => return Err(io::ErrorKind::InvalidData.into()),
        };
        let index = Index::new([input.u64()?, input.u64()?]);
        let position = input.position()?;
        let mut segments = BTreeMap::new();
        for _ in 0..input.u32()? {
            let (number, total) = (input.u32()?, input.u64()?);
            let (live, newest_slot) = if is_first_format { (0, Slot::MAX) } else { (input.u64()?, input.u64()?) };
            segments.insert(number, SegmentState { number, usage: Usage { live, total }, newest_slot });
        }
        let mut shards = Vec::new();
        let mut live_bytes = BTreeMap::new();
        for shard in 0..SHARDS {
            let (done, of) = (input.bytes_read, input.bytes);
            progress(Progress { doing: "reading the index of accounts", done, of, unit: "bytes" });
            if is_first_format {
                let added = input.list(|bytes: &[u8; 16]| {
                    let [tag, segment, offset, data_bytes] = words(bytes);
                    *live_bytes.entry(segment).or_insert(0) += record_bytes(data_bytes);
                    Entry { tag, location: Location::from_raw([segment, offset]) }
                })?;
                index.replace_many(shard, &[], &added);
                continue;
            }
            let id = ShardId { seed: index.seed(), shard, number: input.u64()? };
            let added = input.list(|bytes: &[u8; 12]| {
                let [tag, segment, offset] = words(bytes);
                Entry { tag, location: Location::from_raw([segment, offset]) }
            })?;
            let removed = input.list(|bytes: &[u8; 8]| Location::from_raw(words(bytes)))?;
            shards.push(UnopenedShard { id, state: ShardState { file: None, added, removed } });
        }
        // The first format was written while commits went on, so its entries can lie in segments that it does not list.
        for (number, live) in live_bytes {
            let unlisted = SegmentState { number, usage: Usage::default(), newest_slot: Slot::MAX };
            segments.entry(number).or_insert(unlisted).usage.live = live;
        }
        let owners = input.owners()?;
        let required_end = input.position()?;
        let computed = input.sum.clone().finalize();
        if input.u32()? != computed {
            return Err(io::ErrorKind::InvalidInput.into());
        }
        let mut secondary = Vec::new();
        input.file.read_to_end(&mut secondary)?;
        let (segments, bytes) = (segments.into_values().collect(), input.bytes);
        Ok((Self { index, owners, secondary, segments, position, required_end, bytes, is_first_format }, shards))
    }
}

/// A reader of an index checkpoint's fields, which also computes their checksum.
struct Input {
    file: BufReader<File>,
    sum: crc32fast::Hasher,
    bytes: u64,
    bytes_read: u64,
}

impl Input {
    fn fill(&mut self, buffer: &mut [u8]) -> io::Result<()> {
        self.file.read_exact(buffer)?;
        self.sum.update(buffer);
        self.bytes_read += buffer.len() as u64;
        Ok(())
    }

    fn array<const N: usize>(&mut self) -> io::Result<[u8; N]> {
        let mut bytes = [0; N];
        self.fill(&mut bytes).map(|()| bytes)
    }

    fn u32(&mut self) -> io::Result<u32> {
        self.array().map(u32::from_le_bytes)
    }

    fn u64(&mut self) -> io::Result<u64> {
        self.array().map(u64::from_le_bytes)
    }

    fn position(&mut self) -> io::Result<LogEnd> {
        Ok(LogEnd { segment: self.u32()?, at: self.u64()? })
    }

    fn list<const N: usize, T>(&mut self, parse: impl FnMut(&[u8; N]) -> T) -> io::Result<Vec<T>> {
        let count = self.u32()?;
        self.items(count, parse)
    }

    /// Reads `count` items of `N` bytes. A count that exceeds the rest of the file fails before memory is allocated.
    fn items<const N: usize, T>(&mut self, count: u32, parse: impl FnMut(&[u8; N]) -> T) -> io::Result<Vec<T>> {
        if u64::from(count) * N as u64 > self.bytes.saturating_sub(self.bytes_read) {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let mut bytes = vec![0; count as usize * N];
        self.fill(&mut bytes)?;
        Ok(bytes.as_chunks().0.iter().map(parse).collect())
    }

    fn owners(&mut self) -> io::Result<Owners> {
        let key = |bytes: &[u8; 32]| Pubkey::new_from_array(*bytes);
        let owners = Owners::of(match self.u32()? {
            ALL_BUT => OwnerFilter::AllBut(self.list(key)?.into_iter().collect()),
            count => OwnerFilter::Only(self.items(count, key)?.into_iter().collect()),
        });
        for _ in 0..self.u32()? {
            let owner = key(&self.array()?);
            owners.extend(owner, &self.list(key)?);
        }
        Ok(owners)
    }
}

fn words<const N: usize>(bytes: &[u8]) -> [u32; N] {
    std::array::from_fn(|word| u32::from_le_bytes(bytes.as_chunks().0[word]))
}

const FIRST_MAGIC: &[u8; 8] = b"TDMACCT1";

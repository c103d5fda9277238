//! A block's history file: a bincode header, then the transactions in separately compressed zstd parts.
//!
//! ```text
//! magic (8) | CRC-32 of the header (4) | size of the header (4) | header | part | part | ...
//! ```

use {
    super::{
        checksum_of,
        stored::{Head, Part, Transaction},
    },
    crate::record::{BlockRecord, LocatedTransaction, TransactionRecord},
    std::{
        fs::{self, File},
        io,
        os::unix::fs::FileExt,
        path::Path,
    },
    tandem_types::Slot,
};

/// Returns the contents of a block's history file.
pub fn encode(block: &BlockRecord) -> io::Result<Vec<u8>> {
    let (mut parts, mut packed) = (Vec::new(), Vec::new());
    for records in block.transactions.chunks(TRANSACTIONS_A_PART) {
        let stored: Option<Vec<Transaction>> = records.iter().map(Transaction::new).collect();
        let bytes = bincode::serialize(&stored.ok_or(io::ErrorKind::InvalidData)?).map_err(io::Error::other)?;
        let bytes = zstd::bulk::compress(&bytes, LEVEL)?;
        parts.push(Part { bytes: length(&bytes)?, checksum: checksum_of(&bytes) });
        packed.extend(bytes);
    }
    let head = bincode::serialize(&Head::new(block, parts)).map_err(io::Error::other)?;
    let mut file = MAGIC.to_vec();
    file.extend(checksum_of(&head).to_le_bytes());
    file.extend(length(&head)?.to_le_bytes());
    file.extend(head);
    file.extend(packed);
    Ok(file)
}

fn length(bytes: &[u8]) -> io::Result<u32> {
    u32::try_from(bytes.len()).map_err(io::Error::other)
}

/// Writes the result of `encode`. A crash can leave a truncated file, which `BlockFile` reports as damaged.
pub fn write(path: &Path, bytes: &[u8]) -> io::Result<()> {
    if let Some(folder) = path.parent() {
        fs::create_dir_all(folder)?;
    }
    fs::write(path, bytes)
}

pub struct BlockFile {
    file: File,
    pub head: Head,
    /// The file offset of the first compressed group of transactions.
    parts_at: u64,
    /// The last decompressed group of transactions and its index, cached because neighbours are often read together.
    last: Option<(usize, Vec<TransactionRecord>)>,
}

impl BlockFile {
    /// Opens a block's file and reads its header. Fails if the header is damaged or names another slot.
    pub fn open(path: &Path, slot: Slot) -> io::Result<Self> {
        let file = File::open(path)?;
        let mut start = [0; START_BYTES];
        file.read_exact_at(&mut start, 0)?;
        let number = |at: usize| u32::from_le_bytes([start[at], start[at + 1], start[at + 2], start[at + 3]]);
        let (checksum, bytes) = (number(8), number(12));
        if start[..8] != *MAGIC || u64::from(bytes) > file.metadata()?.len() {
            return Err(damaged());
        }
        let mut head = vec![0; bytes as usize];
        file.read_exact_at(&mut head, START_BYTES as u64)?;
        let is_whole = checksum_of(&head) == checksum;
        let head: Option<Head> = is_whole.then(|| bincode::deserialize(&head).ok()).flatten();
        let head = head.filter(|head| head.slot == slot).ok_or_else(damaged)?;
        Ok(Self { file, head, parts_at: START_BYTES as u64 + u64::from(bytes), last: None })
    }

    /// Reads the whole block. Fails if any part is damaged.
    pub fn block(self) -> io::Result<BlockRecord> {
        let mut transactions = Vec::new();
        for number in 0..self.head.parts.len() {
            transactions.extend(self.part(number)?);
        }
        Ok(self.head.block(transactions))
    }

    /// Reads the transaction with this index in the block.
    pub fn transaction(&mut self, index: usize) -> io::Result<LocatedTransaction> {
        let number = index / TRANSACTIONS_A_PART;
        if self.last.as_ref().is_none_or(|(last, _)| *last != number) {
            self.last = Some((number, self.part(number)?));
        }
        let part = self.last.as_ref().map(|(_, part)| part);
        let record = part.and_then(|part| part.get(index % TRANSACTIONS_A_PART)).cloned().ok_or_else(damaged)?;
        Ok(LocatedTransaction { slot: self.head.slot, block_time: self.head.block_time, index, record })
    }

    fn part(&self, number: usize) -> io::Result<Vec<TransactionRecord>> {
        let part = self.head.parts.get(number).ok_or_else(damaged)?;
        let before: u64 = self.head.parts[..number].iter().map(|part| u64::from(part.bytes)).sum();
        let end = self.parts_at + before + u64::from(part.bytes);
        if end > self.file.metadata()?.len() {
            return Err(damaged());
        }
        let mut packed = vec![0; part.bytes as usize];
        self.file.read_exact_at(&mut packed, self.parts_at + before)?;
        if checksum_of(&packed) != part.checksum {
            return Err(damaged());
        }
        let bytes = zstd::stream::decode_all(&packed[..])?;
        let stored: Vec<Transaction> = bincode::deserialize(&bytes).map_err(io::Error::other)?;
        stored.into_iter().map(Transaction::record).collect::<Option<_>>().ok_or_else(damaged)
    }
}

fn damaged() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "it is damaged")
}

const MAGIC: &[u8; 8] = b"TNDBLCK1";
const START_BYTES: usize = 16;
/// The number of transactions compressed together: enough to compress well, and few enough for a fast lookup.
const TRANSACTIONS_A_PART: usize = 64;
/// The zstd compression level, which is the fastest non-negative one.
const LEVEL: i32 = 1;

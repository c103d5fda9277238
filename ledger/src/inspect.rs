//! Checks a slot's file for damage, record by record.

use {
    crate::{
        error::BlockstoreError,
        reader::BlockstoreReader,
        slot_file::{self, Record},
        source::Source,
    },
    std::{collections::BTreeMap, fs::File, io, path::PathBuf},
    tandem_types::Slot,
};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Inspection {
    pub path: PathBuf,
    pub bytes: u64,
    /// The number of the slot's data shreds from each source.
    pub shreds: BTreeMap<Source, u32>,
    /// The indices of corrupt shreds, which count as missing.
    pub damaged: Vec<u32>,
    /// Whether the slot is rooted and its file does not hold the whole block.
    pub is_incomplete_root: bool,
}

impl Inspection {
    /// Returns whether the slot's file has corrupt shreds, or lacks some although the slot is rooted.
    pub fn is_damaged(&self) -> bool {
        !self.damaged.is_empty() || self.is_incomplete_root
    }
}

impl BlockstoreReader {
    /// Reads and checks every record of the slot's file. Returns `None` if the slot has no file.
    pub fn inspect(&self, slot: Slot) -> Result<Option<Inspection>, BlockstoreError> {
        let path = self.path_of(slot);
        let file = match File::open(&path) {
            Ok(file) => file,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(BlockstoreError::io("opening", path)(error)),
        };
        let (mut shreds, mut damaged) = (BTreeMap::new(), Vec::new());
        let mut read = || {
            slot_file::read(&file, slot, 0..slot_file::end(&file)?, |index, record| match record {
                Record::Shred(_, source) => *shreds.entry(source).or_default() += 1,
                Record::Corrupt => damaged.push(index),
                Record::Missing => {}
            })?;
            Ok(file.metadata()?.len())
        };
        let bytes = read().map_err(BlockstoreError::io("reading", &path))?;
        // The root that a snapshot brought was never replayed, so the ledger need not have its block.
        let is_replayed_root = self.is_root(slot) && self.bank_hash(slot).is_some();
        let is_incomplete_root = is_replayed_root && !self.is_complete(slot);
        Ok(Some(Inspection { path, bytes, shreds, damaged, is_incomplete_root }))
    }
}

//! Opens the ledger of a stopped validator for the tools that must not change it.

use {
    crate::{
        blockstore::folder::{has_format, lock_folder_shared},
        error::BlockstoreError,
        journal::{self, Contents, JournalDamage},
        reader::BlockstoreReader,
        shared::Shared,
        slot_file,
    },
    std::{fs::File, path::Path, sync::Arc},
};

/// A blockstore that is open for reading only. Its lock keeps a validator from opening it meanwhile.
pub struct ReadOnlyBlockstore {
    reader: BlockstoreReader,
    journal_damage: Option<JournalDamage>,
    _lock: Option<File>,
}

impl ReadOnlyBlockstore {
    /// Opens the ledger in `dir` without creating or changing any file. A folder without a ledger reads as empty.
    pub fn open(dir: &Path) -> Result<Self, BlockstoreError> {
        let lock = lock_folder_shared(dir)?;
        has_format(dir)?;
        let Contents { facts, damage, .. } = Contents::read(&dir.join(journal::FILE_NAME))?;
        if let Some(damage) = &damage {
            tracing::warn!("{damage}");
        }
        let slots_dir = dir.join("slots");
        let slots = if slots_dir.exists() { slot_file::list(&slots_dir)? } else { Vec::new() };
        let reader = BlockstoreReader::new(Arc::new(Shared::open(slots_dir, slots, facts)?));
        Ok(Self { reader, journal_damage: damage, _lock: lock })
    }

    /// Returns a reader of this blockstore.
    pub fn reader(&self) -> BlockstoreReader {
        self.reader.clone()
    }

    /// Returns any corruption found in the journal, the file that holds roots, bank hashes and block times.
    pub fn journal_damage(&self) -> Option<&JournalDamage> {
        self.journal_damage.as_ref()
    }
}

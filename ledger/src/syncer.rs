//! Makes blocks survive a power cut, from another thread than the blockstore's writer.

use {
    crate::{error::BlockstoreError, journal::Journal, shared::Shared, slot_file},
    std::{fs, ops::RangeBounds, sync::Arc},
    tandem_env::{sync_files, write_durably},
    tandem_types::Slot,
};

/// A handle with which another thread syncs the blockstore to disk while inserts continue.
#[derive(Clone)]
pub struct BlockstoreSyncer {
    pub(crate) shared: Arc<Shared>,
    pub(crate) journal: Arc<Journal>,
}

impl BlockstoreSyncer {
    /// Flushes the shreds stored so far for these slots to disk, so that they survive a power cut.
    pub fn sync_shreds(&self, slots: impl IntoIterator<Item = Slot>) -> Result<(), BlockstoreError> {
        Ok(sync_files(slots.into_iter().map(|slot| slot_file::path(&self.shared.dir, slot)))?)
    }

    /// Syncs the shreds of all slots in the range, and all roots and bank hashes.
    pub fn sync(&self, slots: impl RangeBounds<Slot>) -> Result<(), BlockstoreError> {
        self.sync_shreds(self.shared.slots_in(slots))?;
        self.journal.sync()
    }

    /// Records the newest root whose accounts are on disk. A restart must replay every later block.
    pub fn set_durable_root(&self, slot: Slot) -> Result<(), BlockstoreError> {
        Ok(write_durably(&self.shared.dir.with_file_name(DURABLE_ROOT_FILE), format!("{slot}\n").as_bytes())?)
    }

    /// Returns the newest root whose accounts are on disk, or `None` if `set_durable_root` never recorded one.
    pub fn durable_root(&self) -> Option<Slot> {
        fs::read_to_string(self.shared.dir.with_file_name(DURABLE_ROOT_FILE)).ok()?.trim().parse().ok()
    }
}

const DURABLE_ROOT_FILE: &str = "durable-root";

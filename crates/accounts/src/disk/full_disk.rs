//! Compacts the accounts log to free space when its disk is full.
//!
//! Compaction and index checkpoints must write before they can delete. Each accounts folder therefore has a placeholder
//! file that reserves disk space, and that space is released only for them.

use {
    super::{DiskStore, NO_PANIC, StoreError},
    rustix::fs::{FallocateFlags, fallocate},
    std::fs::{self, File},
};

impl DiskStore {
    /// Calls `write`. If the disk is full, compacts the accounts log to free `bytes`, and retries once.
    pub(super) fn with_room(&self, bytes: u64, write: impl Fn() -> Result<(), StoreError>) -> Result<(), StoreError> {
        match write() {
            // A store without a commit file is still being loaded, and a checkpoint would commit that load.
            Err(error) if error.is_full() && self.commit_file.get().is_some() => {
                let freed = self.free_garbage(bytes + self.reserve_bytes());
                self.keep_reserve();
                if freed? > 0 { write() } else { Err(error) }
            }
            result => result,
        }
    }

    /// Refills the files that reserve disk space for compaction on a full disk, as far as there is room.
    pub(super) fn keep_reserve(&self) {
        let bytes = self.reserve_bytes();
        for path in self.folders.all().map(|folder| folder.join(RESERVE_FILE)) {
            let file = File::options().write(true).create(true).truncate(false).open(path);
            let _there_may_be_no_room = file.map(|file| fallocate(file, FallocateFlags::empty(), 0, bytes));
        }
    }

    /// Compacts log segments one by one until `wanted` bytes are freed, and returns the bytes freed.
    fn free_garbage(&self, wanted: u64) -> Result<u64, StoreError> {
        let _alone = self.compacting.lock().expect(NO_PANIC);
        let is_worth_it = |live: u64, total: u64| 8 * live < 7 * total && total - live > GARBAGE_BYTES_MIN;
        let mut writer = self.writer();
        let mut freed = writer.retired.len() as u64 * self.segment_bytes(&writer.usage);
        if freed == 0 && !writer.usage.values().any(|usage| is_worth_it(usage.live, usage.total)) {
            return Ok(0);
        }
        for folder in self.folders.all() {
            let _there_may_be_none = fs::remove_file(folder.join(RESERVE_FILE));
        }
        if writer.usage.get(&writer.tail.number).is_some_and(|usage| is_worth_it(usage.live, usage.total)) {
            self.begin_segment(&mut writer)?;
        }
        drop(writer);
        loop {
            self.write_checkpoint()?;
            let Some((segment, usage)) = self.most_wasteful(&self.writer()).filter(|_| freed < wanted) else { break };
            if 8 * usage.live >= 7 * usage.total {
                break;
            }
            self.compact(&segment)?;
            freed += usage.total - usage.live;
        }
        tracing::warn!(folder = %self.folders.main().display(), freed, "the accounts disk is full, so it was compacted");
        Ok(freed)
    }

    /// Returns the disk space to reserve: enough for one log segment's live records and a second index checkpoint.
    fn reserve_bytes(&self) -> u64 {
        let writer = self.writer();
        self.segment_bytes(&writer.usage) + 2 * writer.checkpoint_bytes
    }
}

pub(super) const RESERVE_FILE: &str = "reserve";
/// The fewest obsolete bytes for which a log segment is compacted, because fewer would free no disk block.
const GARBAGE_BYTES_MIN: u64 = 4_096;

//! Limits the blockstore to a number of data shreds by purging its oldest rooted slots.
//!
//! A full ledger has 400,000 slot files. Other threads measure and delete them, so that neither startup nor shred
//! insertion has to wait.

use {
    crate::{options::Limit, slot_file},
    std::{
        collections::VecDeque,
        path::{Path, PathBuf},
        thread::{self, JoinHandle},
    },
    tandem_types::Slot,
    tracing::warn,
};

#[doc(alias = "BlockstoreCleanupService")]
pub struct BlockstoreCleanup {
    limit: Limit,
    dir: PathBuf,
    /// The rooted slots, each with its number of data shreds, oldest first.
    slots: VecDeque<(Slot, u64)>,
    shreds: u64,
    /// The thread that counts the shreds of the slots rooted before startup. Nothing is purged until it finishes.
    measuring: Option<JoinHandle<Vec<(Slot, u64)>>>,
    removing: Option<JoinHandle<()>>,
}

impl BlockstoreCleanup {
    /// Starts tracking the blockstore's size from the already rooted `slots`, ascending, whose files are in `dir`.
    pub fn of(limit: Limit, dir: &Path, slots: Vec<Slot>) -> std::io::Result<Self> {
        let (slots_known, dir) = (VecDeque::new(), dir.to_owned());
        let mut cleanup =
            Self { limit, dir: dir.clone(), slots: slots_known, shreds: 0, measuring: None, removing: None };
        if slots.len() <= MEASURED_AT_ONCE_MAX {
            slots.into_iter().for_each(|slot| cleanup.add(slot));
        } else {
            let measure = move || slots.into_iter().map(|slot| (slot, slot_file::shreds(&dir, slot))).collect();
            cleanup.measuring = Some(thread::Builder::new().name("ledger-measure".into()).spawn(measure)?);
        }
        Ok(cleanup)
    }

    /// Adds a newly rooted slot's shreds to the tracked size of the blockstore.
    pub fn add(&mut self, slot: Slot) {
        let shreds = slot_file::shreds(&self.dir, slot);
        self.slots.push_back((slot, shreds));
        self.shreds += shreds;
    }

    /// Returns the slot below which to purge, once the blockstore is far enough over its limit to be worth the work.
    pub fn make_room(&mut self) -> Option<Slot> {
        if let Some(measuring) = self.measuring.take_if(|thread| thread.is_finished()) {
            let older = measuring.join().expect("invariant: measuring files does not panic");
            self.shreds += older.iter().map(|(_, shreds)| shreds).sum::<u64>();
            let newer = std::mem::replace(&mut self.slots, older.into());
            self.slots.extend(newer);
        }
        self.removing.take_if(|thread| thread.is_finished());
        let slack = (self.limit.shreds_max / SLACK_PART).min(SLACK_SHREDS_MAX);
        if self.measuring.is_some() || self.removing.is_some() || self.shreds <= self.limit.shreds_max + slack {
            return None;
        }
        let mut first = None;
        for _ in 0..REMOVED_AT_ONCE_MAX {
            if self.shreds <= self.limit.shreds_max || self.slots.len() <= self.limit.slots_min {
                break;
            }
            self.shreds -= self.slots.pop_front()?.1;
            first = self.slots.front().map(|(slot, _)| *slot);
        }
        first
    }

    /// Deletes the files of purged slots on another thread. If the process dies first, the next start deletes the rest.
    pub fn remove_files(&mut self, slots: Vec<Slot>) -> std::io::Result<()> {
        let dir = self.dir.clone();
        let remove = move || {
            if let Err(error) = slots.into_iter().try_for_each(|slot| slot_file::remove(&dir, slot)) {
                warn!(%error, "old blocks stay on disk until the next start; check the ledger's disk");
            }
        };
        self.removing = Some(thread::Builder::new().name("ledger-remove".into()).spawn(remove)?);
        Ok(())
    }
}

impl Drop for BlockstoreCleanup {
    /// Waits for pending file deletions, so that a reopened blockstore does not list files that are about to vanish.
    fn drop(&mut self) {
        self.removing.take().map(JoinHandle::join);
    }
}

const SLACK_PART: u64 = 64;
/// The most shreds by which the blockstore exceeds its limit before a purge starts, about a hundred full blocks.
const SLACK_SHREDS_MAX: u64 = 100_000;
const MEASURED_AT_ONCE_MAX: usize = 1_000;
/// The most old slots that the blockstore purges for each new root, even if it is far over its size limit.
const REMOVED_AT_ONCE_MAX: usize = 1_000;

#[cfg(test)]
mod tests {
    use {
        super::BlockstoreCleanup,
        crate::{Blockstore, Limit, Options, Source, slot_file, testing},
        tandem_types::UnixMillis,
    };

    #[test]
    fn the_oldest_slots_go_also_after_a_restart_and_the_last_few_stay() {
        for (slots_min, lowest) in [(2, 34), (10, 30)] {
            let dir = tempfile::tempdir().unwrap();
            let options = Options { limit: Some(Limit { shreds_max: 200, slots_min }), ..Options::default() };
            let open = || Blockstore::open(dir.path(), options).unwrap();
            let (mut blockstore, mut reader) = open();
            for slot in 1..40 {
                // Each slot has 32 data shreds.
                let made = testing::slot(slot, slot - 1, 1);
                blockstore.insert(made.data, Source::Turbine, UnixMillis(1)).unwrap();
                blockstore.mark_root(slot).unwrap();
                blockstore.cleanup.as_mut().unwrap().removing.take().map(std::thread::JoinHandle::join);
                if slot == 20 {
                    drop(blockstore);
                    (blockstore, reader) = open();
                }
            }
            assert_eq!((reader.lowest_slot(), reader.root()), (Some(lowest), 39));
            assert_eq!(slot_file::list(&dir.path().join("slots")).unwrap(), Vec::from_iter(lowest..40));
        }
    }

    #[test]
    fn a_large_ledger_is_measured_after_the_start_and_shrinks_in_steps() {
        let dir = tempfile::tempdir().unwrap();
        let shreds = testing::slot(1, 0, 1).data.into_iter().take(1).map(|shred| (shred, Source::Turbine));
        let shreds = Vec::from_iter(shreds);
        for slot in 0..2_500 {
            let file = slot_file::open_for_writing(&slot_file::path(dir.path(), slot), slot, UnixMillis(1)).unwrap();
            slot_file::write(&file, &shreds).unwrap();
        }
        let mut cleanup =
            BlockstoreCleanup::of(Limit { shreds_max: 100, slots_min: 1 }, dir.path(), (0..2_499).collect()).unwrap();
        cleanup.add(2_499);
        assert_eq!(cleanup.shreds, 1);
        while !cleanup.measuring.as_ref().unwrap().is_finished() {
            std::thread::yield_now();
        }
        assert_eq!(Vec::from_iter(std::iter::from_fn(|| cleanup.make_room())), [1_000, 2_000, 2_400]);
    }
}

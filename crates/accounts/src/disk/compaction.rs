//! Runs the store's background work: compaction of the log, merges of the index, and checkpoints.
//!
//! Compaction copies the live records of a segment that is mostly garbage to the end of the log. The segment's file is
//! removed after the next checkpoint. A commit waits for one piece of the copy at most.

use {
    super::{
        DiskStore, NO_PANIC, StoreError, Usage, Written,
        index::SHARDS,
        record::{Head, Kind, Place},
        segment::Segment,
    },
    std::{cmp::Reverse, sync::Arc},
};

/// Holds a live record that is about to be moved.
struct LiveRecord {
    head: Head,
    place: Place,
    data: Vec<u8>,
}

impl DiskStore {
    /// Syncs the log first, because the disk may have no room for the rest.
    pub(super) fn sync_and_compact(&self) -> Result<(), StoreError> {
        self.sync_log()?;
        while let Some(segment) = self.most_wasteful() {
            self.compact(&segment)?;
        }
        {
            let _no_checkpoint_meanwhile = self.maintenance.lock().expect(NO_PANIC);
            let mut due: Vec<usize> = (0..SHARDS).filter(|shard| self.is_merge_due(*shard)).collect();
            due.sort_by_cached_key(|shard| Reverse(self.index.changes(*shard)));
            due.into_iter().take(MERGES_AT_ONCE).try_for_each(|shard| self.merge(shard))?;
        }
        if !self.is_checkpoint_due() {
            return Ok(());
        }
        // A checkpoint frees space, so it is also written when the disk has no room for the list of cached accounts.
        let saved = self.save_cached_keys();
        self.write_checkpoint().and(saved)
    }

    /// Returns whether a shard of the index has so many changes in memory that they should move into its file.
    pub(super) fn is_merge_due(&self, shard: usize) -> bool {
        self.index.changes(shard) > (self.index.shard_len(shard) / ENTRIES_PER_CHANGE).max(self.merge_changes_min)
    }

    /// Writes a new file for a shard of the index. The caller holds `maintenance`, or is the store's only user.
    pub(super) fn merge(&self, shard: usize) -> Result<(), StoreError> {
        self.index.merge(shard, |entries| self.folders.write_shard_file(self.index.seed(), shard, entries))?;
        self.writer().merged_bytes += 8 * self.index.shard_len(shard) as u64;
        Ok(())
    }

    /// Returns the segment with the smallest share of live records, if that share is below a half.
    fn most_wasteful(&self) -> Option<Arc<Segment>> {
        let writer = self.writer();
        let is_half_empty = |usage: &Usage| usage.live * 2 < usage.total;
        let (number, _) = writer
            .usage
            .range(..writer.tail.number)
            .filter(|(_, usage)| is_half_empty(usage))
            .min_by_key(|(_, usage)| usage.live.saturating_mul(1_000) / usage.total.max(1))?;
        self.segments.read().expect(NO_PANIC).get(number).cloned()
    }

    fn compact(&self, segment: &Segment) -> Result<(), StoreError> {
        let total = self.writer().usage.get(&segment.number).map_or(0, |usage| usage.total);
        let (mut piece, mut piece_bytes) = (Vec::new(), 0);
        let walked = segment.walk(0, total, |place, head, data| {
            let is_kept = !matches!(head.kind, Kind::Commit | Kind::Deletion | Kind::NoteDeletion);
            if is_kept && self.index.holds(self.index.hashed(&head.key), place)? {
                piece.push(LiveRecord { head: *head, place, data: data.to_vec() });
                piece_bytes += head.record_bytes();
            }
            if piece_bytes >= PIECE_BYTES {
                piece_bytes = 0;
                self.copy_to_end(std::mem::take(&mut piece))?;
            }
            Ok(())
        })?;
        if let Some(damage) = walked.damage {
            return Err(segment.damaged(walked.end, damage));
        }
        self.copy_to_end(piece)?;
        let mut writer = self.writer();
        writer.usage.remove(&segment.number);
        writer.retired.push(segment.number);
        Ok(())
    }

    fn copy_to_end(&self, piece: Vec<LiveRecord>) -> Result<(), StoreError> {
        let mut writer = self.writer();
        let (mut buffer, mut copied) = (Vec::new(), Vec::new());
        for LiveRecord { head, place, data } in piece {
            // A commit may have replaced the record since it was read.
            if self.index.holds(self.index.hashed(&head.key), place)? {
                copied.push((buffer.len() as u64, head.write(&data, &mut buffer)));
            }
        }
        let Some(slot) = copied.iter().map(|(_, head)| head.slot).max() else { return Ok(()) };
        Head::commit(slot, copied.len()).write(&[], &mut buffer);
        let (segment, end) = self.append(&mut writer, &buffer, slot)?;
        for (begin, head) in copied {
            self.apply(&mut writer, Written { head, place: Place::new(segment, end + begin), account: None })?;
        }
        Ok(())
    }
}

/// Writing a piece of this size takes some milliseconds.
const PIECE_BYTES: u64 = 1 << 20;
/// A shard is merged when it has one change for so many entries. The changes then take 0.2 bytes an account.
const ENTRIES_PER_CHANGE: usize = 128;
/// All shards fill at the same rate, so this limit spreads their merges over time.
const MERGES_AT_ONCE: usize = 64;

//! Space given back: what is still needed of a segment that is mostly garbage goes to the end of the log, and the file goes once no image names
//! it. Rooting waits for a piece at most.

use {
    super::{
        DiskStore, NO_PANIC, StoreError, Usage, Written,
        record::{Head, Kind, Place},
        segment::Segment,
    },
    std::sync::Arc,
};

/// A record to be moved, as it lies in the log.
struct Living {
    head: Head,
    place: Place,
    data: Vec<u8>,
}

impl DiskStore {
    /// What was rooted is durable first: for the rest, which keeps the folder small and the next start short, there may be no room.
    pub(super) fn sync_and_sweep(&self) -> Result<(), StoreError> {
        self.sync_log()?;
        while let Some(segment) = self.most_wasteful() {
            self.sweep(&segment)?;
        }
        if self.is_image_due() { self.write_image() } else { Ok(()) }
    }

    /// The segment with the least that is worth keeping, if that is less than half of it.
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

    fn sweep(&self, segment: &Segment) -> Result<(), StoreError> {
        let total = self.writer().usage.get(&segment.number).map_or(0, |usage| usage.total);
        let (mut piece, mut piece_bytes) = (Vec::new(), 0);
        let walked = segment.walk(0, total, |place, head, data| {
            let is_kept = !matches!(head.kind, Kind::Commit | Kind::Deletion | Kind::NoteDeletion);
            if is_kept && self.index.holds(self.index.hashed(&head.key), place) {
                piece.push(Living { head: *head, place, data: data.to_vec() });
                piece_bytes += place.record_bytes();
            }
            if piece_bytes >= PIECE_BYTES {
                piece_bytes = 0;
                self.carry_over(std::mem::take(&mut piece))?;
            }
            Ok(())
        })?;
        if let Some(damage) = walked.damage {
            return Err(segment.damaged(walked.end, damage));
        }
        self.carry_over(piece)?;
        let mut writer = self.writer();
        writer.usage.remove(&segment.number);
        writer.retired.push(segment.number);
        Ok(())
    }

    fn carry_over(&self, mut piece: Vec<Living>) -> Result<(), StoreError> {
        let mut writer = self.writer();
        // Rooting may have replaced some since they were read; from here on it waits.
        piece.retain(|living| self.index.holds(self.index.hashed(&living.head.key), living.place));
        if piece.is_empty() {
            return Ok(());
        }
        let mut buffer = Vec::new();
        let slot = piece.iter().map(|living| living.head.slot).max().unwrap_or_default();
        let begins: Vec<u64> = piece
            .iter()
            .map(|living| {
                let begin = buffer.len() as u64;
                living.head.write(&living.data, &mut buffer);
                begin
            })
            .collect();
        Head::commit(slot, piece.len()).write(&[], &mut buffer);
        let (segment, end) = self.append(&mut writer, &buffer, slot)?;
        for (living, begin) in piece.iter().zip(begins) {
            let place = Place::new(segment, end + begin, living.head.data_bytes);
            self.take_up(&mut writer, Written { head: living.head, place, account: None })?;
        }
        Ok(())
    }
}

/// Some milliseconds of writing.
const PIECE_BYTES: u64 = 1 << 20;

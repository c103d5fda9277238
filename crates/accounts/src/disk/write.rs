//! Appends a batch to the log, and then updates the index, the read cache and the index by owner.

use {
    super::{
        DiskStore, NO_PANIC, StoreError, Writer, note_key,
        read_cache::Cached,
        record::{self, HEAD_BYTES, Head, Kind, Place, record_bytes},
    },
    crate::{Batch, Version},
    solana_account::{AccountSharedData, ReadableAccount},
    std::sync::Arc,
    tandem_types::{Pubkey, Slot},
};

/// Describes the record that a new one replaces.
#[derive(Clone, Copy)]
struct Previous {
    place: Place,
    owner: Pubkey,
    bytes: u64,
}

/// Describes a record that is in the log and not yet in the index.
pub(super) struct Written<'a> {
    pub(super) head: Head,
    pub(super) place: Place,
    /// An account that is given here is also put into the read cache.
    pub(super) account: Option<&'a AccountSharedData>,
}

impl DiskStore {
    pub(super) fn write(&self, batch: &Batch<'_>) -> Result<(), StoreError> {
        let mut buffer = Vec::new();
        let mut records = Vec::with_capacity(batch.accounts.len() + batch.notes.len());
        for Version { key, account, slot } in batch.accounts {
            let head = Head::account(*key, account, *slot);
            let data = if head.kind == Kind::Deletion { &[] } else { account.data() };
            records.push((buffer.len() as u64, head.write(data, &mut buffer), Some(account)));
        }
        for (key, note) in batch.notes {
            let data = note.as_deref().unwrap_or_default();
            if data.len() > record::DATA_BYTES_MAX as usize {
                return Err(StoreError::TooLarge { bytes: data.len() });
            }
            let head = Head::note(note_key(key), batch.slot, note.is_some());
            records.push((buffer.len() as u64, head.write(data, &mut buffer), None));
        }
        Head::commit(batch.slot, records.len()).write(&[], &mut buffer);

        let mut writer = self.writer();
        let (segment, begin) = self.append(&mut writer, &buffer, batch.slot)?;
        for (at, head, account) in records {
            let place = Place::new(segment, begin + at);
            self.apply(&mut writer, Written { head, place, account })?;
        }
        Ok(())
    }

    /// Appends a batch whose newest record is of `slot`, and returns its position. A failure leaves the log as it was.
    pub(super) fn append(&self, writer: &mut Writer, buffer: &[u8], slot: Slot) -> Result<(u32, u64), StoreError> {
        self.ensure_writable()?;
        let bytes = buffer.len() as u64;
        if writer.end > 0 && writer.end + bytes > self.segment_bytes(&writer.usage) {
            let next = Arc::new(self.folders.create_segment(writer.tail.number + 1)?.begin(writer.end)?);
            self.segments.write().expect(NO_PANIC).insert(next.number, next.clone());
            (writer.tail, writer.end) = (next, HEAD_BYTES as u64);
        }
        let (segment, begin) = (writer.tail.number, writer.end);
        writer.tail.reaches(slot);
        if let Err(error) = writer.tail.write(buffer, begin) {
            // What lies behind the end is cut off at the next start anyway.
            let _whatever_remains = writer.tail.cut(begin);
            return Err(error);
        }
        writer.end += bytes;
        writer.since_checkpoint += bytes;
        writer.usage.entry(segment).or_default().total = writer.end;
        if let Some(Err(error)) = self.commit_file.get().map(|file| file.set_written(writer.log_end())) {
            // The batch is in the log, and an older position in the commit file is still true.
            tracing::warn!("{error}");
        }
        Ok((segment, begin))
    }

    /// Makes the index name a record instead of the one before it.
    pub(super) fn apply(&self, writer: &mut Writer, written: Written<'_>) -> Result<(), StoreError> {
        let Written { head, place, account } = written;
        let old = self.newest(&head)?;
        let new = matches!(head.kind, Kind::Account | Kind::Program | Kind::Note).then_some(place);
        if let Some(old) = old {
            writer.forget(old.place, old.bytes);
        }
        if let Some(new) = new {
            writer.usage.entry(new.segment).or_default().live += head.record_bytes();
        }
        self.index.replace(self.index.hashed(&head.key), old.map(|old| old.place), new, || {
            match account.filter(|account| account.lamports() > 0) {
                Some(account) => {
                    self.cache.insert(head.key, Cached { account: account.clone(), slot: head.slot, place });
                }
                None if !head.is_note() => {
                    self.cache.remove(&head.key);
                }
                None => {}
            }
        });
        if !head.is_note() {
            self.owners.moved(&head.key, old.map(|old| old.owner), new.map(|_| head.owner));
        }
        Ok(())
    }

    /// Finds the record that `head` replaces.
    fn newest(&self, head: &Head) -> Result<Option<Previous>, StoreError> {
        if !head.is_note()
            && let Some(cached) = self.cache.peek(&head.key)
        {
            let bytes = record_bytes(cached.account.data().len() as u32);
            return Ok(Some(Previous { place: cached.place, owner: *cached.account.owner(), bytes }));
        }
        for place in self.index.candidates(self.index.hashed(&head.key))?.iter() {
            let segment = self.segment(place).ok_or_else(|| self.folders.missing_segment(place.segment))?;
            let is_same = |found: &Head| found.key == head.key && found.is_note() == head.is_note();
            // The header alone has no checksum. If it differs from the new one, the whole record is read and verified.
            let found = match segment.head(place)? {
                found if is_same(&found) && found.owner == head.owner => Some(found),
                _ => segment.read(place, is_same)?.map(|(found, _)| found),
            };
            if let Some(found) = found {
                return Ok(Some(Previous { place, owner: found.owner, bytes: found.record_bytes() }));
            }
        }
        Ok(None)
    }
}

impl Writer {
    /// Counts a record of `bytes` as garbage. This must come before the index drops it.
    pub(super) fn forget(&mut self, old: Place, bytes: u64) {
        if let Some(usage) = self.usage.get_mut(&old.segment) {
            usage.live = usage.live.saturating_sub(bytes);
        }
        self.walks.retain(|walk| walk.upgrade().map(|walk| walk.keep(old)).is_some());
    }
}

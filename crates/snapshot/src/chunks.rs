//! Passes a snapshot's accounts from the thread that decompresses the archive to the threads that store them.
//!
//! The decompressing thread only fills reusable buffers, and cuts each one after its last complete account.

use {
    crate::account_file,
    std::{
        io::{self, Read},
        mem,
        sync::mpsc::{self, Receiver, Sender, SyncSender},
        thread,
    },
    tandem_accounts::{AccountChunk, AccountRef, LoadSummary, RootedStore, StoreError},
    tandem_types::{Pubkey, Slot},
};

pub(crate) struct ChunkSender {
    chunks: SyncSender<Box<dyn AccountChunk>>,
    free_buffers: Receiver<Vec<u8>>,
    give_back: Sender<Vec<u8>>,
}

/// A buffer of complete serialized accounts from one account file, which `account_file::scan` has validated.
struct Chunk {
    slot: Slot,
    buffer: Vec<u8>,
    records_bytes: usize,
    give_back: Sender<Vec<u8>>,
}

/// Runs `read`, while another thread fills the accounts store with the chunks of accounts that `read` sends.
pub(crate) fn fill_from<T>(
    store: &dyn RootedStore,
    read: impl FnOnce(&ChunkSender) -> T,
) -> (T, Result<LoadSummary, StoreError>) {
    thread::scope(|scope| {
        let (chunks, received) = mpsc::sync_channel(CHUNKS_AHEAD_MAX);
        let (give_back, free_buffers) = mpsc::channel();
        let filling = scope.spawn(move || store.fill(&mut received.into_iter()));
        let sender = ChunkSender { chunks, free_buffers, give_back };
        let read = read(&sender);
        drop(sender);
        (read, filling.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
    })
}

impl ChunkSender {
    /// Sends an account file to the accounts store in chunks, and calls `sent` with each chunk's number of accounts. If
    /// the accounts store refuses them, the reason is in the result of `fill_from`.
    pub(crate) fn send_file(&self, slot: Slot, mut file: impl Read, mut sent: impl FnMut(u64)) -> io::Result<()> {
        let (mut buffer, mut filled) = (self.buffer(CHUNK_BYTES), 0);
        loop {
            filled += read_up_to(&mut file, &mut buffer[filled..])?;
            let is_at_end = filled < buffer.len();
            let scanned = account_file::scan(&buffer[..filled], is_at_end)?;
            let rest = &buffer[scanned.bytes..filled];
            let mut next = Vec::new();
            if let Some(next_bytes) = scanned.next_record_bytes {
                next = self.buffer(next_bytes);
                next[..rest.len()].copy_from_slice(rest);
                filled = rest.len();
            }
            let (records_bytes, give_back) = (scanned.bytes, self.give_back.clone());
            let chunk = Chunk { slot, buffer: mem::replace(&mut buffer, next), records_bytes, give_back };
            self.chunks.send(Box::new(chunk)).map_err(|_| io::Error::other("its accounts cannot be stored"))?;
            sent(scanned.accounts);
            if scanned.next_record_bytes.is_none() {
                return io::copy(&mut file, &mut io::sink()).map(drop);
            }
        }
    }

    fn buffer(&self, bytes_min: usize) -> Vec<u8> {
        let free = (bytes_min <= CHUNK_BYTES).then(|| self.free_buffers.try_recv().ok()).flatten();
        free.unwrap_or_else(|| vec![0; bytes_min.max(CHUNK_BYTES)])
    }
}

impl AccountChunk for Chunk {
    fn slot(&self) -> Slot {
        self.slot
    }

    fn for_each(&self, visit: &mut dyn FnMut(&Pubkey, &AccountRef<'_>)) {
        account_file::for_each(&self.buffer[..self.records_bytes], visit);
    }
}

impl Drop for Chunk {
    fn drop(&mut self) {
        if self.buffer.len() == CHUNK_BYTES {
            let _the_reader_may_have_ended = self.give_back.send(mem::take(&mut self.buffer));
        }
    }
}

fn read_up_to(file: &mut impl Read, buffer: &mut [u8]) -> io::Result<usize> {
    let mut filled = 0;
    while filled < buffer.len() {
        match file.read(&mut buffer[filled..]) {
            Ok(0) => break,
            Ok(count) => filled += count,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(filled)
}

const CHUNK_BYTES: usize = 1 << 20;
const CHUNKS_AHEAD_MAX: usize = 32;

#[cfg(test)]
mod tests {
    use {super::*, solana_account::AccountSharedData, tandem_accounts::MemoryStore};

    /// Account records load correctly if they end exactly at, just before or just after the end of a read buffer.
    #[test]
    fn records_of_any_size_cross_the_ends_of_buffers() {
        let fits = CHUNK_BYTES - 136;
        for sizes in [vec![fits], vec![fits - 8, 5], vec![fits - 3], vec![fits + 1, 0], vec![700_001, 10 << 20, 3]] {
            let account = |bytes: usize| AccountSharedData::new(1, bytes, &Pubkey::default());
            let key = |index: usize| Pubkey::new_from_array([index as u8 + 1; 32]);
            let mut file = Vec::new();
            for (index, bytes) in sizes.iter().enumerate() {
                account_file::append(&mut file, &key(index), &account(*bytes));
            }
            let last_padding = sizes.last().map_or(0, |bytes| bytes.next_multiple_of(8) - bytes);
            for length in [file.len(), file.len() - last_padding, file.len() + 3 * CHUNK_BYTES] {
                let (store, mut file, mut count) = (MemoryStore::default(), file.clone(), 0);
                file.resize(length, 0);
                let (read, filled) = fill_from(&store, |out| out.send_file(7, &file[..], |more| count += more));
                assert_eq!((read.is_ok(), filled.unwrap().totals.accounts, count), (true, count, sizes.len() as u64));
                assert!(sizes.iter().enumerate().all(|(n, bytes)| store.load(&key(n)) == Some((account(*bytes), 7))));
            }
        }
    }
}

//! Holds responses until their clients have taken them, within a memory limit that all connections share.

use {
    crate::error::{Reply, internal},
    hyper::body::Bytes,
    std::{
        io::{self, Write},
        mem::take,
        sync::Arc,
    },
    tokio::sync::{OwnedSemaphorePermit, Semaphore},
};

/// The memory budget for responses that clients have not read yet. Clones share it.
#[derive(Clone)]
pub struct ResponseMemory {
    room: Arc<Semaphore>,
    /// The memory budget for the part of each response that exceeds `LARGE_BYTES`.
    room_for_large: Arc<Semaphore>,
}

impl ResponseMemory {
    /// Creates a budget of `bytes_max` for all responses that clients have not read yet.
    pub fn new(bytes_max: usize) -> Self {
        let room = Arc::new(Semaphore::new(bytes_max.min(Semaphore::MAX_PERMITS)));
        Self { room_for_large: room.clone(), room }
    }

    /// Charges the part of each response beyond `LARGE_BYTES` to the memory budget `other`. A response larger than this
    /// whole budget can then succeed, and leaves room here for ordinary responses.
    pub fn with_overflow(self, other: &Self) -> Self {
        Self { room_for_large: other.room.clone(), ..self }
    }

    /// Fails if a response of `bytes` cannot fit the memory budget, so that it need not be encoded.
    pub fn ensure_room(&self, bytes: usize) -> Reply<()> {
        let room = self.room_for_large.available_permits() + LARGE_BYTES + PIECE_BYTES;
        if bytes > room { Err(internal(FULL)) } else { Ok(()) }
    }
}

/// The text of a response, kept in pieces so that it is never copied and each piece is freed once it is sent.
#[derive(Default)]
pub struct ResponseText {
    pieces: Vec<Bytes>,
    /// The response's last buffer. It is exempt from the memory limit, so a small response is never refused.
    last: Vec<u8>,
}

impl ResponseText {
    /// Returns the length in bytes.
    pub fn size(&self) -> usize {
        self.pieces.iter().map(Bytes::len).sum::<usize>() + self.last.len()
    }

    /// Appends a few bytes to the response without checking the memory limit.
    pub fn push(&mut self, bytes: &[u8]) {
        self.last.extend_from_slice(bytes);
    }

    /// Appends another response text without copying its buffers.
    pub fn append(&mut self, mut other: Self) {
        if !other.pieces.is_empty() {
            self.pieces.push(take(&mut self.last).into());
            self.pieces.append(&mut other.pieces);
        }
        self.push(&other.last);
    }

    /// Returns a writer that fails when `memory` is used up.
    pub fn writer<'a>(&'a mut self, memory: &'a ResponseMemory) -> impl Write {
        // Without this, each refused call would first encode as much as still fits, only to throw it away.
        let pieces_max = if memory.room.available_permits() < SCARCE_BYTES { SCARCE_PIECES_MAX } else { usize::MAX };
        Writer { text: self, memory, pieces_max }
    }

    /// Returns the response's buffers in order. None of them is empty.
    pub fn into_pieces(self) -> impl Iterator<Item = Bytes> + Send {
        self.pieces.into_iter().chain([self.last.into()]).filter(|piece: &Bytes| !piece.is_empty())
    }
}

impl From<Vec<u8>> for ResponseText {
    fn from(last: Vec<u8>) -> Self {
        Self { pieces: Vec::new(), last }
    }
}

struct Writer<'a> {
    text: &'a mut ResponseText,
    memory: &'a ResponseMemory,
    pieces_max: usize,
}

impl Write for Writer<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let ResponseText { pieces, last } = &mut *self.text;
        if last.len() >= PIECE_BYTES {
            let is_large = pieces.len() >= LARGE_BYTES / PIECE_BYTES;
            let room = if is_large { &self.memory.room_for_large } else { &self.memory.room };
            let permit = room.clone().try_acquire_many_owned(PIECE_BYTES as u32);
            let _permit =
                permit.ok().filter(|_| pieces.len() < self.pieces_max).ok_or_else(|| io::Error::other(FULL))?;
            pieces.push(Bytes::from_owner(Piece { bytes: take(last), _permit }));
            last.reserve_exact(PIECE_BYTES);
        }
        let count = bytes.len().min(PIECE_BYTES - last.len());
        last.extend_from_slice(&bytes[..count]);
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

struct Piece {
    bytes: Vec<u8>,
    _permit: OwnedSemaphorePermit,
}

impl AsRef<[u8]> for Piece {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

pub const PIECE_BYTES: usize = 64 << 10;
const LARGE_BYTES: usize = 32 << 20;
/// While less than this is free of the memory budget for responses, a new RPC response is refused once it exceeds 1
/// MiB. This avoids encoding large responses that would probably not fit.
const SCARCE_BYTES: usize = 32 << 20;
const SCARCE_PIECES_MAX: usize = (1 << 20) / PIECE_BYTES;
const FULL: &str = "the node's memory for responses is full; ask for less at a time, or try again later";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn responses_share_the_limit_until_they_are_sent_and_small_ones_always_fit() {
        let memory = ResponseMemory::new(3 * PIECE_BYTES);
        let written = |size: usize| {
            let mut text = ResponseText::default();
            let result = text.writer(&memory).write_all(&vec![7; size]);
            result.map(|()| text)
        };
        let waiting = written(4 * PIECE_BYTES).unwrap();
        assert_eq!(written(PIECE_BYTES + 1).err().unwrap().to_string(), FULL);
        assert_eq!(written(PIECE_BYTES).unwrap().size(), PIECE_BYTES);
        let mut unsent = waiting.into_pieces();
        drop(unsent.next());
        assert!(written(2 * PIECE_BYTES).is_ok() && written(2 * PIECE_BYTES + 1).is_err());
    }

    #[test]
    fn a_large_response_continues_in_the_overflow_until_that_is_full_too() {
        let memory = ResponseMemory::new(3 * LARGE_BYTES).with_overflow(&ResponseMemory::new(4 * PIECE_BYTES));
        let write = |text: &mut ResponseText, size: usize| text.writer(&memory).write_all(&vec![7; size]).is_ok();
        let (mut large, most) = (ResponseText::default(), LARGE_BYTES + 5 * PIECE_BYTES);
        assert!(memory.ensure_room(most).is_ok() && memory.ensure_room(most + 1).is_err());
        assert!(write(&mut large, LARGE_BYTES + 5 * PIECE_BYTES) && !write(&mut large, 1));
        assert!(write(&mut ResponseText::default(), 2 << 20), "an ordinary response still fits");
    }

    #[test]
    fn a_large_response_is_refused_early_while_memory_is_scarce() {
        let memory = ResponseMemory::new(SCARCE_BYTES);
        let write = |text: &mut ResponseText, size: usize| text.writer(&memory).write_all(&vec![7; size]).is_ok();
        let mut waiting = ResponseText::default();
        assert!(write(&mut waiting, 2 << 20));
        assert!(write(&mut ResponseText::default(), 1 << 20) && !write(&mut ResponseText::default(), 2 << 20));
        drop(waiting);
        assert!(write(&mut ResponseText::default(), 2 << 20));
    }
}

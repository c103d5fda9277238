//! Limits against decompression bombs: small compressed tar archives that take much memory or time to unpack.

use {
    std::{
        cell::Cell,
        io::{self, Read},
        rc::Rc,
        sync::{
            Arc,
            atomic::{AtomicU64, Ordering::Relaxed},
        },
    },
    tar::{Archive, Entry},
};

/// A limit on the header bytes between two members of a tar archive. The tar library keeps long names, pax headers and
/// the maps of sparse files in memory, at whatever size their headers claim.
pub struct HeaderLimit {
    bytes_left: Rc<Cell<u64>>,
}

/// A reader of a tar archive that fails if a member's headers exceed the [`HeaderLimit`].
pub struct HeaderLimitReader<R> {
    source: R,
    bytes_left: Rc<Cell<u64>>,
}

impl HeaderLimit {
    /// Opens a tar archive with a limit on header sizes. Pass each member to [`Self::admit`] before reading further.
    pub fn open<R: Read>(source: R) -> (Archive<HeaderLimitReader<R>>, Self) {
        let bytes_left = Rc::new(Cell::new(HEADER_BYTES_MAX));
        (Archive::new(HeaderLimitReader { source, bytes_left: bytes_left.clone() }), Self { bytes_left })
    }

    /// Resets the read limit to cover the content of this tar member and the headers of the next one.
    pub fn admit(&self, member: &Entry<'_, impl Read>) -> io::Result<()> {
        // The size of a sparse member includes its holes, which take no room in the archive.
        let is_sparse = member.header().entry_type().is_gnu_sparse();
        let stored = if is_sparse { member.header().entry_size()?.min(member.size()) } else { member.size() };
        self.bytes_left.set(stored.saturating_add(HEADER_BYTES_MAX));
        Ok(())
    }
}

impl<R> HeaderLimitReader<R> {
    /// Returns the underlying reader, which has no limit on tar headers.
    pub fn into_inner(self) -> R {
        self.source
    }
}

impl<R: Read> Read for HeaderLimitReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.source.read(buffer)?;
        let too_long = || invalid(format!("a member's name and headers have more than {HEADER_BYTES_MAX} bytes"));
        self.bytes_left.set(self.bytes_left.get().checked_sub(count as u64).ok_or_else(too_long)?);
        Ok(count)
    }
}

/// A reader that counts in `bytes` how much it has read from `source`.
pub struct CountingReader<R> {
    pub source: R,
    pub bytes: Arc<AtomicU64>,
}

impl<R: Read> Read for CountingReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.source.read(buffer)?;
        self.bytes.fetch_add(count as u64, Relaxed);
        Ok(count)
    }
}

/// A limit on decompressed size: `free_bytes`, plus `ratio` bytes for each compressed byte that was read.
#[derive(Clone, Copy)]
pub struct ExpansionLimit {
    pub free_bytes: u64,
    pub ratio: u64,
}

/// A reader of decompressed data that fails once the data exceeds its [`ExpansionLimit`].
pub struct ExpansionReader<R> {
    source: R,
    limit: ExpansionLimit,
    compressed: Arc<AtomicU64>,
    unpacked: u64,
}

impl ExpansionLimit {
    /// Applies this size limit to the decompressor `source`. `compressed` must count the bytes that it has consumed.
    pub fn limit<R: Read>(self, source: R, compressed: Arc<AtomicU64>) -> ExpansionReader<R> {
        ExpansionReader { source, limit: self, compressed, unpacked: 0 }
    }
}

impl<R: Read> Read for ExpansionReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let (count, ExpansionLimit { free_bytes, ratio }) = (self.source.read(buffer)?, self.limit);
        self.unpacked += count as u64;
        if self.unpacked > free_bytes.saturating_add(self.compressed.load(Relaxed).saturating_mul(ratio)) {
            return Err(invalid(format!("it unpacks to more than {ratio} times its compressed size")));
        }
        Ok(count)
    }
}

fn invalid(what: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what)
}

/// The size limit of one tar member's headers, which is enough for the map of a sparse file with 40,000 holes.
const HEADER_BYTES_MAX: u64 = 1 << 20;

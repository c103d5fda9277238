//! Writes tar members to a stream that cannot seek, so each member's size must be known in advance.

use {
    std::io::{self, Write},
    tar::{EntryType, Header},
};

pub(crate) struct Members<W> {
    out: W,
}

impl<W: Write> Members<W> {
    pub(crate) fn new(out: W) -> Self {
        Self { out }
    }

    pub(crate) fn folder(&mut self, name: &str) -> io::Result<()> {
        self.head(name, EntryType::Directory, 0o755, 0)
    }

    /// Adds a file. `write` is called twice, first to measure the size, and must write the same bytes both times.
    pub(crate) fn written(&mut self, name: &str, write: impl Fn(&mut dyn Write) -> io::Result<()>) -> io::Result<()> {
        let mut counted = CountingWriter { out: io::sink(), bytes: 0 };
        write(&mut counted)?;
        let size = counted.bytes;
        self.head(name, EntryType::Regular, 0o644, size)?;
        let mut counted = CountingWriter { out: &mut self.out, bytes: 0 };
        write(&mut counted)?;
        assert_eq!(counted.bytes, size, "{name} has changed while it was written");
        self.out.write_all(padding(size))
    }

    fn head(&mut self, name: &str, kind: EntryType, mode: u32, size: u64) -> io::Result<()> {
        self.out.write_all(&header(name, kind, mode, size)?)
    }
}

pub(crate) fn file_header(name: &str, size: u64) -> io::Result<[u8; BLOCK_BYTES]> {
    header(name, EntryType::Regular, 0o644, size)
}

pub(crate) fn padding(size: u64) -> &'static [u8] {
    &[0; BLOCK_BYTES][..(size.next_multiple_of(BLOCK_BYTES as u64) - size) as usize]
}

fn header(name: &str, kind: EntryType, mode: u32, size: u64) -> io::Result<[u8; BLOCK_BYTES]> {
    let mut header = Header::new_gnu();
    header.set_path(name)?;
    header.set_entry_type(kind);
    header.set_mode(mode);
    header.set_size(size);
    header.set_uid(0);
    header.set_gid(0);
    header.set_mtime(0);
    header.set_cksum();
    Ok(*header.as_bytes())
}

struct CountingWriter<W> {
    out: W,
    bytes: u64,
}

impl<W: Write> Write for CountingWriter<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let count = self.out.write(bytes)?;
        self.bytes += count as u64;
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}

pub(crate) const BLOCK_BYTES: usize = 512;

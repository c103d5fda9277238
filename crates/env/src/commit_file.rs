//! A small file that records how far an append-only log was written. With it, a reader can tell the unfinished end that
//! a crash leaves from damage, without guessing from the log's content.
//!
//! ```text
//! "TDMCOMT1" | log id 16 | boot id 36 | written: segment u32, byte u64 | synced: segment u32, byte u64 | CRC-32 u32
//! ```
//! The kernel keeps every completed write until the machine stops. Within the same boot the log must therefore reach
//! `written`, and after a reboot it must reach `synced`. The record fits into one sector and is overwritten in place.

use {
    crate::{DiskError, sync_folder},
    std::{
        fs::{self, File, OpenOptions},
        io::{self, Read},
        os::unix::fs::FileExt,
        path::{Path, PathBuf},
        sync::{Mutex, PoisonError},
    },
};

/// A position in an append-only log. A log that has only one file uses segment 0.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct LogEnd {
    pub segment: u32,
    pub at: u64,
}

/// The id of an append-only log, so that its commit file is never applied to another log that has replaced it.
pub type LogId = [u8; 16];

/// The writer of a commit file, which records how far an append-only log has been written and synced.
#[derive(Debug)]
pub struct CommitFile {
    path: PathBuf,
    file: File,
    record: Mutex<Record>,
}

#[derive(Debug)]
struct Record {
    log: LogId,
    boot: BootId,
    written: LogEnd,
    synced: LogEnd,
}

/// The kernel's random identifier of this boot, as text.
type BootId = [u8; 36];

impl CommitFile {
    /// Returns the position that an undamaged append-only log must reach, according to its commit file at `path`.
    /// Returns `None` if that file is missing, damaged, or belongs to another log.
    pub fn required_end(path: &Path, log: LogId) -> Result<Option<LogEnd>, DiskError> {
        let is_this_boot = |record: &Record| boot_id() == Some(record.boot);
        let record = Record::read(path)?.filter(|record| record.log == log);
        Ok(record.map(|record| if is_this_boot(&record) { record.written } else { record.synced }))
    }

    /// Creates or overwrites the commit file of an append-only log, durably. The log must be synced up to `end`.
    pub fn create(path: &Path, log: LogId, end: LogEnd) -> Result<Self, DiskError> {
        let file = OpenOptions::new().write(true).create(true).truncate(false).open(path);
        let record = Record { log, boot: boot_id().unwrap_or(UNKNOWN_BOOT), written: end, synced: end };
        let this = Self { path: path.to_owned(), file: file.map_err(failed("opening", path))?, record: record.into() };
        this.set_synced(end)?;
        path.parent().filter(|folder| !folder.as_os_str().is_empty()).map_or(Ok(()), sync_folder)?;
        Ok(this)
    }

    /// Records that the append-only log is written, but perhaps not synced, up to `end`. It does not wait for the disk.
    pub fn set_written(&self, end: LogEnd) -> Result<(), DiskError> {
        self.update(|record| record.written = end)
    }

    /// Records durably in the commit file that its append-only log is synced up to `end`.
    pub fn set_synced(&self, end: LogEnd) -> Result<(), DiskError> {
        self.update(|record| record.synced = end)?;
        self.file.sync_data().map_err(failed("syncing", &self.path))
    }

    /// Rewrites the commit file as if it came from an earlier boot, so that tests can simulate a power cut.
    pub fn simulate_reboot(path: &Path) -> Result<(), DiskError> {
        let Some(record) = Record::read(path)? else { return Ok(()) };
        fs::write(path, Record { boot: UNKNOWN_BOOT, ..record }.encode()).map_err(failed("writing", path))
    }

    fn update(&self, change: impl FnOnce(&mut Record)) -> Result<(), DiskError> {
        let mut record = self.record.lock().unwrap_or_else(PoisonError::into_inner);
        change(&mut record);
        self.file.write_all_at(&record.encode(), 0).map_err(failed("writing", &self.path))
    }
}

impl Record {
    fn read(path: &Path) -> Result<Option<Self>, DiskError> {
        let mut bytes = [0; RECORD_BYTES];
        match File::open(path).and_then(|mut file| file.read_exact(&mut bytes)) {
            Ok(()) => Ok(Self::decode(&bytes)),
            Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::UnexpectedEof) => Ok(None),
            Err(error) => Err(failed("reading", path)(error)),
        }
    }

    fn encode(&self) -> Vec<u8> {
        let mut bytes = [MAGIC.as_slice(), &self.log, &self.boot].concat();
        for end in [self.written, self.synced] {
            bytes.extend(end.segment.to_le_bytes());
            bytes.extend(end.at.to_le_bytes());
        }
        bytes.extend(checksum(&bytes).to_le_bytes());
        bytes
    }

    fn decode(bytes: &[u8; RECORD_BYTES]) -> Option<Self> {
        let (body, stored) = bytes.split_last_chunk()?;
        if checksum(body) != u32::from_le_bytes(*stored) {
            return None;
        }
        let (log, rest) = body.strip_prefix(MAGIC)?.split_first_chunk()?;
        let (boot, rest) = rest.split_first_chunk()?;
        let (written, rest) = decode_end(rest)?;
        Some(Self { log: *log, boot: *boot, written, synced: decode_end(rest)?.0 })
    }
}

fn decode_end(bytes: &[u8]) -> Option<(LogEnd, &[u8])> {
    let (segment, rest) = bytes.split_first_chunk()?;
    let (at, rest) = rest.split_first_chunk()?;
    Some((LogEnd { segment: u32::from_le_bytes(*segment), at: u64::from_le_bytes(*at) }, rest))
}

fn checksum(bytes: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(bytes);
    hasher.finalize()
}

/// Returns the kernel's boot id, or `None` if `/proc` is hidden. Every process start then counts as a reboot.
fn boot_id() -> Option<BootId> {
    fs::read("/proc/sys/kernel/random/boot_id").ok()?.first_chunk().copied()
}

fn failed<'a>(action: &'static str, path: &'a Path) -> impl FnOnce(io::Error) -> DiskError + 'a {
    move |source| DiskError::Io { action, path: path.to_owned(), source }
}

const MAGIC: &[u8; 8] = b"TDMCOMT1";
const RECORD_BYTES: usize = 88;
const UNKNOWN_BOOT: BootId = [0; 36];

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use {super::*, tempfile::TempDir};

    const LOG: LogId = [7; 16];

    fn end(at: u64) -> LogEnd {
        LogEnd { segment: 3, at }
    }

    #[test]
    fn a_log_must_reach_the_last_write_in_this_boot_and_the_last_sync_after_a_reboot() {
        let folder = TempDir::new().unwrap();
        let path = folder.path().join("committed");
        assert_eq!(CommitFile::required_end(&path, LOG).unwrap(), None);
        let file = CommitFile::create(&path, LOG, end(10)).unwrap();
        file.set_written(end(30)).unwrap();
        file.set_synced(end(20)).unwrap();
        assert_eq!(CommitFile::required_end(&path, LOG).unwrap(), Some(end(30)));
        assert_eq!(CommitFile::required_end(&path, [8; 16]).unwrap(), None, "it belongs to another log");
        CommitFile::simulate_reboot(&path).unwrap();
        assert_eq!(CommitFile::required_end(&path, LOG).unwrap(), Some(end(20)));
    }

    #[test]
    fn a_damaged_file_gives_no_position() {
        let folder = TempDir::new().unwrap();
        let path = folder.path().join("committed");
        CommitFile::create(&path, LOG, end(10)).unwrap();
        let good = fs::read(&path).unwrap();
        for at in 0..good.len() {
            let mut flipped = good.clone();
            flipped[at] ^= 1 << (at % 8);
            for bytes in [&flipped[..], &good[..at]] {
                fs::write(&path, bytes).unwrap();
                assert_eq!(CommitFile::required_end(&path, LOG).unwrap(), None, "byte {at}");
            }
        }
    }
}

//! The release log, to which a machine appends each vote and shred before sending it. The kernel keeps completed writes
//! when the process is killed, so the log misses nothing that was sent.
//!
//! A record is kind u8 | Unix nanoseconds u64 | length u32 | payload, in little-endian. Kinds 3 (vote transaction), 4
//! (own shred) and 5 (Alpenglow vote message) begin with the vote store position: store u64 | term u64 | revision u64.
//! Older versions wrote kinds 1 and 2, which are 3 and 4 without the position.

use {
    crate::bytes::Reader,
    std::{
        fs::{File, OpenOptions},
        io::{self, BufReader, Read, Write},
        path::{Path, PathBuf},
    },
};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RecordKind {
    Vote = 1,
    Shred = 2,
    /// An Alpenglow vote message. A log record of this kind must have a `position`.
    AlpenglowVote = 3,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Record {
    pub kind: RecordKind,
    pub unix_nanos: u64,
    /// The vote store write that authorized this vote or shred, or `None` in logs of older versions.
    pub position: Option<RecordPosition>,
    pub bytes: Vec<u8>,
}

/// The identifier of the vote store write that allowed a vote or shred to be sent. Its claim number (`term`) and
/// revision give the true order of votes, regardless of clock skew and of delays in sending.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RecordPosition {
    pub store: u64,
    pub term: u64,
    pub revision: u64,
}

#[derive(Debug, thiserror::Error)]
pub enum LogError {
    #[error("release log {}: {source}", path.display())]
    Io { path: PathBuf, source: io::Error },
    #[error("release log {}: not a record at byte {offset}", path.display())]
    Malformed { path: PathBuf, offset: usize },
}

/// The writer of the log in which a machine records each vote and shred before sending it.
pub struct ReleaseLog {
    file: File,
    torn: u64,
}

impl ReleaseLog {
    /// Opens or creates the log. A half-written last record is truncated, since it would make later ones unreadable.
    pub fn append(path: &Path) -> Result<Self, LogError> {
        let io = |source| LogError::Io { path: path.to_owned(), source };
        let file = OpenOptions::new().read(true).create(true).append(true).open(path).map_err(io)?;
        let length = file.metadata().map_err(io)?.len();
        let whole = whole_bytes(path, &file, length)?;
        if whole < length {
            file.set_len(whole).and_then(|()| file.sync_all()).map_err(io)?;
        }
        Ok(Self { file, torn: length - whole })
    }

    /// Returns how many bytes of a half-written record were truncated when the log was opened.
    pub fn torn(&self) -> u64 {
        self.torn
    }

    /// Appends one record, without syncing the file.
    pub fn write(
        &mut self,
        kind: RecordKind,
        unix_nanos: u64,
        position: Option<RecordPosition>,
        bytes: &[u8],
    ) -> io::Result<()> {
        let place = position.map_or(Vec::new(), |RecordPosition { store, term, revision }| {
            [store, term, revision].iter().flat_map(|number| number.to_le_bytes()).collect()
        });
        let length = u32::try_from(place.len() + bytes.len()).map_err(io::Error::other)?;
        let mut record = Vec::with_capacity(HEADER_BYTES as usize + length as usize);
        record.push(kind as u8 + if position.is_some() { PLACED } else { 0 });
        record.extend_from_slice(&unix_nanos.to_le_bytes());
        record.extend_from_slice(&length.to_le_bytes());
        record.extend_from_slice(&place);
        record.extend_from_slice(bytes);
        self.file.write_all(&record)
    }
}

/// Reads a log of sent votes and shreds. A truncated last record is ignored, because its content was never sent.
pub fn read_log(path: &Path) -> Result<Vec<Record>, LogError> {
    let bytes = std::fs::read(path).map_err(|source| LogError::Io { path: path.to_owned(), source })?;
    let mut reader = Reader(&bytes);
    let mut records = Vec::new();
    while !reader.0.is_empty() {
        let offset = bytes.len() - reader.0.len();
        let Some((kind, unix_nanos, length)) = header(&mut reader) else { break };
        let malformed = || LogError::Malformed { path: path.to_owned(), offset };
        let (kind, is_placed) = kind_of(kind).ok_or_else(malformed)?;
        let Some(content) = reader.take(length as usize) else { break };
        let mut content = Reader(content);
        let position = if is_placed { Some(place(&mut content).ok_or_else(malformed)?) } else { None };
        records.push(Record { kind, unix_nanos, position, bytes: content.0.to_vec() });
    }
    Ok(records)
}

/// Returns the offset at which the last complete record ends. It reads only the headers.
fn whole_bytes(path: &Path, file: &File, length: u64) -> Result<u64, LogError> {
    let io = |source| LogError::Io { path: path.to_owned(), source };
    let mut reader = BufReader::new(file);
    let mut whole = 0;
    while length - whole >= HEADER_BYTES {
        let mut bytes = [0; HEADER_BYTES as usize];
        reader.read_exact(&mut bytes).map_err(io)?;
        let found = header(&mut Reader(&bytes)).filter(|(kind, ..)| kind_of(*kind).is_some());
        let Some((_, _, size)) = found else {
            let offset = usize::try_from(whole).unwrap_or(usize::MAX);
            return Err(LogError::Malformed { path: path.to_owned(), offset });
        };
        let end = whole + HEADER_BYTES + u64::from(size);
        if end > length {
            break;
        }
        reader.seek_relative(i64::from(size)).map_err(io)?;
        whole = end;
    }
    Ok(whole)
}

/// Returns whether a log of sent votes and shreds may begin with these bytes. An empty file is a valid log.
pub(crate) fn is_log_prefix(bytes: &[u8]) -> bool {
    bytes.first().is_none_or(|kind| kind_of(*kind).is_some())
}

/// Decodes a log record's first byte into its kind and whether its payload begins with a `RecordPosition`.
fn kind_of(byte: u8) -> Option<(RecordKind, bool)> {
    match byte {
        1 => Some((RecordKind::Vote, false)),
        2 => Some((RecordKind::Shred, false)),
        3 => Some((RecordKind::Vote, true)),
        4 => Some((RecordKind::Shred, true)),
        5 => Some((RecordKind::AlpenglowVote, true)),
        _ => None,
    }
}

fn place(reader: &mut Reader<'_>) -> Option<RecordPosition> {
    Some(RecordPosition { store: reader.u64()?, term: reader.u64()?, revision: reader.u64()? })
}

/// The number that is added to a log record's kind byte if its payload begins with a `RecordPosition`.
const PLACED: u8 = 2;

const HEADER_BYTES: u64 = 13;

fn header(reader: &mut Reader<'_>) -> Option<(u8, u64, u32)> {
    Some((reader.u8()?, reader.u64()?, reader.u32()?))
}

#[cfg(test)]
mod tests {
    use {super::*, std::fs};

    #[test]
    fn a_torn_last_record_is_cut_off_and_the_rest_is_read() {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("released");
        let write = |bytes: &[u8]| {
            let mut log = ReleaseLog::append(&path).expect("a log");
            log.write(RecordKind::Shred, 7, Some(RecordPosition { store: 1, term: 2, revision: 3 }), bytes)
                .expect("written");
            log.torn()
        };
        assert_eq!((write(&[1; 100]), write(&[2; 50])), (0, 0));
        let two = fs::read(&path).expect("a file");
        // A kill at any byte of the second record.
        for length in 137..two.len() {
            fs::write(&path, &two[..length]).expect("written");
            assert_eq!(write(&[3; 9]), length as u64 - 137, "cut after {length} bytes");
            let records = read_log(&path).expect("all of it can be read");
            assert_eq!(records.iter().map(|record| record.bytes.len()).collect::<Vec<_>>(), [100, 9]);
        }
        // A file that is not a release log stays unchanged.
        fs::write(&path, "an operator's notes, of which one would not want to lose a byte").expect("written");
        assert!(matches!(ReleaseLog::append(&path), Err(LogError::Malformed { offset: 0, .. })));
        assert!(fs::read_to_string(&path).expect("text").starts_with("an operator's notes"));
    }

    #[test]
    fn logs_of_older_versions_are_read_and_gone_on_with() {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("released");
        // Byte for byte what the first version wrote: a vote of three bytes at nanosecond 7.
        fs::write(&path, [1, 7, 0, 0, 0, 0, 0, 0, 0, 3, 0, 0, 0, 9, 9, 9]).expect("written");
        let position = Some(RecordPosition { store: u64::MAX, term: 5, revision: 70 });
        let mut log = ReleaseLog::append(&path).expect("a log");
        log.write(RecordKind::Vote, 8, position, &[4; 2]).expect("written");
        let expected = [
            Record { kind: RecordKind::Vote, unix_nanos: 7, position: None, bytes: vec![9; 3] },
            Record { kind: RecordKind::Vote, unix_nanos: 8, position, bytes: vec![4; 2] },
        ];
        assert_eq!(read_log(&path).expect("both"), expected);
        // This record is too short for the position that its kind requires.
        fs::write(&path, [3, 7, 0, 0, 0, 0, 0, 0, 0, 3, 0, 0, 0, 9, 9, 9]).expect("written");
        assert!(matches!(read_log(&path), Err(LogError::Malformed { offset: 0, .. })));
    }
}

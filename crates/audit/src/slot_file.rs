//! An independent reader of the blockstore's shred files (ledger/src/slot_file.rs). After a 64-byte header, each data
//! shred has a record of 1,208 bytes: checksum, source and shred. Empty and corrupt records are skipped.

use std::{
    fs::{self, File},
    io::{self, BufReader, Read},
    path::{Path, PathBuf},
};

const MAGIC: &[u8; 8] = b"TNDSHRD1";
const HEADER_BYTES: usize = 64;
const RECORD_BYTES: usize = 4 + 1 + 1203;
const EXTENSION: &str = "shreds";
/// The folder depth up to which a ledger is searched for its `<slot>.shreds` files.
const DEPTH_MAX: usize = 5;

/// Returns whether a file's first bytes have the magic number of the blockstore's per-slot shred files.
pub fn is_slot_file(first: &[u8]) -> bool {
    first.starts_with(MAGIC)
}

/// Returns the paths of the blockstore's per-slot shred files below `folder`, sorted by slot.
pub fn list(folder: &Path) -> io::Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    collect(folder, DEPTH_MAX, &mut found)?;
    found.sort();
    Ok(found.into_iter().map(|(_, path)| path).collect())
}

fn collect(folder: &Path, depth: usize, found: &mut Vec<(u64, PathBuf)>) -> io::Result<()> {
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let (path, kind) = (entry.path(), entry.file_type()?);
        if kind.is_dir() && depth > 0 {
            collect(&path, depth - 1, found)?;
        } else if kind.is_file() && path.extension().is_some_and(|extension| extension == EXTENSION) {
            let slot = path.file_stem().and_then(|stem| stem.to_str()).and_then(|stem| stem.parse().ok());
            found.extend(slot.map(|slot| (slot, path)));
        }
    }
    Ok(())
}

/// Passes each shred in one slot's blockstore file to `take`. Returns the number of shreds with a wrong checksum.
pub fn read(path: &Path, mut take: impl FnMut(&[u8])) -> io::Result<u64> {
    let mut file = BufReader::with_capacity(64 * RECORD_BYTES, File::open(path)?);
    let mut header = [0; HEADER_BYTES];
    file.read_exact(&mut header)?;
    let mut damaged = 0;
    let mut record = [0; RECORD_BYTES];
    loop {
        match file.read_exact(&mut record) {
            Ok(()) => {}
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(damaged),
            Err(error) => return Err(error),
        }
        if record.iter().all(|byte| *byte == 0) {
            continue;
        }
        let (checksum, rest) = record.split_at(4);
        let mut hasher = crc32fast::Hasher::new();
        hasher.update(rest);
        if checksum == hasher.finalize().to_le_bytes() { take(&rest[1..]) } else { damaged += 1 }
    }
}

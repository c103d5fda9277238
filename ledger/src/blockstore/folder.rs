//! The lock file and the format file of a ledger folder.

use {
    crate::error::BlockstoreError,
    std::{
        fs::{self, File, TryLockError},
        io,
        path::Path,
    },
};

/// Makes this process the only user of the ledger.
pub(super) fn lock_folder(dir: &Path) -> Result<File, BlockstoreError> {
    let path = dir.join(LOCK_FILE);
    let file = File::options().create(true).truncate(false).write(true).open(&path);
    let file = file.map_err(BlockstoreError::io("opening", &path))?;
    file.try_lock().map_err(|error| lock_error(dir, error))?;
    Ok(file)
}

/// Takes a shared lock on the ledger folder to keep writers out. Returns `None` if no writer has made a lock file.
pub(crate) fn lock_folder_shared(dir: &Path) -> Result<Option<File>, BlockstoreError> {
    let path = dir.join(LOCK_FILE);
    match File::open(&path) {
        Ok(file) => file.try_lock_shared().map(|()| Some(file)).map_err(|error| lock_error(dir, error)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(BlockstoreError::io("opening", path)(error)),
    }
}

fn lock_error(dir: &Path, error: TryLockError) -> BlockstoreError {
    match error {
        TryLockError::WouldBlock => BlockstoreError::Busy { dir: dir.to_owned() },
        TryLockError::Error(error) => BlockstoreError::io("locking", dir.join(LOCK_FILE))(error),
    }
}

/// Refuses a ledger of another format, and writes the format file of a new ledger.
pub(super) fn check_format(dir: &Path) -> Result<(), BlockstoreError> {
    let path = dir.join(FORMAT_FILE);
    if has_format(dir)? { Ok(()) } else { fs::write(&path, FORMAT).map_err(BlockstoreError::io("writing", path)) }
}

/// Refuses a ledger of another format. Returns false if the format file is missing, or empty after a crash.
pub(crate) fn has_format(dir: &Path) -> Result<bool, BlockstoreError> {
    let path = dir.join(FORMAT_FILE);
    let bytes = match fs::read(&path) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        Err(error) => return Err(BlockstoreError::io("reading", path)(error)),
    };
    match String::from_utf8_lossy(&bytes).trim() {
        FORMAT => Ok(true),
        _ if bytes.is_empty() => Ok(false),
        found => Err(BlockstoreError::Format { dir: dir.to_owned(), found: found.to_owned(), expected: FORMAT }),
    }
}

const LOCK_FILE: &str = "lock";
const FORMAT_FILE: &str = "format";
const FORMAT: &str = "tandem-ledger-1";

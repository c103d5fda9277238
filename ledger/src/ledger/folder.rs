//! What makes a folder a ledger, and this process its one writer.

use {
    crate::error::LedgerError,
    std::{
        fs::{self, File, TryLockError},
        io,
        path::{Path, PathBuf},
    },
};

pub(super) fn lock_folder(dir: &Path) -> Result<File, LedgerError> {
    let path = dir.join("lock");
    let file = File::options()
        .create(true)
        .truncate(false)
        .write(true)
        .open(&path)
        .map_err(LedgerError::io("opening", &path))?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::WouldBlock) => Err(LedgerError::Busy { dir: dir.to_owned() }),
        Err(TryLockError::Error(error)) => Err(LedgerError::io("locking", path)(error)),
    }
}

pub(super) fn check_format(dir: &Path) -> Result<(), LedgerError> {
    let path: PathBuf = dir.join("format");
    match fs::read_to_string(&path) {
        Ok(found) if found.trim() == FORMAT => Ok(()),
        // Empty: the process that made it was killed before it wrote.
        Ok(found) if !found.is_empty() => {
            Err(LedgerError::Format { dir: dir.to_owned(), found: found.trim().to_owned(), expected: FORMAT })
        }
        Ok(_) => fs::write(&path, FORMAT).map_err(LedgerError::io("writing", path)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            fs::write(&path, FORMAT).map_err(LedgerError::io("writing", path))
        }
        Err(error) => Err(LedgerError::io("reading", path)(error)),
    }
}

const FORMAT: &str = "tandem-ledger-1";

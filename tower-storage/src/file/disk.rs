//! Abstracts the file store's disk operations, so that a test can cut the power between any two.

use {
    rustix::fs::{FlockOperation, flock},
    std::{
        fs::{self, File},
        io::{self, Write},
        path::{Path, PathBuf},
    },
};

pub trait Disk: Send {
    /// Creates the folder and its missing ancestors.
    fn make_folder(&mut self, folder: &Path) -> io::Result<()>;
    /// Locks the folder until this value is dropped. Fails with `WouldBlock` if another process has the lock.
    fn enter(&mut self, folder: &Path) -> io::Result<()>;
    fn read(&mut self, path: &Path) -> io::Result<Vec<u8>>;
    /// Creates or empties the file and writes all of it.
    fn write(&mut self, path: &Path, bytes: &[u8]) -> io::Result<()>;
    /// Makes a file's content survive a power cut.
    fn sync_file(&mut self, path: &Path) -> io::Result<()>;
    fn rename(&mut self, from: &Path, to: &Path) -> io::Result<()>;
    /// Syncs a folder, so that the creations and renames of files in it survive a power cut.
    fn sync_folder(&mut self, folder: &Path) -> io::Result<()>;
}

#[derive(Default)]
pub struct RealDisk {
    entered: Option<LockedFolder>,
}

struct LockedFolder {
    path: PathBuf,
    /// The store's folder, kept open so that syncing it after a rename cannot fail for lack of file descriptors. Such a
    /// failure would leave it unknown whether the write is durable.
    folder: File,
    /// The lock file. The kernel releases the lock however the process ends.
    _lock: File,
}

impl Disk for RealDisk {
    fn make_folder(&mut self, folder: &Path) -> io::Result<()> {
        fs::create_dir_all(folder)
    }

    fn enter(&mut self, folder: &Path) -> io::Result<()> {
        let lock = File::options().create(true).truncate(false).write(true).open(folder.join(LOCK))?;
        flock(&lock, FlockOperation::NonBlockingLockExclusive)?;
        self.entered = Some(LockedFolder { path: folder.to_owned(), folder: File::open(folder)?, _lock: lock });
        Ok(())
    }

    fn read(&mut self, path: &Path) -> io::Result<Vec<u8>> {
        fs::read(path)
    }

    fn write(&mut self, path: &Path, bytes: &[u8]) -> io::Result<()> {
        let mut file = File::create(path)?;
        file.write_all(bytes)
    }

    fn sync_file(&mut self, path: &Path) -> io::Result<()> {
        // fsync covers the whole file, whichever handle wrote to it.
        File::options().write(true).open(path)?.sync_all()
    }

    fn rename(&mut self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn sync_folder(&mut self, folder: &Path) -> io::Result<()> {
        match &self.entered {
            Some(entered) if entered.path == folder => entered.folder.sync_all(),
            Some(_) | None => File::open(folder)?.sync_all(),
        }
    }
}

const LOCK: &str = "lock";

//! Implements the key-value store of a single machine as one file in a locked folder.
//!
//! A transaction writes the whole state to a new file, syncs it, renames it over the old one and syncs the folder
//! (agave never syncs its tower file). After any crash, the file has either the old state or the new one.

mod disk;
mod format;
mod reader;
#[cfg(test)]
mod tests;

pub use reader::FileKvReader;

use {
    crate::MemoryKv,
    disk::{Disk, RealDisk},
    std::{
        io,
        path::{Path, PathBuf},
        time::Duration,
    },
    tandem_fence::kv::{Kv, KvError, Txn, TxnReply},
    thiserror::Error,
};

#[derive(Debug, Error)]
pub enum FileKvError {
    #[error("cannot create the tower store's folder {folder}; give another with --tower")]
    Folder {
        folder: PathBuf,
        #[source]
        source: io::Error,
    },
    #[error(
        "the tower store {folder} is in use by another process; stop that validator, or give this one its own with --tower"
    )]
    Locked { folder: PathBuf },
    #[error("cannot lock the tower store {folder}; it must be on a local disk that supports flock")]
    Lock {
        folder: PathBuf,
        #[source]
        source: io::Error,
    },
    #[error("cannot read the tower store's file {file}")]
    Read {
        file: PathBuf,
        #[source]
        source: io::Error,
    },
    #[error(
        "{file} is not a tower store, or was damaged: {reason}. It is left as it is. Restore it from the machine it belongs to; or, if it is lost, move it away and see `failover recover` for the slot from which voting is safe"
    )]
    Damaged { file: PathBuf, reason: String },
    #[error("cannot write the tower store's file {file}; is the disk full?")]
    Write {
        file: PathBuf,
        #[source]
        source: io::Error,
    },
}

#[doc(alias("FileTowerStorage", "FileVoteHistoryStorage"))]
pub struct FileKv {
    folder: PathBuf,
    disk: Box<dyn Disk>,
    state: MemoryKv,
    /// The error of an earlier failed rename or fsync. The file's content is then unknown, and a second fsync would
    /// falsely report success, so every transaction fails until a new process reads the file again.
    poisoned: Option<String>,
}

impl FileKv {
    /// Opens or creates the store in `folder`. Fails if another process has it open.
    pub fn open(folder: impl Into<PathBuf>) -> Result<Self, FileKvError> {
        Self::open_on(Box::new(RealDisk::default()), folder.into(), rand::random())
    }

    /// Opens the store on `disk`. A newly created store gets the id `new_id`.
    fn open_on(mut disk: Box<dyn Disk>, folder: PathBuf, new_id: u64) -> Result<Self, FileKvError> {
        make_folder(disk.as_mut(), &folder).map_err(|source| FileKvError::Folder { folder: folder.clone(), source })?;
        disk.enter(&folder).map_err(|source| match source.kind() {
            io::ErrorKind::WouldBlock => FileKvError::Locked { folder: folder.clone() },
            _other => FileKvError::Lock { folder: folder.clone(), source },
        })?;
        let file = folder.join(STATE);
        let state = match disk.read(&file) {
            Ok(bytes) => {
                format::decode(&bytes).map_err(|error| FileKvError::Damaged { file, reason: error.to_string() })?
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                // The new store is written at once: its id must not change before the first transaction.
                let state = MemoryKv::new(new_id);
                write_durably(disk.as_mut(), &folder, &state)
                    .map_err(|(_, source)| FileKvError::Write { file, source })?;
                state
            }
            Err(source) => return Err(FileKvError::Read { file, source }),
        };
        Ok(Self { folder, disk, state, poisoned: None })
    }

    fn change(&mut self, next: MemoryKv) -> Result<(), KvError> {
        match write_durably(self.disk.as_mut(), &self.folder, &next) {
            Ok(()) => {
                self.state = next;
                Ok(())
            }
            // The old file is untouched.
            Err((WriteProgress::Nothing, error)) => {
                Err(KvError::Refused { endpoint: self.describe(), reason: error.to_string() })
            }
            Err((WriteProgress::Perhaps, error)) => {
                let reason = format!("{error}; the file must be read anew by a new process");
                self.poisoned = Some(reason.clone());
                Err(KvError::Unknown { endpoint: self.describe(), reason })
            }
        }
    }
}

impl Kv for FileKv {
    fn txn(&mut self, txn: &Txn, _deadline: Duration) -> Result<TxnReply, KvError> {
        if let Some(reason) = &self.poisoned {
            return Err(KvError::Unknown { endpoint: self.describe(), reason: reason.clone() });
        }
        let mut next = self.state.clone();
        let reply = next.apply(txn);
        if next.revision != self.state.revision {
            self.change(next)?;
        }
        Ok(reply)
    }

    fn describe(&self) -> String {
        format!("folder {}", self.folder.display())
    }
}

/// Creates the folder and syncs all its ancestors, so that a power cut cannot lose the whole store. They are synced at
/// every start, because the process that created them may have been killed first.
fn make_folder(disk: &mut dyn Disk, folder: &Path) -> io::Result<()> {
    use io::ErrorKind::{InvalidInput, PermissionDenied, ReadOnlyFilesystem};
    disk.make_folder(folder)?;
    for above in folder.ancestors().skip(1) {
        let above = if above.as_os_str().is_empty() { Path::new(".") } else { above };
        match disk.sync_folder(above) {
            // We cannot have created anything in such a folder, or it is not durable anyway.
            Err(error) if matches!(error.kind(), PermissionDenied | ReadOnlyFilesystem | InvalidInput) => {}
            synced => synced?,
        }
    }
    Ok(())
}

/// The effect that a failed write has had on the store's file.
enum WriteProgress {
    Nothing,
    /// It is unknown whether the new store file has replaced the old one, and whether it would survive a power cut.
    Perhaps,
}

fn write_durably(disk: &mut dyn Disk, folder: &Path, state: &MemoryKv) -> Result<(), (WriteProgress, io::Error)> {
    let (new, file) = (folder.join(NEW), folder.join(STATE));
    let nothing = |error| (WriteProgress::Nothing, error);
    let perhaps = |error| (WriteProgress::Perhaps, error);
    disk.write(&new, &format::encode(state)).map_err(nothing)?;
    disk.sync_file(&new).map_err(nothing)?;
    disk.rename(&new, &file).map_err(perhaps)?;
    disk.sync_folder(folder).map_err(perhaps)
}

const STATE: &str = "tower-store";
const NEW: &str = "tower-store.new";

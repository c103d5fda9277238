//! Atomic, durable file writes, and locks that keep two processes from using the same folder.

use {
    std::{
        collections::BTreeSet,
        fs::{self, File, OpenOptions, TryLockError},
        io::{self, Read, Seek, Write},
        os::unix::fs::OpenOptionsExt,
        path::{Path, PathBuf},
        process,
    },
    thiserror::Error,
};

#[derive(Debug, Error)]
pub enum DiskError {
    #[error("{action} {}: {source}{}", path.display(), disk_remedy(source))]
    Io { action: &'static str, path: PathBuf, source: io::Error },
    #[error(
        "folder {} is in use by another process{}: stop that one, or give this one a folder of its own",
        folder.display(), holder_text(holder)
    )]
    Locked { folder: PathBuf, holder: Option<u32> },
}

/// Replaces the content of `path` atomically and durably: it writes and syncs a temporary file, renames it, and syncs
/// the folder. Only the owner can read the file. A path must have one writer at a time.
pub fn write_durably(path: &Path, bytes: &[u8]) -> Result<(), DiskError> {
    let folder = parent(path);
    let mut name = path.file_name().unwrap_or_default().to_owned();
    name.push(".new");
    let beside = folder.join(name);
    let doing = |action, path: &Path| {
        let path = path.to_owned();
        move |source| DiskError::Io { action, path, source }
    };
    let mut file = OpenOptions::new()
        .write(true)
        .create(true)
        .truncate(true)
        .mode(0o600)
        .open(&beside)
        .map_err(doing("creating", &beside))?;
    file.write_all(bytes).map_err(doing("writing", &beside))?;
    file.sync_all().map_err(doing("making durable", &beside))?;
    fs::rename(&beside, path).map_err(doing("putting in place", path))?;
    sync_folder(&folder)
}

/// Syncs a folder, so that the files created or renamed in it survive a crash.
pub fn sync_folder(folder: &Path) -> Result<(), DiskError> {
    let sync = || File::open(folder)?.sync_all();
    sync().map_err(|source| DiskError::Io { action: "making durable", path: folder.to_owned(), source })
}

/// Syncs each file and the two folders above it, so that content and path survive a crash. Missing files are skipped.
pub fn sync_files(paths: impl IntoIterator<Item = PathBuf>) -> Result<(), DiskError> {
    let mut folders = BTreeSet::new();
    for path in paths {
        match File::open(&path).and_then(|file| file.sync_data()) {
            Ok(()) => folders.extend([parent(&path), parent(&parent(&path))]),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(source) => return Err(DiskError::Io { action: "making durable", path, source }),
        }
    }
    folders.iter().try_for_each(|folder| sync_folder(folder))
}

/// A lock on a folder. It is released when it is dropped, or by the kernel when the process ends.
#[derive(Debug)]
pub struct FolderLock {
    _file: Option<File>,
    folder: PathBuf,
}

impl FolderLock {
    /// Locks the folder exclusively, and creates it if it is missing. Fails if another process has locked it.
    pub fn acquire(folder: &Path) -> Result<Self, DiskError> {
        let path = folder.join(LOCK_NAME);
        let doing = |action| {
            let path = path.clone();
            move |source| DiskError::Io { action, path, source }
        };
        fs::create_dir_all(folder).map_err(doing("making the folder of"))?;
        let mut file = OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .open(&path)
            .map_err(doing("opening"))?;
        explain_lock(file.try_lock(), &file, folder)?;
        // The pid is only for the error message of a second process. The kernel enforces the lock.
        let note = |file: &mut File| {
            file.set_len(0)?;
            file.rewind()?;
            writeln!(file, "{}", process::id())
        };
        note(&mut file).map_err(doing("writing"))?;
        Ok(Self { _file: Some(file), folder: folder.to_owned() })
    }

    /// Takes a shared lock on the folder to keep writers out. If it has no lock file, nothing is locked or created.
    pub fn acquire_shared(folder: &Path) -> Result<Self, DiskError> {
        let path = folder.join(LOCK_NAME);
        let file = match File::open(&path) {
            Ok(file) => explain_lock(file.try_lock_shared(), &file, folder).map(|()| Some(file))?,
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            Err(source) => return Err(DiskError::Io { action: "opening", path, source }),
        };
        Ok(Self { _file: file, folder: folder.to_owned() })
    }

    /// Returns the locked folder.
    pub fn folder(&self) -> &Path {
        &self.folder
    }
}

/// Turns a failed attempt to lock `folder` into an error that names the process that holds the lock.
fn explain_lock(attempt: Result<(), TryLockError>, mut file: &File, folder: &Path) -> Result<(), DiskError> {
    attempt.map_err(|error| match error {
        TryLockError::WouldBlock => {
            let mut holder = String::new();
            let _unknown_holder = file.read_to_string(&mut holder);
            // A reader does not write its pid, so the file may name a writer that has exited.
            let holder = holder.trim().parse().ok().filter(|pid| Path::new(&format!("/proc/{pid}")).exists());
            DiskError::Locked { folder: folder.to_owned(), holder }
        }
        TryLockError::Error(source) => DiskError::Io { action: "locking", path: folder.join(LOCK_NAME), source },
    })
}

fn parent(path: &Path) -> PathBuf {
    match path.parent() {
        Some(folder) if !folder.as_os_str().is_empty() => folder.to_owned(),
        Some(_) | None => PathBuf::from("."),
    }
}

/// Returns whether the error means a lack of space, so that a retry may succeed later.
pub fn is_disk_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded | io::ErrorKind::FileTooLarge)
}

/// Returns advice to append to the message of a file error, or an empty string if there is none.
pub fn disk_remedy(error: &io::Error) -> &'static str {
    match error.kind() {
        io::ErrorKind::PermissionDenied => "; this user needs write access there",
        // A systemd unit with ProtectSystem=strict sees every disk as read-only.
        io::ErrorKind::ReadOnlyFilesystem => {
            "; it is read-only here: under systemd name the folder in the unit's ReadWritePaths= (systemctl edit tandem-validator), else check how the disk is mounted"
        }
        io::ErrorKind::NotFound => "; the folder does not exist",
        _full if is_disk_full(error) => "; free space on that disk",
        _other => "",
    }
}

fn holder_text(holder: &Option<u32>) -> String {
    holder.map_or_else(String::new, |pid| format!(" (pid {pid})"))
}

const LOCK_NAME: &str = "tandem.lock";

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use {super::*, tempfile::TempDir};

    #[test]
    fn content_is_replaced_whole_and_nothing_is_left_beside_it() {
        let folder = TempDir::new().unwrap();
        let path = folder.path().join("tower.bin");
        for content in [b"first, and longer".as_slice(), b"second", b""] {
            write_durably(&path, content).unwrap();
            assert_eq!(fs::read(&path).unwrap(), content);
        }
        let names: Vec<_> = fs::read_dir(&folder).unwrap().map(|entry| entry.unwrap().file_name()).collect();
        assert_eq!(names, ["tower.bin"]);
    }

    #[test]
    fn a_crash_before_the_rename_leaves_the_old_content() {
        let folder = TempDir::new().unwrap();
        let path = folder.path().join("tower.bin");
        write_durably(&path, b"old").unwrap();
        fs::write(folder.path().join("tower.bin.new"), b"half of a lon").unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"old");
        write_durably(&path, b"new").unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"new");
    }

    #[test]
    fn errors_name_the_path_and_the_remedy() {
        let folder = TempDir::new().unwrap();
        let missing = folder.path().join("none").join("tower.bin");
        let error = write_durably(&missing, b"x").unwrap_err().to_string();
        assert!(error.contains("none/tower.bin.new") && error.contains("does not exist"), "{error}");
    }

    #[test]
    fn a_folder_belongs_to_one_and_the_other_is_told_to_whom() {
        let folder = TempDir::new().unwrap();
        let path = folder.path().join("ledger");
        let lock = FolderLock::acquire(&path).unwrap();
        assert_eq!(lock.folder(), path);
        let error = FolderLock::acquire(&path).unwrap_err();
        assert!(matches!(error, DiskError::Locked { holder: Some(pid), .. } if pid == process::id()), "{error}");
        let text = error.to_string();
        assert!(text.contains(&path.display().to_string()) && text.contains("stop that one"), "{text}");
        drop(lock);
        FolderLock::acquire(&path).expect("free again");
    }

    #[test]
    fn what_cannot_be_written_is_told_with_what_helps() {
        for (kind, part) in [
            (io::ErrorKind::ReadOnlyFilesystem, "ReadWritePaths="),
            (io::ErrorKind::PermissionDenied, "write access"),
            (io::ErrorKind::StorageFull, "free space"),
        ] {
            let error =
                DiskError::Io { action: "writing", path: "/mnt/accounts".into(), source: kind.into() }.to_string();
            assert!(error.contains("/mnt/accounts") && error.contains(part), "{error}");
        }
    }
}

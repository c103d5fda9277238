//! Reads, replaces and sets aside agave's vote history or tower file.

use {
    rustix::fs::{CWD, RenameFlags, renameat_with},
    std::{
        fs::{self, File},
        io::{self, Write},
        os::unix::fs::OpenOptionsExt,
        path::{Path, PathBuf},
    },
    tandem_env::sync_folder,
};

/// A vote file that is replaced before each vote, atomically and without a sync.
///
/// ext4 writes a file out when it is renamed over another, which takes as long as a sync. The two names are therefore
/// exchanged. That also shows whether the replaced file was ours, so a file that was copied in is not destroyed.
pub(super) struct CurrentFile {
    path: PathBuf,
    /// The name of the next version, and of the previous one until it is removed.
    next_path: PathBuf,
    next: Option<File>,
    written: Vec<u8>,
    /// The content that the replaced file should have, while it is under `next_path`.
    replaced: Option<Vec<u8>>,
}

impl CurrentFile {
    /// Creates the writer, without touching a file.
    pub fn new(path: PathBuf) -> Self {
        Self { next_path: path.with_extension("bin.next"), path, next: None, written: Vec::new(), replaced: None }
    }

    /// Replaces the file. After a failure it sets the previous version aside, because that lacks the coming vote.
    pub fn replace(&mut self, bytes: &[u8]) -> Result<(), String> {
        let Err(error) = self.exchange(bytes) else { return Ok(()) };
        if self.path.is_file() {
            set_aside(&self.path).map_err(|reason| format!("{reason}; never give that file to agave"))?;
        }
        Err(format!("{} cannot be kept current, and is left out: {error}", self.path.display()))
    }

    /// Removes the previous version and creates the next, so that the next vote waits for neither.
    pub fn prepare(&mut self) {
        // An error comes again in `replace`, which reports it.
        self.next = self.take_next().ok();
    }

    fn exchange(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.take_next()?.write_all(bytes)?;
        let previous = std::mem::replace(&mut self.written, bytes.to_vec());
        if self.path.is_file() && renameat_with(CWD, &self.next_path, CWD, &self.path, RenameFlags::EXCHANGE).is_ok() {
            self.replaced = Some(previous);
            return Ok(());
        }
        // This is the first version, or the file system cannot exchange names.
        self.keep_if_foreign(&self.path, &previous)?;
        fs::rename(&self.next_path, &self.path)
    }

    fn take_next(&mut self) -> io::Result<File> {
        if let Some(file) = self.next.take() {
            return Ok(file);
        }
        if let Some(expected) = self.replaced.take() {
            self.keep_if_foreign(&self.next_path, &expected)?;
        }
        // A tool may still be reading the previous version, so that file is never written again.
        let _ = fs::remove_file(&self.next_path);
        File::options().write(true).create_new(true).mode(0o600).open(&self.next_path)
    }

    fn keep_if_foreign(&self, found: &Path, expected: &[u8]) -> io::Result<()> {
        if found.is_file() && !read(found).is_ok_and(|bytes| bytes == expected) {
            fs::rename(found, self.path.with_extension(SUPERSEDED))?;
            tracing::warn!("{} was replaced while this node votes; that copy is now *.superseded", self.path.display());
        }
        Ok(())
    }
}

impl Drop for CurrentFile {
    fn drop(&mut self) {
        // The next owner removes a file that is left over.
        let _ = self.take_next().and_then(|_| fs::remove_file(&self.next_path));
    }
}

/// Reads a vote file of limited size.
pub(super) fn read(path: &Path) -> io::Result<Vec<u8>> {
    // Reading a named pipe would block the store worker.
    if !fs::metadata(path)?.is_file() {
        return Err(io::Error::other("it is not a regular file"));
    }
    tandem_env::limits::read_file(path, FILE_BYTES_MAX)
}

/// Durably renames the vote file at `path` to `*.superseded`, if it exists.
pub(super) fn set_aside(path: &Path) -> Result<(), String> {
    let aside = path.with_extension(SUPERSEDED);
    let failed = |error: &dyn std::fmt::Display| format!("the outdated {} cannot be renamed: {error}", path.display());
    if fs::symlink_metadata(path).is_err_and(|error| error.kind() == io::ErrorKind::NotFound) {
        return Ok(());
    }
    fs::rename(path, &aside).map_err(|error| failed(&error))?;
    sync_folder(path.parent().unwrap_or(path)).map_err(|error| failed(&error))?;
    tracing::info!("{} is renamed to *.superseded: it is outdated, or will be with the next vote", path.display());
    Ok(())
}

/// Renames agave's vote file to `*.superseded`. Undoes that if it has changed since it was read as `judged`.
pub(super) fn set_aside_unless_changed(path: &Path, judged: &[u8]) -> Result<(), String> {
    set_aside(path)?;
    let aside = path.with_extension(SUPERSEDED);
    if read(&aside).is_ok_and(|bytes| bytes != judged) && !path.exists() {
        fs::rename(&aside, path).map_err(|error| format!("{} cannot be renamed back: {error}", aside.display()))?;
    }
    Ok(())
}

const SUPERSEDED: &str = "bin.superseded";
/// The largest agave vote history or tower file that is read. A history reaches 20 MB after 1,000 unfinalized slots.
const FILE_BYTES_MAX: u64 = 64 << 20;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reader_keeps_its_version_a_copy_survives_and_a_failure_leaves_no_stale_file() -> io::Result<()> {
        let folder = tempfile::tempdir()?;
        let [path, next, aside] = ["a.bin", "a.bin.next", "a.bin.superseded"].map(|name| folder.path().join(name));
        let mut file = CurrentFile::new(path.clone());
        let mut vote = |text: &str| file.replace(text.as_bytes()).map(|()| file.prepare()).map_err(io::Error::other);
        vote("1")?;
        let reader = File::open(&path)?;
        ["2", "3"].into_iter().try_for_each(&mut vote)?;
        assert_eq!([io::read_to_string(reader)?, fs::read_to_string(&path)?], ["1", "3"]);
        assert!(!aside.exists());

        fs::write(&path, "copied in")?;
        vote("4")?;
        assert_eq!([fs::read_to_string(&aside)?, fs::read_to_string(&path)?], ["copied in", "4"]);

        fs::remove_file(&next)?;
        assert!(vote("5").is_err() && !path.exists());
        vote("6")?;
        drop(file);
        assert!(path.exists() && !next.exists());
        Ok(())
    }
}

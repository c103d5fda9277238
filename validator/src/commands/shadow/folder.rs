//! Manages the folder that `validator shadow` writes all its files to, and refuses a real validator's ledger folder.

use {
    std::{
        fs::{self, File},
        io::{self, Read, Seek, SeekFrom},
        path::{Path, PathBuf},
    },
    tandem_env::{
        FolderLock,
        exit::{Failure, Status},
    },
};

pub const LEDGER: &str = "ledger";
pub const LOG: &str = "shadow.log";
pub const REPORT_TEXT: &str = "report.txt";
pub const REPORT_JSON: &str = "report.json";
/// This file marks a folder as created by `validator shadow`.
const MARKER: &str = "tandem-shadow";
/// File names that identify a real Tandem or agave ledger folder, which `validator shadow` refuses to use.
const LEDGER_FILES: [&str; 3] = ["admin.rpc", "genesis-hash", "rocksdb"];

/// The working folder of `validator shadow`, locked by this process.
pub struct Folder {
    path: PathBuf,
    _lock: FolderLock,
}

impl Folder {
    /// Creates or reuses a working folder of `validator shadow`. Refuses any other folder before writing to it.
    pub fn open(path: &Path) -> Result<Self, Failure> {
        let failed = |error: io::Error| {
            Failure::failed(format!("--dir {}: {error}", path.display())).remedy("choose a folder that you can write")
        };
        if let Some(reason) = refusal(path).map_err(failed)? {
            return Err(Failure::refused(format!("--dir {}: {reason}", path.display()))
                .remedy("give --dir a new or empty folder outside any validator's ledger"));
        }
        fs::create_dir_all(path).map_err(failed)?;
        let note = "`validator shadow` created this folder. You can delete it when no run is using it.\n";
        fs::write(path.join(MARKER), note).map_err(failed)?;
        let lock = FolderLock::acquire(path).map_err(|error| Failure::caused(Status::Failed, &error))?;
        // If this run is killed, the report of an earlier one must not pass for its result.
        for report in [REPORT_TEXT, REPORT_JSON].map(|name| path.join(name)).iter().filter(|report| report.exists()) {
            fs::remove_file(report).map_err(failed)?;
        }
        Ok(Self { path: path.to_owned(), _lock: lock })
    }

    /// Returns the absolute path of the folder.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the node's newest log message without its time, level and module.
    pub fn last_log_message(&self) -> Option<String> {
        let mut log = File::open(self.path.join(LOG)).ok()?;
        log.seek(SeekFrom::Start(log.metadata().ok()?.len().saturating_sub(LOG_TAIL_BYTES))).ok()?;
        let mut tail = Vec::new();
        log.take(LOG_TAIL_BYTES).read_to_end(&mut tail).ok()?;
        Some(String::from_utf8_lossy(&tail).lines().last()?.split_once(": ")?.1.to_owned())
    }
}

fn refusal(path: &Path) -> io::Result<Option<String>> {
    let existing = path.ancestors().find(|folder| folder.exists()).unwrap_or(path).canonicalize()?;
    let is_ledger = |folder: &&Path| LEDGER_FILES.iter().any(|name| folder.join(name).exists());
    if let Some(ledger) = existing.ancestors().find(is_ledger) {
        return Ok(Some(format!("{} is a validator's ledger", ledger.display())));
    }
    if !path.exists() {
        // The checks above cannot see where `..` leads from a folder that does not exist yet.
        let unresolved = path.ancestors().take_while(|folder| !folder.exists()).any(|folder| folder.ends_with(".."));
        return Ok(unresolved.then(|| "it has `..` after a folder that does not exist".to_owned()));
    }
    let entries = fs::read_dir(path)?.collect::<Result<Vec<_>, _>>()?;
    // A freshly formatted disk has this one entry.
    if entries.iter().any(|entry| entry.file_name() != "lost+found") && !path.join(MARKER).is_file() {
        return Ok(Some("it is not empty, and no earlier shadow run created it".to_owned()));
    }
    let link = entries.iter().map(fs::DirEntry::path).find(|entry| entry.is_symlink());
    Ok(link.map(|link| format!("{} is a symbolic link, which could lead to a validator's files", link.display())))
}

const LOG_TAIL_BYTES: u64 = 4_096;

#[cfg(test)]
mod tests {
    use super::*;

    fn status(path: &Path) -> Option<Status> {
        Folder::open(path).err().map(|failure| failure.status)
    }

    #[test]
    fn a_folder_is_reused_by_one_run_at_a_time_and_without_the_old_report() {
        let top = tempfile::tempdir().unwrap();
        let path = top.path().join("new/shadow");
        let first = Folder::open(&path).unwrap();
        fs::write(path.join(REPORT_JSON), "{}").unwrap();
        assert_eq!(status(&path), Some(Status::Failed));
        assert!(path.join(REPORT_JSON).exists());
        drop(first);
        assert_eq!(status(&path), None);
        assert!(!path.join(REPORT_JSON).exists());
    }

    #[test]
    fn a_validators_files_are_refused_and_left_unchanged() {
        let top = tempfile::tempdir().unwrap();
        let (home, shadow) = (top.path().join("home"), top.path().join("shadow"));
        let ledger = home.join(LEDGER);
        fs::create_dir_all(ledger.join("rocksdb")).unwrap();
        drop(Folder::open(&shadow).unwrap());
        std::os::unix::fs::symlink(&ledger, shadow.join(LEDGER)).unwrap();
        std::os::unix::fs::symlink(&ledger, top.path().join("link")).unwrap();
        let [through_link, through_parent] = ["link/new", "missing/../home"].map(|path| top.path().join(path));
        for path in [&home, &ledger, &ledger.join("new/folder"), &shadow, &through_link, &through_parent] {
            assert_eq!(status(path), Some(Status::Refused), "{}", path.display());
        }
        assert_eq!([&home, &ledger].map(|folder| fs::read_dir(folder).unwrap().count()), [1, 1]);
    }
}

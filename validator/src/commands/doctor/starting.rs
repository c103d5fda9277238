//! Detects a validator that is still starting, for `doctor`. It has locked its ledger but does not report status yet.

use {
    super::Finding,
    crate::args::{Cli, RunArgs},
    clap::CommandFactory,
    std::{
        ffi::OsStr,
        fs,
        os::unix::{ffi::OsStrExt, net::UnixStream},
        path::Path,
    },
    tandem_admin::startup::StartupReport,
    tandem_genesis::GENESIS_FILE,
};

/// Returns the process id of the validator that is starting with this ledger.
///
/// It looks for a process that has the ledger's lock file open, as testing the lock could make that start fail.
pub fn process(ledger: &Path) -> Option<u32> {
    let answers = UnixStream::connect(tandem_admin::usable_socket_path(ledger).ok()?).is_ok();
    if answers && StartupReport::ask(ledger).is_none() {
        return None;
    }
    let lock = ledger.join("lock").canonicalize().ok()?;
    let holds_lock = |pid: &u32| {
        let mut files = fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten().flatten();
        files.any(|file| fs::read_link(file.path()).is_ok_and(|target| target == lock))
    };
    let pids = fs::read_dir("/proc").ok()?.flatten().filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    pids.filter(holds_lock).find(|pid| is_a_start(*pid))
}

/// Returns whether the process is a validator, because commands such as `ledger replay` lock the ledger too.
fn is_a_start(pid: u32) -> bool {
    let Ok(words) = fs::read(format!("/proc/{pid}/cmdline")) else { return false };
    let words = words.strip_suffix(b"\0").unwrap_or(&words).split(|byte| *byte == 0).map(OsStr::from_bytes);
    let matches = Cli::command().ignore_errors(true).try_get_matches_from(words);
    matches.is_ok_and(|matches| matches!(matches.subcommand_name(), None | Some("run")))
}

/// Reports the validator's startup progress, from the validator itself or else from the files that it has written.
pub fn finding(ledger: &Path, run: &RunArgs, pid: u32) -> Finding {
    let by_files = || progress(ledger, run.archives().map_or(ledger, |folder| folder));
    let progress = StartupReport::ask(ledger).map_or_else(by_files, |report| report.to_string());
    Finding::warn(
        "validator",
        format!("starting: {progress}"),
        format!("process {pid} has locked the ledger, and takes commands once its state is loaded"),
        "wait, and run this again; the validator's log has the details",
    )
}

fn progress(ledger: &Path, snapshots: &Path) -> String {
    match download(snapshots) {
        Some(download) => download,
        None if !ledger.join(GENESIS_FILE).exists() => "fetching the genesis".to_owned(),
        None => "looking for a snapshot, or loading its state".to_owned(),
    }
}

/// Describes a snapshot download's progress from its file, `ARCHIVE.LENGTH.part` (LENGTH is `x` if unknown).
fn download(folder: &Path) -> Option<String> {
    let parts = fs::read_dir(folder).ok()?.flatten().filter_map(|entry| {
        let name = entry.file_name().into_string().ok()?;
        let (archive, length) = name.strip_suffix(".part")?.rsplit_once('.')?;
        let kind = match archive.split_once('-')?.0 {
            "snapshot" => "snapshot",
            "incremental" => "incremental snapshot",
            _other => return None,
        };
        let file = entry.metadata().ok()?;
        let percent = length.parse().ok().and_then(|length| file.len().saturating_mul(100).checked_div(length));
        let amount = percent.map_or_else(|| format!("{} MiB", file.len() >> 20), |percent| format!("{percent} %"));
        Some((file.modified().ok()?, format!("fetching the {kind}, {amount}")))
    });
    parts.max().map(|(_, text)| text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_follows_the_files_of_a_start() {
        let folder = tempfile::tempdir().unwrap();
        let ledger = folder.path();
        assert_eq!(progress(ledger, ledger), "fetching the genesis");
        fs::write(ledger.join(GENESIS_FILE), "").unwrap();
        for (name, expected) in [
            ("snapshot-9-H.tar.zst.1000.part", "fetching the snapshot, 12 %"),
            ("incremental-snapshot-9-12-H.tar.zst.x.part", "fetching the incremental snapshot, 0 MiB"),
            ("snapshot-9-H.tar.zst.0.part", "fetching the snapshot, 0 MiB"),
            ("my-notes.1000.part", "looking for a snapshot, or loading its state"),
        ] {
            fs::write(ledger.join(name), [0; 125]).unwrap();
            assert_eq!(progress(ledger, ledger), expected);
            fs::remove_file(ledger.join(name)).unwrap();
        }
    }

    #[test]
    fn a_lock_file_that_nobody_holds_is_no_start() {
        let folder = tempfile::tempdir().unwrap();
        fs::write(folder.path().join("lock"), "").unwrap();
        assert_eq!(process(folder.path()), None);
    }
}

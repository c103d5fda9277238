//! Estimates the disk space and memory that `validator shadow` needs for a cluster, and checks this machine's.

use {
    crate::commands::finding::Finding,
    std::{fs, path::Path},
    tandem_env::machine::{disk_space, format_size},
};

/// An estimate of the disk space and memory needed to follow a cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Requirements {
    pub disk_bytes: u64,
    pub memory_bytes: u64,
}

impl Requirements {
    /// Estimates disk and memory needs from a snapshot archive's size. On mainnet-beta, 109 GB unpack to about 550 GB
    /// and should need about 50 GB of memory. The disk must also hold the archive, and as much again for the ledger.
    pub fn for_snapshot(archive_bytes: u64) -> Self {
        Self {
            disk_bytes: archive_bytes.saturating_mul(7).saturating_add(BASE_BYTES),
            memory_bytes: (archive_bytes / 2).saturating_add(BASE_BYTES),
        }
    }
}

/// Compares the available disk space or memory with the need. `is_estimated` is false if the size of the snapshot is
/// unknown, so that `needed` is only a lower bound.
pub fn check(subject: &str, available: Option<u64>, needed: u64, is_estimated: bool) -> Finding {
    let watch = format!("watch the {subject} during the run");
    let Some(available) = available else {
        return Finding::warn(subject, "unknown", "the system does not report it", watch);
    };
    let fact = format!(
        "{} available, {} {} needed",
        format_size(available),
        if is_estimated { "about" } else { "at least" },
        format_size(needed)
    );
    if available < needed {
        let remedy = "use a larger machine or another --dir, or add --ignore-resource-checks to try anyway";
        Finding::fail(subject, fact, "that is too little for this cluster", remedy)
    } else if is_estimated {
        Finding::ok(subject, fact)
    } else {
        Finding::warn(subject, fact, "no node reported the size of a snapshot", watch)
    }
}

/// Returns the disk space that `validator shadow` can use: the free space plus its own old files in `folder`.
pub fn available_disk(folder: &Path) -> Option<u64> {
    Some(disk_space(folder).ok()?.free_bytes.saturating_add(size_of_folder(folder)))
}

fn size_of_folder(folder: &Path) -> u64 {
    let size = |entry: fs::DirEntry| match entry.metadata() {
        Ok(metadata) if metadata.is_dir() => size_of_folder(&entry.path()),
        metadata => metadata.map_or(0, |metadata| metadata.len()),
    };
    fs::read_dir(folder).into_iter().flatten().flatten().map(size).sum()
}

/// The bytes of disk, and of memory, that a node is assumed to need however small its snapshot is.
const BASE_BYTES: u64 = 1 << 30;

#[cfg(test)]
mod tests {
    use {super::*, crate::commands::finding::Verdict};

    #[test]
    fn a_small_machine_is_refused_for_a_snapshot_of_mainnet_size() {
        let needs = Requirements::for_snapshot(109_000_000_000);
        assert_eq!(check("memory", Some(32 << 30), needs.memory_bytes, true).verdict, Verdict::Fail);
        assert_eq!(check("memory", Some(120 << 30), needs.memory_bytes, true).verdict, Verdict::Ok);
        assert_eq!(check("disk", Some(500 << 30), needs.disk_bytes, true).verdict, Verdict::Fail);
        assert_eq!(Requirements::for_snapshot(u64::MAX).disk_bytes, u64::MAX);
    }

    #[test]
    fn a_check_without_numbers_is_never_ok() {
        assert_eq!(check("disk", None, 1, true).verdict, Verdict::Warn);
        assert_eq!(check("disk", Some(u64::MAX), 1, false).verdict, Verdict::Warn);
    }
}

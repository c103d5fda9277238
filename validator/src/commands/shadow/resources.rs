//! Disk and memory: what the machine has, what a cluster needs, and what this process uses.

use {
    crate::commands::finding::Finding,
    std::{fs, path::Path},
};

/// An estimate of what following a cluster takes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Needs {
    pub disk_bytes: u64,
    pub memory_bytes: u64,
}

impl Needs {
    /// Scales the estimates for mainnet-beta to the size of a snapshot. There, an archive of 109 GB unpacks to about
    /// 550 GB, and the node is expected to need about 50 GB of memory. One more archive's size is left for the ledger.
    pub fn for_snapshot(archive_bytes: u64) -> Self {
        Self {
            disk_bytes: archive_bytes.saturating_mul(7).saturating_add(BASE_BYTES),
            memory_bytes: (archive_bytes / 2).saturating_add(BASE_BYTES),
        }
    }
}

/// Compares what is available with what is needed. `is_estimated` is false if the size of the snapshot is unknown, so
/// that `needed` is only a lower bound.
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

/// Returns the free space of the folder's disk plus what earlier runs occupy in the folder, which is used again.
pub fn available_disk(folder: &Path) -> Option<u64> {
    let disk = rustix::fs::statvfs(folder).ok()?;
    Some(disk.f_bavail.saturating_mul(disk.f_frsize).saturating_add(size_of_folder(folder)))
}

/// Returns the memory that is available without swapping, within the limits of this process's cgroups (v2).
pub fn available_memory() -> Option<u64> {
    let machine = kilobyte_field(&fs::read_to_string("/proc/meminfo").ok()?, "MemAvailable:")?;
    let groups = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    let group = Path::new(groups.lines().find_map(|line| line.strip_prefix("0::/")).unwrap_or_default());
    let limits = group.ancestors().filter_map(|group| {
        fs::read_to_string(Path::new("/sys/fs/cgroup").join(group).join("memory.max")).ok()?.trim().parse().ok()
    });
    Some(limits.fold(machine, u64::min))
}

/// Returns the resident memory of this process, now and at its peak.
pub fn resident_memory() -> (Option<u64>, Option<u64>) {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    (kilobyte_field(&status, "VmRSS:"), kilobyte_field(&status, "VmHWM:"))
}

/// Formats a size for people.
pub fn format_size(bytes: u64) -> String {
    let (unit, name) = if bytes < 1 << 30 { (1 << 20, "MiB") } else { (1 << 30, "GiB") };
    format!("{:.1} {name}", bytes as f64 / f64::from(unit))
}

fn size_of_folder(folder: &Path) -> u64 {
    let size = |entry: fs::DirEntry| match entry.metadata() {
        Ok(metadata) if metadata.is_dir() => size_of_folder(&entry.path()),
        metadata => metadata.map_or(0, |metadata| metadata.len()),
    };
    fs::read_dir(folder).into_iter().flatten().flatten().map(size).sum()
}

fn kilobyte_field(text: &str, name: &str) -> Option<u64> {
    let value = text.lines().find_map(|line| line.strip_prefix(name))?;
    value.trim().strip_suffix(" kB")?.parse::<u64>().ok()?.checked_mul(1_024)
}

/// The allowance for a node of an empty cluster, for disk and for memory.
const BASE_BYTES: u64 = 1 << 30;

#[cfg(test)]
mod tests {
    use {super::*, crate::commands::finding::Verdict};

    #[test]
    fn a_small_machine_is_refused_for_a_snapshot_of_mainnet_size() {
        let needs = Needs::for_snapshot(109_000_000_000);
        assert_eq!(check("memory", Some(32 << 30), needs.memory_bytes, true).verdict, Verdict::Fail);
        assert_eq!(check("memory", Some(120 << 30), needs.memory_bytes, true).verdict, Verdict::Ok);
        assert_eq!(check("disk", Some(500 << 30), needs.disk_bytes, true).verdict, Verdict::Fail);
        assert_eq!(Needs::for_snapshot(u64::MAX).disk_bytes, u64::MAX);
    }

    #[test]
    fn a_check_without_numbers_is_never_ok() {
        assert_eq!(check("disk", None, 1, true).verdict, Verdict::Warn);
        assert_eq!(check("disk", Some(u64::MAX), 1, false).verdict, Verdict::Warn);
    }

    #[test]
    fn the_memory_of_this_process_and_machine_is_read() {
        assert_eq!(kilobyte_field("VmHWM:\t 9 kB\nVmRSS:\t    2 kB\n", "VmRSS:"), Some(2_048));
        let (now, peak) = resident_memory();
        assert!(now > Some(0) && peak > Some(0) && available_memory() > Some(0));
    }
}

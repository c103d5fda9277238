//! Reports how full the node's disks and etcd's quota are, and when they will be full.

use serde::{Deserialize, Serialize};

/// The name under which etcd's quota is listed among the disks.
pub const ETCD: &str = "etcd";

/// One place that the node writes to, as its status and its metrics show it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct DiskUsage {
    /// Names the data on this disk, such as `ledger`, `accounts` or `etcd`.
    pub name: String,
    /// The path, or the endpoint of the etcd member with the least room.
    pub location: String,
    pub size_bytes: u64,
    pub free_bytes: u64,
    /// Counts the seconds over which the node has measured this disk's growth.
    pub watched_seconds: u64,
    /// Forecasts the time until the disk is full. There is none in the first hour, or if the usage does not grow.
    pub full_in_seconds: Option<u64>,
    /// The rate at which the whole process has written to all disks since it was loaded. Only the ledger has it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub written_bytes_per_day: Option<u64>,
}

impl DiskUsage {
    /// Returns the free share, rounded down.
    pub fn free_percent(&self) -> u64 {
        self.free_bytes.saturating_mul(100).checked_div(self.size_bytes).unwrap_or(0)
    }

    /// Returns what an operator should be warned of. The alert rules use the same limits.
    pub fn warning(&self) -> Option<&'static str> {
        if self.free_percent() < 10 {
            return Some("it is nearly full");
        }
        self.full_in_seconds.filter(|seconds| *seconds < 7 * 86_400).map(|_| "it will be full within a week")
    }

    /// Returns what makes room in this place.
    pub fn remedy(&self) -> String {
        let make_room = format!("make room on the disk of {} (df -h {0})", self.location);
        match self.name.as_str() {
            ETCD => {
                "give etcd --auto-compaction-mode revision --auto-compaction-retention 1000, and run etcdctl defrag"
                    .to_owned()
            }
            "ledger" => format!("{make_room}; without --limit-ledger-size the ledger grows for ever"),
            _ => make_room,
        }
    }
}

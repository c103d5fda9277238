//! The metrics of the disks and of the accounts store.

use {tandem_bank::Bank, tandem_status::disks::DiskUsage, tandem_telemetry::Page};

/// Adds the metrics of each disk: its size, its free space and the estimated time until it is full.
pub fn disks(page: &mut Page, disks: &[DiskUsage]) {
    let labels: Vec<[(&str, &str); 1]> = disks.iter().map(|disk| [("disk", disk.name.as_str())]).collect();
    let mut add = |name: &str, help: &str, value: fn(&DiskUsage) -> Option<u64>| {
        let values = disks.iter().map(|disk| value(disk).map_or(f64::NAN, |value| value as f64));
        let series: Vec<(&[(&str, &str)], f64)> = labels.iter().map(|labels| &labels[..]).zip(values).collect();
        page.gauges(name, help, &series);
    };
    add("disk_size_bytes", "Size of each disk that the node writes to, and etcd's quota", |disk| Some(disk.size_bytes));
    add("disk_free_bytes", "Free space on each disk, and within etcd's quota", |disk| Some(disk.free_bytes));
    let help = "Time until each disk is full at its present growth; NaN if it does not grow, and in the first hour";
    add("disk_full_in_seconds", help, |disk| disk.full_in_seconds);
}

/// Adds the size and the counters of the accounts read cache to the metrics page.
pub fn read_cache(page: &mut Page, bank: &Bank) {
    let stats = bank.forks().accounts().rooted().read_cache_stats();
    let signed = |bytes: u64| i64::try_from(bytes).unwrap_or(i64::MAX);
    page.gauge("accounts_read_cache_bytes", "Memory that the accounts read cache uses", signed(stats.bytes));
    page.gauge(
        "accounts_read_cache_limit_bytes",
        "Memory that the accounts read cache may use",
        signed(stats.bytes_max),
    );
    page.counter("accounts_read_cache_hits", "Rooted accounts that were found in the read cache", stats.hits);
    page.counter(
        "accounts_read_cache_misses",
        "Rooted accounts that were read from disk, except for JSON-RPC",
        stats.misses,
    );
    page.counter(
        "accounts_read_cache_missed_bytes",
        "Data of the accounts that were read from disk",
        stats.missed_bytes,
    );
}

/// Adds the accounts store's write metrics: bytes written, bytes not yet flushed, and the newest durable root.
pub fn writes(page: &mut Page, bank: &Bank, durable_slot: u64) {
    let stats = bank.forks().accounts().rooted().write_stats();
    let signed = |value: u64| i64::try_from(value).unwrap_or(i64::MAX);
    page.gauge("durable_slot", "Newest root that survives a power cut", signed(durable_slot));
    page.gauge("accounts_write_cache_bytes", "Memory of the roots that are not on disk", signed(stats.unflushed_bytes));
    let help = "1 while the indexes of --account-index are being built, and requests read all accounts";
    page.gauge("account_index_building", help, stats.is_building_indexes.into());
    let causes = [("roots", stats.root_bytes), ("compaction", stats.compaction_bytes), ("index", stats.index_bytes)];
    page.counters_by("accounts_written_bytes", "Bytes that the accounts store has written", "cause", &causes);
}

//! When and how the running node writes snapshots.

use {
    crate::args::{ArchiveFormat, SnapshotArgs},
    tandem_env::exit::Failure,
    tandem_node::config::{Compression, Intervals, Retention, WriteSnapshots},
};

/// `None`: never.
pub fn read(args: &SnapshotArgs) -> Result<Option<WriteSnapshots>, Failure> {
    let (full, often) = (args.full_snapshot_interval_slots, args.snapshot_interval_slots);
    if args.no_snapshots {
        return Ok(None);
    }
    if !args.no_incremental_snapshots && full <= often {
        return Err(Failure::usage(format!(
            "--full-snapshot-interval-slots {full} is not more than --snapshot-interval-slots {often}: no incremental snapshot fits between"
        ))
        .remedy("make one of them larger or smaller, or add --no-incremental-snapshots"));
    }
    Ok(Some(WriteSnapshots {
        intervals: match args.no_incremental_snapshots {
            true => Intervals { full: often, incremental: None },
            false => Intervals { full, incremental: Some(often) },
        },
        retention: Retention {
            full_max: args.maximum_full_snapshots_to_retain,
            incremental_max: args.maximum_incremental_snapshots_to_retain,
        },
        compression: match args.snapshot_archive_format {
            ArchiveFormat::Zstd => Compression::Zstd,
            ArchiveFormat::Lz4 => Compression::Lz4,
        },
        niceness: args.snapshot_packager_niceness_adjustment,
        on_standby: args.snapshots_on_standby,
    }))
}

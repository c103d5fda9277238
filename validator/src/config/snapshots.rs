//! The settings for the snapshots that a running node writes.

use {
    crate::args::{ArchiveFormat, SnapshotArgs},
    tandem_env::exit::Failure,
    tandem_node::config::{Compression, Intervals, Retention, SnapshotConfig},
};

/// Validates the snapshot flags. Returns `None` if snapshots are turned off.
pub fn read(args: &SnapshotArgs) -> Result<Option<SnapshotConfig>, Failure> {
    let full = args.full_snapshot_interval_slots;
    // Start scripts for older versions of agave turn snapshots off with an interval of 0.
    let Some(often) = std::num::NonZero::new(args.snapshot_interval_slots).filter(|_| !args.no_snapshots) else {
        return Ok(None);
    };
    if !args.no_incremental_snapshots && full <= often {
        return Err(Failure::usage(format!(
            "--full-snapshot-interval-slots {full} is not more than --snapshot-interval-slots {often}: no incremental snapshot fits between"
        ))
        .remedy("make one of them larger or smaller, or add --no-incremental-snapshots"));
    }
    Ok(Some(SnapshotConfig {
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

#[cfg(test)]
mod tests {
    use {super::*, crate::args::Cli, clap::Parser};

    #[test]
    fn an_interval_of_zero_turns_snapshots_off() {
        let writes = |slots| {
            let cli = Cli::parse_from(["validator", "--incremental-snapshot-interval-slots", slots]);
            read(&cli.run.snapshot).unwrap().is_some()
        };
        assert_eq!([writes("0"), writes("1")], [false, true]);
    }
}

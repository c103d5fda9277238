//! Chooses memory or a scratch disk for the accounts that a ledger tool loads from a snapshot.

use {
    crate::stored_state::store_options,
    std::{env, fs, iter, path::Path, sync::Arc},
    tandem_accounts::{AccountIndex, Accounts, DiskStore, READ_CACHE_BYTES_MIN, StoreOptions},
    tandem_env::{
        exit::{Failure, Status},
        machine::{disk_space, nearest_existing},
    },
    tandem_snapshot::{SnapshotError, Source},
};

/// Returns an empty, temporary accounts store for loading the snapshot `source`. It is in the folder `scratch` if
/// given. Otherwise small snapshots use memory, and large ones the archives' folder or the system's temporary one.
pub fn scratch_accounts(source: Option<&Source>, scratch: Option<&Path>) -> Result<Accounts, Failure> {
    let archives = source.into_iter().flat_map(|source| iter::once(&source.full).chain(&source.incremental));
    let archive_bytes: u64 = archives.filter_map(|path| fs::metadata(path).ok()).map(|file| file.len()).sum();
    match (scratch, source.and_then(|source| source.full.parent())) {
        (Some(folder), _) => on_disk(folder),
        (None, Some(beside)) if archive_bytes > IN_MEMORY_ARCHIVE_BYTES_MAX => {
            let temporary = env::temp_dir();
            let mut folders = [nearest_existing(beside), temporary.as_path()];
            let needed = archive_bytes.saturating_mul(UNPACKED_RATIO);
            let lacking = |folder: &&Path| needed.saturating_sub(disk_space(folder).map_or(0, |disk| disk.free_bytes));
            folders.sort_by_cached_key(lacking);
            on_disk(folders[0]).or_else(|failure| on_disk(folders[1]).map_err(|_| failure))
        }
        (None, _) => Ok(Accounts::new()),
    }
}

/// Returns a failure if `error` came from writing the temporary accounts store, and not from a bad archive.
pub fn scratch_failure(error: &SnapshotError) -> Option<Failure> {
    matches!(error, SnapshotError::Store(_)).then(|| Failure::caused(Status::Failed, error).remedy(REMEDY))
}

fn on_disk(folder: &Path) -> Result<Accounts, Failure> {
    let options = store_options(Some(AccountIndex::default()), READ_CACHE_BYTES_MIN);
    // Large files keep mainnet's accounts within the usual limit of 1,024 open files.
    let store = DiskStore::scratch(folder, &StoreOptions { segment_bytes_min: 1 << 30, ..options });
    let store = store.map_err(|error| Failure::caused(Status::Failed, &error).remedy(REMEDY))?;
    Ok(Accounts::over(Arc::new(store)))
}

/// The size of the largest snapshot archive that is loaded into memory, where it takes about half a gigabyte.
const IN_MEMORY_ARCHIVE_BYTES_MAX: u64 = 64 << 20;
/// The assumed ratio of unpacked to compressed snapshot size. Mainnet's 109 GB unpack to about 550 GB.
const UNPACKED_RATIO: u64 = 6;
const REMEDY: &str = "give --scratch a writable folder on a disk with room for about six times the archives' size";

#[cfg(test)]
mod tests {
    use {super::*, tempfile::TempDir};

    #[test]
    fn a_large_archive_is_loaded_onto_a_disk() {
        let folder = TempDir::new().unwrap();
        let source = Source { full: folder.path().join("full"), incremental: None };
        let is_on_disk = |archive_bytes, scratch| {
            fs::File::create(&source.full).unwrap().set_len(archive_bytes).unwrap();
            scratch_accounts(Some(&source), scratch).unwrap().rooted().read_cache_stats().bytes_max > 0
        };
        assert!(!is_on_disk(1 << 20, None));
        assert!(is_on_disk(1 << 20, Some(folder.path())));
        assert!(is_on_disk(65 << 20, None));
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 1, "only the archive is there");
        let refused = scratch_accounts(None, Some(&folder.path().join("missing"))).err().unwrap();
        assert!(refused.what.contains("missing") && refused.remedy.unwrap().contains("--scratch"));
    }
}

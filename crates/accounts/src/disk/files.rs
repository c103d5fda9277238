//! File operations that the accounts log, the accounts index and the secondary indexes share.

use {
    super::StoreError,
    rustix::fs::{Advice, fadvise},
    std::{fs, fs::File, num::NonZeroU64, ops::Range, path::Path, str::FromStr},
};

/// Returns the numbers of the files that are called NUMBER.EXTENSION, in ascending order.
pub(super) fn numbered_files<N: FromStr + Ord>(folder: &Path, extension: &str) -> Result<Vec<N>, StoreError> {
    let reading = |source| StoreError::io("reading", folder)(source);
    let mut numbers = Vec::new();
    for entry in fs::read_dir(folder).map_err(reading)? {
        let path = entry.map_err(reading)?.path();
        if path.extension().is_some_and(|found| found == extension) {
            numbers.extend(path.file_stem().and_then(|stem| stem.to_str()?.parse::<N>().ok()));
        }
    }
    numbers.sort_unstable();
    Ok(numbers)
}

/// Asks the kernel to start writing a range of `file` to disk, so that a later fsync has little left to wait for. It
/// uses `POSIX_FADV_DONTNEED`, which evicts only clean pages, so newly written pages stay cached.
pub(super) fn start_writeback(file: &File, range: Range<u64>) {
    let _only_a_hint = fadvise(file, range.start, NonZeroU64::new(range.end - range.start), Advice::DontNeed);
}

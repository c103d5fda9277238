//! The errors of the blockstore's writer. Bad shreds from peers are no errors, and are counted in `InsertReport`.

use {
    std::{io, path::PathBuf},
    tandem_env::DiskError,
    tandem_types::Slot,
};

#[derive(Debug, thiserror::Error)]
pub enum BlockstoreError {
    #[error(
        "{} is used by another running validator; stop that one, or give this one a ledger folder of its own (--ledger)",
        dir.display()
    )]
    Busy { dir: PathBuf },
    #[error(
        "{} holds a ledger of format {found}, this version reads {expected}; use the version that wrote it, or an empty folder",
        dir.display()
    )]
    Format { dir: PathBuf, found: String, expected: &'static str },
    #[error("{doing} {}; check free space, permissions and the disk, then start again", path.display())]
    Io {
        doing: &'static str,
        path: PathBuf,
        #[source]
        source: io::Error,
    },
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// The slot already has or had shreds, so producing a block for it could make a slashable duplicate block.
    #[error("slot {slot} already has {what} in this ledger; another version of our block for it must not be made")]
    OwnSlotTaken { slot: Slot, what: &'static str },
    #[error("it is too late for slot {slot}, because the root has passed it and is at {root}")]
    OwnSlotPassed { slot: Slot, root: Slot },
    #[error("slot {slot} was not begun as our own before its shreds were inserted")]
    OwnSlotNotBegun { slot: Slot },
    #[error("{refused} of our own shreds of slot {slot} conflict with those in the blockstore")]
    OwnShredsRefused { slot: Slot, refused: usize },
}

impl BlockstoreError {
    pub(crate) fn io(doing: &'static str, path: impl Into<PathBuf>) -> impl FnOnce(io::Error) -> Self {
        move |source| Self::Io { doing, path: path.into(), source }
    }
}

//! The errors of the accounts store, with advice for the operator.

use {
    std::{
        fmt, io,
        path::{Path, PathBuf},
    },
    tandem_env::{DiskError, disk_remedy, is_disk_full},
    tandem_types::Pubkey,
};

#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    #[error("{action} {}: {source}{}", path.display(), disk_remedy(source))]
    Io { action: &'static str, path: PathBuf, source: io::Error },
    #[error(
        "syncing {} has failed: {source}; the disk may have lost those writes. Check the disk and its free space, and \
         start again: the node replays its blocks from the last sync",
        path.display()
    )]
    Sync { path: PathBuf, source: io::Error },
    #[error(transparent)]
    Disk(#[from] DiskError),
    #[error(
        "{} is damaged at byte {at}{}: {damage}; remove the folder of accounts, and start again from a snapshot",
        path.display(), account.map_or_else(String::new, |account| format!(", in account {account}"))
    )]
    Damaged { path: PathBuf, at: u64, account: Option<Pubkey>, damage: Damage },
    #[error(
        "{} and {} are the same segment of the accounts; give only the --accounts folders of the last run",
        first.display(), second.display()
    )]
    Twice { first: PathBuf, second: PathBuf },
    #[error("the account index in {} is damaged; the accounts themselves are not affected", path.display())]
    SecondaryDamaged { path: PathBuf },
    #[error("the accounts cannot be used any more, because {0}")]
    Unusable(&'static str),
    #[error("an account could not be read: {0}")]
    Unreadable(String),
    #[error("a note of {bytes} bytes is larger than a record can be")]
    TooLarge { bytes: usize },
    #[error("the accounts in {} were opened for reading only", folder.display())]
    ReadOnly { folder: PathBuf },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Damage {
    Checksum,
    Kind,
    Short,
    Uncommitted,
    Missing,
    /// The file is not an accounts index, or has an unsupported format version.
    Form,
}

impl StoreError {
    pub(super) fn io<'a>(action: &'static str, path: &'a Path) -> impl FnOnce(io::Error) -> Self + 'a {
        move |source| Self::Io { action, path: path.to_owned(), source }
    }

    pub(super) fn sync(path: &Path) -> impl FnOnce(io::Error) -> Self + '_ {
        move |source| Self::Sync { path: path.to_owned(), source }
    }

    pub(super) fn damaged(path: &Path, at: u64, damage: Damage) -> Self {
        Self::Damaged { path: path.to_owned(), at, account: None, damage }
    }

    pub(super) fn of_account(self, key: Pubkey) -> Self {
        match self {
            Self::Damaged { path, at, damage, .. } => Self::Damaged { path, at, account: Some(key), damage },
            other => other,
        }
    }

    /// Returns whether the disk is full. The failed call can then be retried once space is free.
    pub fn is_full(&self) -> bool {
        match self {
            Self::Io { source, .. } | Self::Disk(DiskError::Io { source, .. }) => is_disk_full(source),
            Self::Disk(DiskError::Locked { .. })
            | Self::Sync { .. }
            | Self::Damaged { .. }
            | Self::SecondaryDamaged { .. }
            | Self::Twice { .. }
            | Self::Unusable(_)
            | Self::Unreadable(_)
            | Self::ReadOnly { .. }
            | Self::TooLarge { .. } => false,
        }
    }
}

impl fmt::Display for Damage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Checksum => "the checksum differs",
            Self::Kind => "a record has an unknown kind",
            Self::Short => "it ends too early",
            Self::Uncommitted => "a batch has no commit record",
            Self::Missing => "the file is missing",
            Self::Form => "it is not an index of this version",
        })
    }
}

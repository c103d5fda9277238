//! The errors of loading a snapshot archive.

use {
    std::{fmt, io, path::PathBuf},
    tandem_accounts::StoreError,
    tandem_bank::RestoreError,
    tandem_types::Slot,
};

/// The reason why a snapshot cannot be loaded. Where one archive is at fault, the error names it.
#[derive(Debug, thiserror::Error)]
pub enum SnapshotError {
    #[error(
        "{} is not the name of a snapshot archive (snapshot-SLOT-HASH.tar.zst, incremental-snapshot-BASE-SLOT-HASH.tar.zst, or .tar.lz4)",
        .0.display()
    )]
    Name(PathBuf),
    #[error("cannot read {}", path.display())]
    Read { path: PathBuf, source: io::Error },
    #[error("snapshot archive {} is damaged or cut off: {member}; fetch it again", path.display())]
    Damaged { path: PathBuf, member: Member, source: io::Error },
    #[error("snapshot archive {} is refused: {reason}; fetch another one", path.display())]
    Refused { path: PathBuf, reason: String },
    #[error(
        "the incremental snapshot is based on slot {wanted}, the full snapshot is of slot {found}: use the pair that belongs together"
    )]
    WrongBase { wanted: Slot, found: Slot },
    #[error("the accounts of the snapshot cannot be stored")]
    Store(#[from] StoreError),
    #[error("the snapshot's content fails verification")]
    Restore(#[from] RestoreError),
    #[error(
        "the accounts of the snapshot give the hash {computed}, its file name says {named}: it was changed or mixed up; fetch another one"
    )]
    NameHash { computed: tandem_types::Hash, named: tandem_types::Hash },
}

impl SnapshotError {
    /// Returns the unusable archive, if the error shows whether the full or the incremental one is at fault.
    pub fn archive(&self) -> Option<&PathBuf> {
        match self {
            Self::Name(path) | Self::Read { path, .. } | Self::Damaged { path, .. } | Self::Refused { path, .. } => {
                Some(path)
            }
            Self::WrongBase { .. } | Self::Store(_) | Self::Restore(_) | Self::NameHash { .. } => None,
        }
    }
}

/// The part of an archive in which an error occurred.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Member {
    Archive,
    Version,
    BankFields,
    StatusCache,
    Accounts { slot: Slot, id: u64 },
}

impl fmt::Display for Member {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Archive => f.write_str("its list of members"),
            Self::Version => f.write_str("its version"),
            Self::BankFields => f.write_str("the fields of the bank"),
            Self::StatusCache => f.write_str("the status cache"),
            Self::Accounts { slot, id } => write!(f, "the accounts of slot {slot} (file {id})"),
        }
    }
}

//! The errors of reading and writing a genesis, with advice for the operator.

use std::{io, path::PathBuf};

#[derive(Debug, thiserror::Error)]
pub enum GenesisError {
    #[error(
        "no genesis in {}: neither genesis.bin nor genesis.tar.bz2 is there; copy one of them from the cluster's other \
         nodes, or make a new one", folder.display()
    )]
    Missing { folder: PathBuf },
    #[error("reading {}: check that the file exists and that this user may read it", path.display())]
    Read {
        path: PathBuf,
        #[source]
        source: io::Error,
    },
    #[error("writing {}: check that the folder exists, is writable and has space", path.display())]
    Write {
        path: PathBuf,
        #[source]
        source: io::Error,
    },
    #[error("{} is larger than {max} bytes, the genesis limit; check that this is the right file", path.display())]
    TooLarge { path: PathBuf, max: u64 },
    #[error("{} is not a genesis archive; download it again", path.display())]
    Archive {
        path: PathBuf,
        #[source]
        source: io::Error,
    },
    #[error(
        "the archive {} holds \"{entry}\", which does not belong into a genesis; download it again from a node you trust",
        path.display()
    )]
    ArchiveEntry { path: PathBuf, entry: String },
    #[error("the archive {} has no genesis.bin; download it again", path.display())]
    ArchiveEmpty { path: PathBuf },
    #[error("the genesis in {} cannot be used", path.display())]
    InFile {
        path: PathBuf,
        #[source]
        source: Box<GenesisError>,
    },
    #[error("this is not a genesis configuration (bincode of GenesisConfig): the file is damaged, fetch it again")]
    Decode(#[source] bincode::Error),
    #[error("the genesis configuration is invalid: {0}; it was not made by solana-genesis, make it again")]
    Unusable(&'static str),
}

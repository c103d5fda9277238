//! Agave's snapshot archives: the state of the cluster at one slot, in a file that travels.
//! Owns: archive names, the members of an archive and their bytes, and the checks on them.   Never knows: consensus, ledgers, networks.
//! In: `tar.zst` and `tar.lz4` files.  Out: a frozen `Bank`; and back.  Invariant: a bank comes out only if its accounts give the bank hash that the archive says.
//! Read first: `load.rs`, then `manifest.rs`, `account_file.rs`; the way back is `write.rs`.
//! Must match: agave-snapshots-4.4.0, solana-runtime-4.4.0 serde_snapshot.rs and snapshot_bank_utils.rs, solana-accounts-db-4.4.0 append_vec (protocol.md 9).

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod account_file;
mod archive;
mod chunks;
mod decode;
mod encode;
mod error;
mod load;
mod manifest;
mod name;
mod retention;
mod status_cache;
mod write;
mod write_accounts;
mod write_manifest;
mod write_members;

pub use error::{Member, SnapshotError};
pub use load::{Loaded, Progress, Source, load, load_increment, load_part, load_stream, load_to_read};
pub use name::{
    ArchiveName, Compression, Kind, find_highest, find_increment, find_newest, find_newest_upto, find_states,
    link_incremental_folder, locate,
};
pub use retention::Retention;
pub use write::{Base, Snapshot, WriteError, Written, remove_leftovers, write};

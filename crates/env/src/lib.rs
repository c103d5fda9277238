//! The ports of a node to its machine: clocks, doorbells and links between threads, durable files, entropy.
//! Owns: what touches the operating system outside networks; how a process ends and what it prints.   Never knows: any protocol.
//! Read first: `doorbell.rs`, `link.rs`.

mod clock;
mod commit_file;
mod disk;
mod doorbell;
mod entropy;
pub mod exit;
mod link;
pub mod machine;
pub mod out;
mod pulse;

pub use {
    clock::{MonotonicClock, unix_nanos, wall_clock},
    commit_file::{CommitFile, LogEnd, LogId},
    disk::{DiskError, FolderLock, disk_remedy, is_disk_full, sync_files, sync_folder, write_durably},
    doorbell::Doorbell,
    entropy::{random_instance_id, random_seed},
    link::{Drops, Owes, Refused, Rx, Tx, Waits, link},
    pulse::{Pulse, Seen},
};

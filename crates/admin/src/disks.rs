//! Lists the folders that a node writes to, and forecasts when their disks will be full.

mod leftovers;
mod trend;

pub use {
    leftovers::{LEFTOVER_REMEDY, Leftover},
    trend::{FORECAST_AFTER, Trend},
};

use std::path::{Path, PathBuf};

/// The folders and files that a node writes to.
#[derive(Clone, Debug)]
pub struct Folders {
    pub ledger: PathBuf,
    pub accounts: PathBuf,
    /// The `--accounts` folders other than the first.
    pub other_accounts: Vec<PathBuf>,
    pub snapshots: PathBuf,
    /// The folder of the vote history, or `None` if the vote history is in etcd.
    pub vote_history: Option<PathBuf>,
    pub log: Option<PathBuf>,
    pub release_log: Option<PathBuf>,
}

impl Folders {
    /// Returns the node's output paths with their labels. A log to a device or pipe fills no disk, and is left out.
    pub fn named(&self) -> Vec<(String, &Path)> {
        let all = [
            ("ledger", Some(&self.ledger)),
            ("accounts", Some(&self.accounts)),
            ("snapshots", Some(&self.snapshots)),
            ("vote_history", self.vote_history.as_ref()),
            ("log", self.log.as_ref()),
            ("release_log", self.release_log.as_ref()),
        ];
        let given = all.into_iter().filter_map(|(name, path)| Some((name.to_owned(), path?.as_path())));
        let others = self.other_accounts.iter().zip(2..).map(|(path, nth)| (format!("accounts_{nth}"), path.as_path()));
        given.chain(others).filter(|(_, path)| !path.exists() || path.is_dir() || path.is_file()).collect()
    }
}

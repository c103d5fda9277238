//! The marker file of a new cluster. It is written when the genesis is created, and removed before the first vote.
//!
//! An empty vote history can mean that the validator has never voted, or that it has lost its disk and could now
//! contradict its earlier votes. The marker proves the first case, in which it is safe to start voting.

use {
    crate::error::GenesisError,
    std::{
        fs::{self, File},
        io,
        path::{Path, PathBuf},
    },
};

const FILE: &str = "cluster-begins-here";

/// Writes the marker that lets the validator on this ledger folder start a new cluster.
pub fn mark_new_cluster(ledger: &Path) -> Result<(), GenesisError> {
    let path = ledger.join(FILE);
    let text = "The validator that starts on this folder begins the cluster. Its first vote takes this file away.\n";
    fs::write(&path, text).map_err(|source| GenesisError::Write { path, source })
}

/// The marker file of a new cluster, which exists only until the first vote from its ledger folder.
#[derive(Default, Debug)]
pub struct NewClusterMarker(Option<PathBuf>);

impl NewClusterMarker {
    /// Checks whether `ledger` has the marker file of a new cluster, without removing it.
    pub fn read(ledger: &Path) -> Self {
        Self(Some(ledger.join(FILE)).filter(|path| path.exists()))
    }

    /// Returns whether the marker exists, so that this run starts a new cluster.
    pub fn is_present(&self) -> bool {
        self.0.is_some()
    }

    /// Durably removes the file that says that this validator has never voted. Call it before sending a vote or block.
    pub fn end(&mut self) -> Result<(), GenesisError> {
        let Some(path) = &self.0 else { return Ok(()) };
        let folder = path.parent().unwrap_or(path);
        match fs::remove_file(path).and_then(|()| File::open(folder)?.sync_all()) {
            Err(source) if source.kind() != io::ErrorKind::NotFound => {
                Err(GenesisError::Write { path: path.clone(), source })
            }
            Ok(()) | Err(_) => {
                self.0 = None;
                Ok(())
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cluster_begins_until_somebody_speaks() {
        let ledger = std::env::temp_dir().join(format!("tandem-begins-{}", std::process::id()));
        fs::create_dir_all(&ledger).unwrap();
        assert!(!NewClusterMarker::read(&ledger).is_present(), "a genesis that was copied says nothing");
        mark_new_cluster(&ledger).unwrap();
        assert!(NewClusterMarker::read(&ledger).is_present());
        let mut new_cluster_marker = NewClusterMarker::read(&ledger);
        assert!(new_cluster_marker.is_present(), "a start that said nothing leaves it to the next");
        new_cluster_marker.end().unwrap();
        new_cluster_marker.end().unwrap();
        assert_eq!([new_cluster_marker.is_present(), NewClusterMarker::read(&ledger).is_present()], [false, false]);
        fs::remove_dir_all(&ledger).unwrap();
    }
}

//! Writes each vote and each shred of our blocks to `--release-log` before it is sent, for the double-signing audit.

use {
    std::{
        path::Path,
        sync::{Mutex, PoisonError},
    },
    tandem_audit::{RecordKind, ReleaseLog},
    tandem_env::{
        exit::{Failure, Status},
        unix_nanos,
    },
    tandem_fence::proofs::RecordPosition,
    tandem_genesis::NewClusterMarker,
};

pub struct ReleaseRecorder {
    log: Option<Mutex<ReleaseLog>>,
    new_cluster_marker: Mutex<NewClusterMarker>,
}

impl ReleaseRecorder {
    /// Opens the release log at `path` for appending, if one is given. A half-written last record is cut off.
    pub fn open(path: Option<&Path>, new_cluster_marker: NewClusterMarker) -> Result<Self, Failure> {
        let new_cluster_marker = Mutex::new(new_cluster_marker);
        match path {
            None => Ok(Self { log: None, new_cluster_marker }),
            Some(path) => {
                let log = ReleaseLog::append(path)
                    .map_err(|error| Failure::failed(error).remedy("choose another file with --release-log"))?;
                if log.torn() > 0 {
                    tracing::warn!(
                        file = %path.display(),
                        bytes = log.torn(),
                        "the release log ended in a half-written record, probably after a kill; it was never sent, and \
                         is removed"
                    );
                }
                Ok(Self { log: Some(Mutex::new(log)), new_cluster_marker })
            }
        }
    }

    /// Logs a Tower vote transaction. The caller must not send it if this fails.
    pub fn tower_vote(&self, at: RecordPosition, transaction: &[u8]) -> Result<(), Failure> {
        self.note_vote()?;
        self.write(RecordKind::Vote, at, transaction)
    }

    /// Logs an Alpenglow vote in its wire format. The caller must not send it if this fails.
    pub fn vote(&self, at: RecordPosition, message: &[u8]) -> Result<(), Failure> {
        self.note_vote()?;
        self.write(RecordKind::AlpenglowVote, at, message)
    }

    /// Logs a shred of our own block. The caller must not send it if this fails.
    pub fn shred(&self, at: RecordPosition, payload: &[u8]) -> Result<(), Failure> {
        self.write(RecordKind::Shred, at, payload)
    }

    /// Clears the new-cluster marker, so that a node that has voted never bootstraps its cluster again after data loss.
    fn note_vote(&self) -> Result<(), Failure> {
        let mut new_cluster_marker = self.new_cluster_marker.lock().unwrap_or_else(PoisonError::into_inner);
        new_cluster_marker.end().map_err(|error| Failure::caused(Status::Failed, &error))
    }

    /// Appends a record. A message that cannot be logged must not be sent, because the audit would miss it.
    fn write(&self, kind: RecordKind, at: RecordPosition, bytes: &[u8]) -> Result<(), Failure> {
        let Some(log) = &self.log else { return Ok(()) };
        let position = tandem_audit::RecordPosition { store: at.store_id, term: at.term.0, revision: at.revision };
        log.lock()
            .unwrap_or_else(PoisonError::into_inner)
            .write(kind, unix_nanos(), Some(position), bytes)
            .map_err(|error| Failure::failed(format!("writing the release log: {error}")))
    }
}

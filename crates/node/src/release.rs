//! Logs each vote and own shred before it is sent (`--release-log`). The first vote also clears the new-cluster marker.

use {
    std::{
        path::Path,
        sync::{Mutex, PoisonError},
    },
    tandem_env::{
        exit::{Failure, Status},
        unix_nanos,
    },
    tandem_genesis::Beginning,
    tandem_tower_storage::PromisedAt,
    tandem_witness::{self as witness, RecordKind, ReleaseLog},
};

pub struct ReleaseRecorder {
    /// The release log, if `--release-log` is set.
    log: Option<Mutex<ReleaseLog>>,
    beginning: Mutex<Beginning>,
}

impl ReleaseRecorder {
    /// Opens the release log at `path` for appending, if one is given. A half-written last record is cut off.
    pub fn open(path: Option<&Path>, beginning: Beginning) -> Result<Self, Failure> {
        let beginning = Mutex::new(beginning);
        match path {
            None => Ok(Self { log: None, beginning }),
            Some(path) => {
                let log = ReleaseLog::append(path)
                    .map_err(|error| Failure::failed(error).remedy("choose another file with --release-log"))?;
                if log.torn() > 0 {
                    tracing::warn!(
                        file = %path.display(),
                        bytes = log.torn(),
                        "the release log ended in a half-written record, as a killed process leaves it: cut off, nothing of it was sent"
                    );
                }
                Ok(Self { log: Some(Mutex::new(log)), beginning })
            }
        }
    }

    /// Logs a Tower vote transaction. The caller must not send it if this fails.
    pub fn tower_vote(&self, at: PromisedAt, transaction: &[u8]) -> Result<(), Failure> {
        self.speak()?;
        self.write(RecordKind::Vote, at, transaction)
    }

    /// Logs an Alpenglow vote in its wire format. The caller must not send it if this fails.
    pub fn vote(&self, at: PromisedAt, message: &[u8]) -> Result<(), Failure> {
        self.speak()?;
        self.write(RecordKind::Ballot, at, message)
    }

    /// Logs a shred of our own block. The caller must not send it if this fails.
    pub fn shred(&self, at: PromisedAt, payload: &[u8]) -> Result<(), Failure> {
        self.write(RecordKind::Shred, at, payload)
    }

    /// Clears the new-cluster marker, so that a node that has voted never bootstraps its cluster again after data loss.
    fn speak(&self) -> Result<(), Failure> {
        let mut beginning = self.beginning.lock().unwrap_or_else(PoisonError::into_inner);
        beginning.end().map_err(|error| Failure::caused(Status::Failed, &error))
    }

    /// Appends a record. A message that cannot be logged must not be sent, because the audit would miss it.
    fn write(&self, kind: RecordKind, at: PromisedAt, bytes: &[u8]) -> Result<(), Failure> {
        let Some(log) = &self.log else { return Ok(()) };
        let promise = witness::PromisedAt { store: at.store_id, term: at.term.0, revision: at.revision };
        log.lock()
            .unwrap_or_else(PoisonError::into_inner)
            .write(kind, unix_nanos(), Some(promise), bytes)
            .map_err(|error| Failure::failed(format!("writing the release log: {error}")))
    }
}

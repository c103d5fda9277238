//! What is written before anything is sent: the release log of this node (`--release-log`), and, at its first vote, that its cluster has begun.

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
    /// Where a file was asked for.
    log: Option<Mutex<ReleaseLog>>,
    beginning: Mutex<Beginning>,
}

impl ReleaseRecorder {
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

    pub fn tower_vote(&self, at: PromisedAt, transaction: &[u8]) -> Result<(), Failure> {
        self.speak()?;
        self.write(RecordKind::Vote, at, transaction)
    }

    /// A vote of Alpenglow, as other voters get it.
    pub fn vote(&self, at: PromisedAt, message: &[u8]) -> Result<(), Failure> {
        self.speak()?;
        self.write(RecordKind::Ballot, at, message)
    }

    pub fn shred(&self, at: PromisedAt, payload: &[u8]) -> Result<(), Failure> {
        self.write(RecordKind::Shred, at, payload)
    }

    /// A voter that has spoken does not begin its cluster again, whatever it loses.
    fn speak(&self) -> Result<(), Failure> {
        let mut beginning = self.beginning.lock().unwrap_or_else(PoisonError::into_inner);
        beginning.end().map_err(|error| Failure::caused(Status::Failed, &error))
    }

    /// A release that cannot be logged must not happen: the audit would miss it.
    fn write(&self, kind: RecordKind, at: PromisedAt, bytes: &[u8]) -> Result<(), Failure> {
        let Some(log) = &self.log else { return Ok(()) };
        let promise = witness::PromisedAt { store: at.store_id, term: at.term.0, revision: at.revision };
        log.lock()
            .unwrap_or_else(PoisonError::into_inner)
            .write(kind, unix_nanos(), Some(promise), bytes)
            .map_err(|error| Failure::failed(format!("writing the release log: {error}")))
    }
}

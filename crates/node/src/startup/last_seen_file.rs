//! Saves the vote store's last seen id and revision in the ledger folder, to detect its rollback across a restart.

use {
    crossbeam_channel::{Receiver, Sender, bounded},
    std::{
        fs, io,
        path::{Path, PathBuf},
        thread,
        time::{Duration, Instant},
    },
    tandem_env::{
        DiskError,
        exit::{Failure, Status},
        write_durably,
    },
    tandem_failover::{Durability, LastSeenStorage},
    tandem_tower_storage::LastSeen,
    tandem_types::Pubkey,
};

/// Loads the vote store's id and revision as last seen before this restart, and their writer. Fails on a damaged file.
pub fn open(ledger: &Path, identity: &Pubkey) -> Result<(Option<LastSeen>, Box<dyn LastSeenStorage>), Failure> {
    let path = file_of(ledger, identity);
    let known = match fs::read(&path) {
        Ok(bytes) => Some(LastSeen::decode(&bytes).map_err(|reason| {
            Failure::refused(format!(
                "{}, which records the last seen state of the vote store, is damaged: {reason}",
                path.display()
            ))
            .remedy(
                "if you know that the store is the identity's own and was not restored from a backup, delete the file",
            )
        })?),
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        Err(error) => {
            return Err(Failure::failed(format!("reading {}: {error}", path.display()))
                .remedy("let this user read and write it; without it the loss of a vote store would go unnoticed"));
        }
    };
    let (orders, inbox) = bounded(1);
    thread::Builder::new()
        .name("memory".into())
        .spawn(move || write(&path, &inbox))
        .map_err(|error| Failure::failed(format!("starting a thread: {error}")))?;
    Ok((known, Box::new(LastSeenFile { orders, next: Instant::now() })))
}

/// Returns the path of `seen-<identity>.json` in the ledger folder.
pub fn file_of(ledger: &Path, identity: &Pubkey) -> PathBuf {
    ledger.join(format!("seen-{identity}.json"))
}

/// A writer that saves the vote store's last seen revision on a background thread, so voting never waits for the disk.
struct LastSeenFile {
    orders: Sender<SaveRequest>,
    next: Instant,
}

struct SaveRequest {
    known: LastSeen,
    done: Option<Sender<Result<(), DiskError>>>,
}

impl LastSeenStorage for LastSeenFile {
    fn keep(&mut self, known: &LastSeen, when: Durability) -> Result<(), Failure> {
        let stopped = || Failure::failed("the thread that saves the vote store's last seen state has stopped");
        match when {
            Durability::Soon if Instant::now() < self.next => Ok(()),
            Durability::Soon => {
                self.next = Instant::now() + KEEP_EVERY;
                // If the thread is busy, a later update replaces this one.
                let _ = self.orders.try_send(SaveRequest { known: known.clone(), done: None });
                Ok(())
            }
            Durability::Now => {
                let (done, answer) = bounded(1);
                self.orders.send(SaveRequest { known: known.clone(), done: Some(done) }).map_err(|_| stopped())?;
                let written = answer.recv().map_err(|_| stopped())?;
                written.map_err(|error| {
                    Failure::caused(Status::Failed, &error)
                        .remedy("check free space, and that this user may write the ledger folder")
                })
            }
        }
    }
}

fn write(path: &Path, inbox: &Receiver<SaveRequest>) {
    for SaveRequest { known, done } in inbox {
        let written = write_durably(path, &known.encode());
        match done {
            // The caller may have stopped waiting.
            Some(done) => drop(done.send(written)),
            None => {
                if let Err(error) = written {
                    tracing::warn!("the vote store's last seen state cannot be saved: {error}");
                }
            }
        }
    }
}

/// How often the vote store's last seen revision is saved to disk. If a crash loses a save, a small rollback of the
/// vote store may go undetected, but none is ever reported wrongly.
const KEEP_EVERY: Duration = Duration::from_secs(10);

#[cfg(test)]
mod tests {
    use {super::*, tandem_types::Term, tempfile::TempDir};

    #[test]
    fn what_one_run_has_seen_the_next_one_knows() {
        let folder = TempDir::new().expect("a folder");
        let identity = Pubkey::new_from_array([7; 32]);
        let (known, mut memory) = open(folder.path(), &identity).expect("a first run");
        assert_eq!(known, None);
        let seen =
            LastSeen { store_id: Some(9), term: Term(3), quarantine: Some("restored".into()), ..LastSeen::default() };
        memory.keep(&seen, Durability::Now).expect("kept");
        assert_eq!(open(folder.path(), &identity).expect("a second run").0, Some(seen.clone()));
        // One identity's store says nothing about another's.
        let other = Pubkey::new_from_array([8; 32]);
        assert_eq!(open(folder.path(), &other).expect("another identity").0, None);
        // `Durability::Soon` saves at most once per interval.
        let later = LastSeen { revision: 5, ..seen.clone() };
        memory.keep(&later, Durability::Soon).expect("taken");
        memory.keep(&LastSeen { revision: 6, ..seen }, Durability::Soon).expect("passed over");
        memory.keep(&later, Durability::Now).expect("kept");
        assert_eq!(open(folder.path(), &identity).expect("a third run").0, Some(later));
    }

    #[test]
    fn a_damaged_memory_is_no_empty_one() {
        let folder = TempDir::new().expect("a folder");
        let identity = Pubkey::new_from_array([7; 32]);
        fs::write(file_of(folder.path(), &identity), "{").expect("written");
        let Err(failure) = open(folder.path(), &identity) else { panic!("it must be refused") };
        assert_eq!(failure.status, Status::Refused);
        assert!(failure.what.contains("seen-") && failure.remedy.is_some(), "{failure}");
    }
}

//! Keeps the store of rooted accounts small and durable, beside everything else.

use {
    crate::stage::{Progress, Stage},
    std::{sync::Arc, time::Duration},
    tandem_bank::Forks,
    tandem_env::exit::{Failure, Status},
    tandem_types::Tick,
};

pub struct AccountsStage {
    forks: Arc<Forks>,
    next: Tick,
}

impl AccountsStage {
    /// Begins with a look at once.
    pub fn new(forks: Arc<Forks>) -> Self {
        Self { forks, next: Tick::default() }
    }
}

impl Stage for AccountsStage {
    fn step(&mut self, now: Tick) -> Result<Progress, Failure> {
        if now < self.next {
            return Ok(Progress::Idle(Some(self.next)));
        }
        self.next = now + TEND_EVERY;
        match self.forks.accounts().rooted().tend() {
            Ok(()) => Ok(Progress::Idle(Some(self.next))),
            // Garbage can wait until there is room again.
            Err(error) if error.is_full() => {
                tracing::warn!("{error}");
                Ok(Progress::Idle(Some(self.next)))
            }
            Err(error) => Err(Failure::caused(Status::Failed, &error)),
        }
    }

    fn stop(&mut self) {
        if let Err(error) = self.forks.accounts().rooted().sync() {
            tracing::warn!("the newest roots may not survive a power cut: {error}");
        }
    }
}

/// So much of what was rooted may a power cut take back; the ledger has it, and it is replayed.
const TEND_EVERY: Duration = Duration::from_secs(30);

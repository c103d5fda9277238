//! Keeps the store of rooted accounts small and durable, beside everything else.

use {
    crate::stage::{ExitLatch, Progress, Stage},
    std::{sync::Arc, time::Duration},
    tandem_bank::Forks,
    tandem_env::exit::{Failure, Status},
    tandem_types::Tick,
};

pub struct AccountsStage {
    forks: Arc<Forks>,
    exit: ExitLatch,
    is_warm: bool,
    next: Tick,
}

impl AccountsStage {
    /// Creates the stage. Its first step warms the read cache and verifies the index, while replay already runs.
    pub fn new(forks: Arc<Forks>, exit: ExitLatch) -> Self {
        Self { forks, exit, is_warm: false, next: Tick::default() }
    }
}

impl Stage for AccountsStage {
    fn step(&mut self, now: Tick) -> Result<Progress, Failure> {
        if !std::mem::replace(&mut self.is_warm, true) {
            let warmed = self.forks.accounts().rooted().warm_up(&|| self.exit.stopping());
            warmed.map_err(|error| Failure::caused(Status::Failed, &error))?;
        }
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
        if let Err(error) = self.forks.accounts().rooted().close() {
            tracing::warn!("the newest roots may not survive a power cut: {error}");
        }
    }
}

/// So much of what was rooted may a power cut take back; the ledger has it, and it is replayed.
const TEND_EVERY: Duration = Duration::from_secs(30);

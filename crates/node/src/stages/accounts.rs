//! Advances the durable point about once a minute, and then compacts the accounts store.

use {
    crate::{
        durable::DurablePoint,
        stage::{ExitLatch, Progress, Stage},
    },
    std::{sync::Arc, time::Duration},
    tandem_bank::Forks,
    tandem_env::exit::{Failure, Status},
    tandem_types::Tick,
    tandem_views::Views,
};

pub(crate) struct AccountsStage {
    forks: Arc<Forks>,
    views: Arc<Views>,
    durable: Arc<DurablePoint>,
    exit: ExitLatch,
    is_warm: bool,
    next: Tick,
    /// This doubles up to its limit, so that a node that keeps dying young still gets on.
    interval: Duration,
    is_disk_full: bool,
}

impl AccountsStage {
    /// Creates the stage. Its first step warms the read cache and verifies the index, while replay already runs.
    pub fn new(forks: Arc<Forks>, views: Arc<Views>, durable: Arc<DurablePoint>, exit: ExitLatch) -> Self {
        let (next, interval) = (Tick::default(), INTERVAL_MIN);
        Self { forks, views, durable, exit, is_warm: false, next, interval, is_disk_full: false }
    }
}

impl Stage for AccountsStage {
    fn step(&mut self, now: Tick) -> Result<Progress, Failure> {
        let store = self.forks.accounts().rooted();
        if !std::mem::replace(&mut self.is_warm, true) {
            store.warm_up(&|| self.exit.stopping()).map_err(|error| Failure::caused(Status::Failed, &error))?;
        }
        if now < self.next && (self.is_disk_full || !self.durable.is_due()) {
            return Ok(Progress::Idle(Some(self.next)));
        }
        self.next = now + self.interval;
        self.interval = (2 * self.interval).min(INTERVAL_MAX);
        match self.durable.advance() {
            Ok(()) if std::mem::take(&mut self.is_disk_full) => {
                tracing::info!("the accounts of the last roots are written: there is room again");
            }
            Ok(()) => {}
            Err(error) if error.is_full() => {
                if !std::mem::replace(&mut self.is_disk_full, true) {
                    tracing::error!("the accounts of new roots cannot be written, and wait in memory: {error}");
                }
                self.views.counters.add("roots_not_written", 1);
                self.next = now + RETRY_INTERVAL;
                return Ok(Progress::Idle(Some(self.next)));
            }
            Err(error) => return Err(Failure::caused(Status::Failed, &error)),
        }
        match store.tend() {
            Err(error) if !error.is_full() => return Err(Failure::caused(Status::Failed, &error)),
            // Garbage can wait until there is room again.
            Err(error) => tracing::warn!("{error}"),
            Ok(()) => {}
        }
        Ok(Progress::Idle(Some(self.next)))
    }
}

const INTERVAL_MIN: Duration = Duration::from_secs(1);
/// A kill or a power cut costs the replay of this much time.
const INTERVAL_MAX: Duration = Duration::from_secs(60);
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

//! Flushes the newest root to disk about once a minute, and then compacts the accounts store.

use {
    crate::{
        durable::DurablePoint,
        stage::{ExitLatch, Progress, Stage},
    },
    std::{sync::Arc, time::Duration},
    tandem_bank::Forks,
    tandem_env::exit::{Failure, Status},
    tandem_node_state::NodeState,
    tandem_telemetry::Counter,
    tandem_types::MonoTime,
};

#[doc(alias = "AccountsBackgroundService")]
pub(crate) struct AccountsStage {
    forks: Arc<Forks>,
    node_state: Arc<NodeState>,
    durable: Arc<DurablePoint>,
    exit: ExitLatch,
    advanced_at: Option<MonoTime>,
    /// The time between accounts flushes under light load. It starts short and doubles, so that a node that is killed
    /// soon after startup has most of its roots on disk.
    quiet_interval: Duration,
    is_disk_full: bool,
}

impl AccountsStage {
    /// Creates the accounts stage. Its first step warms the read cache and verifies the accounts index, during replay.
    pub fn new(forks: Arc<Forks>, node_state: Arc<NodeState>, durable: Arc<DurablePoint>, exit: ExitLatch) -> Self {
        Self { forks, node_state, durable, exit, advanced_at: None, quiet_interval: INTERVAL_MIN, is_disk_full: false }
    }

    fn is_due(&self, waited: Duration) -> bool {
        if self.is_disk_full {
            return waited >= RETRY_INTERVAL;
        }
        let is_quiet = self.forks.accounts().rooted().write_stats().unflushed_bytes < QUIET_BYTES_MAX;
        waited >= if is_quiet { self.quiet_interval } else { INTERVAL_MAX } || self.durable.is_due()
    }
}

impl Stage for AccountsStage {
    fn step(&mut self, now: MonoTime) -> Result<Progress, Failure> {
        let store = self.forks.accounts().rooted();
        match self.advanced_at {
            None => store.warm_up(&|| self.exit.stopping()).map_err(|error| Failure::caused(Status::Failed, &error))?,
            Some(then) if !self.is_due(now.since(then)) => return Ok(Progress::Idle(None)),
            Some(_) => self.quiet_interval = (2 * self.quiet_interval).min(INTERVAL_MAX),
        }
        self.advanced_at = Some(now);
        match self.durable.advance() {
            Ok(()) if std::mem::take(&mut self.is_disk_full) => {
                tracing::info!("the accounts of the last roots are written: there is room again");
            }
            Ok(()) => {}
            Err(error) if error.is_full() => {
                if !std::mem::replace(&mut self.is_disk_full, true) {
                    tracing::error!("the accounts of new roots cannot be written, and wait in memory: {error}");
                }
                self.node_state.counters.add(Counter::RootsNotWritten, 1);
                return Ok(Progress::Idle(None));
            }
            Err(error) => return Err(Failure::caused(Status::Failed, &error)),
        }
        match store.maintain() {
            Err(error) if !error.is_full() => return Err(Failure::caused(Status::Failed, &error)),
            // Compaction can wait until the disk has space again.
            Err(error) => tracing::warn!("{error}"),
            Ok(()) => {}
        }
        Ok(Progress::Idle(None))
    }
}

const INTERVAL_MIN: Duration = Duration::from_secs(1);
/// The longest interval between accounts flushes, which bounds how many blocks must be replayed after a crash.
const INTERVAL_MAX: Duration = Duration::from_secs(60);
const QUIET_BYTES_MAX: u64 = 2 << 20;
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

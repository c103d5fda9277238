//! Writes the transaction history to disk. Replay adds its blocks to `History`, which bounds their memory, and this
//! stage polls for them. Only the accounts flush waits for this stage, and for a limited time.

#[cfg(test)]
mod tests;

use {
    crate::{
        shared::Shared,
        stage::{Progress, Stage},
    },
    std::{error::Error, time::Duration},
    tandem_chain::{DiskError, DiskWriter},
    tandem_env::exit::Failure,
    tandem_telemetry::Counter,
    tandem_types::MonoTime,
};

#[doc(alias = "TransactionStatusService")]
pub struct HistoryStage {
    shared: Shared,
    writer: DiskWriter,
    next_tending: MonoTime,
    /// The time of the next attempt after a disk error.
    again: Option<MonoTime>,
    lost: u64,
}

impl HistoryStage {
    /// Creates the stage. `writer` must have been opened at the root that the node starts from.
    pub fn new(shared: Shared, writer: DiskWriter) -> Self {
        Self { shared, writer, next_tending: MonoTime::default(), again: None, lost: 0 }
    }

    /// Writes or finalizes one block of the transaction history. Returns false if none is pending.
    fn work(&mut self, now: MonoTime) -> Result<bool, DiskError> {
        let node_state = &self.shared.node_state;
        if now >= self.next_tending {
            self.next_tending = now + TEND_EVERY;
            // The history reaches as far back as the blockstore.
            self.writer.purge_below(node_state.blockstore.purged_below())?;
            let mut samples = node_state.history.samples(usize::MAX);
            samples.reverse();
            self.writer.keep_samples(samples)?;
            if let Err(error) = self.writer.merge_index() {
                let cause = error.source().map(|cause| format!(": {cause}")).unwrap_or_default();
                tracing::warn!("merging the history's index failed, so searches are slower: {error}{cause}");
                node_state.counters.add(Counter::HistoryWriteErrors, 1);
            }
        }
        if let Some(block) = node_state.history.unwritten() {
            self.writer.write(&block)?;
            node_state.history.written(&block);
        } else if let Some(block) = node_state.history.next_to_finalize() {
            self.writer.finalize(&block)?;
            node_state.history.mark_finalized(block.slot);
            node_state.counters.add(Counter::HistoryBlocksWritten, 1);
        } else {
            return Ok(false);
        }
        Ok(true)
    }

    /// Logs a disk error and schedules a retry. The node keeps running, because it does not need the history.
    fn report_error(&mut self, now: MonoTime, error: &DiskError) {
        if self.again.is_none() {
            let cause = error.source().map(|cause| format!(": {cause}")).unwrap_or_default();
            tracing::error!("the history of transactions cannot be written now: {error}{cause}; it is tried again");
        }
        self.shared.node_state.counters.add(Counter::HistoryWriteErrors, 1);
        self.again = Some(now + AGAIN_AFTER);
    }

    fn count_lost(&mut self) {
        let lost = self.shared.node_state.history.lost();
        if lost > self.lost {
            tracing::error!(blocks = lost - self.lost, "the disk is too slow: blocks are missing in the history");
            self.shared.node_state.counters.add(Counter::HistoryBlocksLost, lost - self.lost);
            self.lost = lost;
        }
    }
}

impl Stage for HistoryStage {
    fn step(&mut self, now: MonoTime) -> Result<Progress, Failure> {
        if let Some(again) = self.again.filter(|again| now < *again) {
            return Ok(Progress::Idle(Some(again)));
        }
        self.count_lost();
        match self.work(now) {
            Ok(is_busy) => {
                if self.again.take().is_some() {
                    tracing::info!("the history of transactions is written again");
                }
                Ok(if is_busy { Progress::Busy } else { Progress::Idle(Some(now + POLL_EVERY)) })
            }
            Err(error) => {
                self.report_error(now, &error);
                Ok(Progress::Idle(self.again))
            }
        }
    }

    /// Writes all pending blocks to the transaction history. The next startup replays those that were not finalized.
    fn stop(&mut self) {
        while let Ok(is_busy) = self.work(MonoTime::default()).inspect_err(|error| tracing::warn!("{error}")) {
            if !is_busy {
                return;
            }
        }
    }
}

const POLL_EVERY: Duration = Duration::from_millis(100);
const TEND_EVERY: Duration = Duration::from_secs(10);
const AGAIN_AFTER: Duration = Duration::from_secs(1);

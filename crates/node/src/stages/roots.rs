//! Writes the accounts of each new root, so that replay does not wait for the disk. `replay/root.rs` does the rest.
//!
//! A restart replays only the blocks after the last root that was written. A block must therefore be in the
//! transaction history before its accounts are written, or a kill between the two would leave a permanent gap.

#[cfg(test)]
mod tests;

use {
    crate::{
        stage::{Progress, Stage},
        topology::{ReplayInput, RootsOut},
    },
    std::{sync::Arc, time::Duration},
    tandem_bank::Bank,
    tandem_chain::History,
    tandem_env::{Doorbell, Rx, exit::Failure},
    tandem_types::{Slot, Tick},
};

pub struct RootStage {
    pub(super) orders: Rx<Arc<Bank>>,
    out: RootsOut,
    history: Arc<History>,
    history_bell: Doorbell,
    /// The root that waits for the transaction history, and the time at which it stops waiting.
    waiting: Option<(Arc<Bank>, Tick)>,
    last_written: Option<Slot>,
}

impl RootStage {
    pub fn new(orders: Rx<Arc<Bank>>, out: RootsOut, history: Arc<History>, history_bell: Doorbell) -> Self {
        Self { orders, out, history, history_bell, waiting: None, last_written: None }
    }

    /// Returns whether writing `root` now would open a gap in the transaction history. A history that still lacks
    /// the blocks of an earlier root has a slow or full disk, and is not waited for until it has caught up.
    fn is_ahead_of_history(&self, root: &Bank) -> bool {
        self.history.unwritten().is_some_and(|block| block.slot <= root.slot() && Some(block.slot) > self.last_written)
    }
}

impl Stage for RootStage {
    fn step(&mut self, now: Tick) -> Result<Progress, Failure> {
        let next = self.waiting.take().or_else(|| Some((self.orders.pop()?, now + HISTORY_WAIT_MAX)));
        let Some((root, deadline)) = next else { return Ok(Progress::Idle(None)) };
        if now < deadline && self.is_ahead_of_history(&root) {
            self.history_bell.ring();
            self.waiting = Some((root, deadline));
            return Ok(Progress::Idle(Some(now + HISTORY_POLL_INTERVAL)));
        }
        self.last_written = Some(root.slot());
        // Replay may have stopped meanwhile, and then the node is exiting.
        let _gone = self.out.replay.answer(ReplayInput::RootWritten(root.forks().write_root(&root)));
        Ok(Progress::Idle(None))
    }

    /// Writes the last root, unless the history stage, which is stopping too, has not written its blocks. The next
    /// start replays them in that case.
    fn stop(&mut self) {
        let root = self.waiting.take().map(|(root, _)| root).or_else(|| self.orders.pop());
        let Some(root) = root.filter(|root| !self.is_ahead_of_history(root)) else { return };
        if let Err(error) = root.forks().write_root(&root) {
            tracing::warn!("the last root is replayed at the next start, for its accounts are not written: {error}");
        }
    }
}

/// A validator can do without its transaction history, so a slow disk must not hold back its roots for long.
const HISTORY_WAIT_MAX: Duration = Duration::from_secs(1);
const HISTORY_POLL_INTERVAL: Duration = Duration::from_millis(1);

//! The root stage: writes the accounts of a new root, so that replay does not wait for the disk. What else a root changes: `replay/root.rs`.

use {
    crate::{
        stage::{Progress, Stage},
        topology::{ReplayInput, RootsOut},
    },
    std::sync::Arc,
    tandem_bank::Bank,
    tandem_env::{Rx, exit::Failure},
    tandem_types::Tick,
};

pub struct RootStage {
    pub orders: Rx<Arc<Bank>>,
    pub out: RootsOut,
}

impl Stage for RootStage {
    fn step(&mut self, _now: Tick) -> Result<Progress, Failure> {
        if let Some(root) = self.orders.pop() {
            // Replay may have stopped meanwhile, and then the node is ending.
            let _gone = self.out.replay.answer(ReplayInput::RootWritten(root.forks().write_root(&root)));
        }
        Ok(Progress::Idle(None))
    }

    /// The ledger has the mark of that root already.
    fn stop(&mut self) {
        if let Some(Err(error)) = self.orders.pop().map(|root| root.forks().write_root(&root)) {
            tracing::warn!("the last root is replayed at the next start, for its accounts are not written: {error}");
        }
    }
}

//! Moves the accounts of each new root into the write cache, so that replay does not wait for that. `replay/root.rs`
//! does the rest.

use {
    crate::{
        durable::DurablePoint,
        stage::{Progress, Stage},
        topology::{ReplayInput, RootsOut},
    },
    std::sync::Arc,
    tandem_bank::Bank,
    tandem_env::{Rx, exit::Failure},
    tandem_types::MonoTime,
};

pub(crate) struct RootStage {
    pub orders: Rx<Arc<Bank>>,
    pub out: RootsOut,
    pub durable: Arc<DurablePoint>,
}

impl Stage for RootStage {
    fn step(&mut self, _now: MonoTime) -> Result<Progress, Failure> {
        let Some(root) = self.orders.pop() else { return Ok(Progress::Idle(None)) };
        let written = self.durable.make_room().and_then(|()| root.forks().write_root(&root));
        // Replay may have stopped meanwhile, and then the node is exiting.
        let _gone = self.out.replay.answer(ReplayInput::RootWritten(written));
        Ok(Progress::Idle(None))
    }
}

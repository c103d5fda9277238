//! The store stage is the thread of the store worker (`crates/failover`). It is the only stage that waits for the
//! promise store.

use {
    crate::{
        stage::{Progress, Stage},
        topology::StoreOut,
    },
    tandem_env::{Rx, exit::Failure},
    tandem_failover::{StoreRequest, StoreSetup, StoreWorker, orders::PromiseInput},
    tandem_types::Tick,
};

pub struct StoreStage {
    requests: Rx<StoreRequest>,
    worker: StoreWorker,
    out: StoreOut,
}

impl StoreStage {
    /// Opens the store of the identity, if that is known. Fails if the node must not start with that store.
    pub fn new(out: StoreOut, requests: Rx<StoreRequest>, setup: StoreSetup) -> Result<Self, Failure> {
        Ok(Self { requests, worker: StoreWorker::new(setup)?, out })
    }
}

impl Stage for StoreStage {
    fn step(&mut self, _now: Tick) -> Result<Progress, Failure> {
        let Some(request) = self.requests.pop() else { return Ok(Progress::Idle(None)) };
        let result = self.worker.perform(request)?;
        self.out.results.answer(PromiseInput::Completed(Box::new(result)))?;
        Ok(Progress::Busy)
    }
}

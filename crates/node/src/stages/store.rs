//! The store stage reads and writes the vote store, using `crates/failover`, so that no other stage blocks on it.

mod file_checker;
mod file_io;
mod left_files;
mod vote_file;
mod voted_blocks;

pub use {file_checker::FileChecker, vote_file::FileSetup, voted_blocks::VotedBlocks};

use {
    crate::{
        shared::Shared,
        stage::{Progress, Stage},
        topology::StoreOut,
    },
    std::sync::Arc,
    tandem_env::{Rx, exit::Failure},
    tandem_failover::{StoreRequest, StoreSetup, StoreWorker, inputs::VotingInput},
    tandem_producer::engine_login::AcceptedWrite,
    tandem_types::MonoTime,
};

pub struct StoreStage {
    requests: Rx<StoreRequest>,
    worker: StoreWorker,
    out: StoreOut,
    shared: Option<Shared>,
    blocks: Option<VotedBlocks>,
}

impl StoreStage {
    /// Creates the stage, and opens the vote store if the identity is known. Fails if that store is unsafe to use.
    pub fn new(out: StoreOut, requests: Rx<StoreRequest>, setup: StoreSetup) -> Result<Self, Failure> {
        Ok(Self { requests, worker: StoreWorker::new(setup)?, out, shared: None, blocks: None })
    }

    /// Makes the stage import and export agave's vote history or tower file in the ledger folder.
    pub fn with_files(self, setup: FileSetup) -> Self {
        Self { worker: self.worker.with_files(Box::new(vote_file::LedgerFiles::new(setup))), ..self }
    }

    /// Makes the stage sync a block to disk before recording a vote for it, if the cluster needs our stake to finalize.
    pub fn with_voted_blocks(self, blocks: VotedBlocks) -> Self {
        Self { blocks: Some(blocks), ..self }
    }

    /// Makes the stage publish accepted vote store writes. A block engine login needs one to prove we own the identity.
    pub fn publishing_writes(self, shared: Shared) -> Self {
        Self { shared: Some(shared), ..self }
    }
}

impl Stage for StoreStage {
    fn step(&mut self, now: MonoTime) -> Result<Progress, Failure> {
        let Some(request) = self.requests.pop() else {
            self.blocks.iter_mut().for_each(|blocks| blocks.check_missing(now));
            return Ok(Progress::Idle(None));
        };
        self.blocks.iter_mut().try_for_each(|blocks| blocks.before_votes(&request.voted_blocks()))?;
        let result = self.worker.perform(request)?;
        if let Some((blocks, slot)) = self.blocks.as_mut().zip(result.block_voted_before()) {
            blocks.expect(slot, now);
        }
        if let (Some(term), Some(Shared { leading, .. })) = (result.written_term(), &self.shared) {
            leading.newest_write.store(Some(Arc::new(AcceptedWrite { term, submitted_at: now })));
            leading.bell.ring();
        }
        self.out.results.answer(VotingInput::Completed(Box::new(result)))?;
        self.worker.tidy_up();
        Ok(Progress::Busy)
    }

    fn stop(&mut self) {
        self.worker.stop();
    }
}

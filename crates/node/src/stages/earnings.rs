//! The earnings stage appends the blocks of this machine to their epoch's file, once the cluster has decided on them.

use {
    crate::stage::{Progress, Stage},
    std::{path::PathBuf, sync::Arc},
    tandem_env::exit::Failure,
    tandem_types::Tick,
    tandem_views::Views,
};

pub struct EarningsStage {
    pub views: Arc<Views>,
    pub ledger: PathBuf,
}

impl EarningsStage {
    fn save(&self) {
        for block in self.views.figures.earnings.take_unsaved() {
            if let Err(error) = tandem_admin::earnings::append(&self.ledger, &block) {
                tracing::warn!(slot = block.slot, "the block's earnings are not saved: {error}");
            }
        }
    }
}

impl Stage for EarningsStage {
    fn step(&mut self, _now: Tick) -> Result<Progress, Failure> {
        self.save();
        Ok(Progress::Idle(None))
    }

    fn stop(&mut self) {
        self.save();
    }
}

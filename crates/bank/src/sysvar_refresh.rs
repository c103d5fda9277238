//! Reloads the SVM's sysvar cache after a block footer. The SVM locks that cache while it executes, and a leader's
//! discarded transaction batches may still be running. To avoid waiting, the last batch to finish does the reload.

use {crate::Bank, std::sync::MutexGuard};

#[derive(Default)]
pub(crate) struct LeaderBatches {
    running: usize,
    is_refresh_due: bool,
}

impl Bank {
    pub(crate) fn as_leader_batch<T>(&self, run: impl FnOnce() -> T) -> T {
        self.leader_batches().running += 1;
        let output = run();
        let mut batches = self.leader_batches();
        batches.running -= 1;
        self.refresh_if_due(&mut batches);
        output
    }

    /// Reloads the SVM's sysvar cache once no leader batch is executing, so that simulations see the current sysvars.
    pub(crate) fn refresh_sysvar_cache(&self) {
        let mut batches = self.leader_batches();
        batches.is_refresh_due = true;
        self.refresh_if_due(&mut batches);
    }

    fn refresh_if_due(&self, batches: &mut LeaderBatches) {
        if batches.running == 0 && std::mem::take(&mut batches.is_refresh_due) {
            self.processor.reset_and_fill_sysvar_cache_entries(self);
        }
    }

    fn leader_batches(&self) -> MutexGuard<'_, LeaderBatches> {
        self.leader_batches.lock().expect("invariant: no panic while the batches are counted")
    }
}

#[cfg(test)]
mod tests {
    use {
        crate::{Bank, tests::world},
        solana_clock::Clock,
    };

    #[test]
    fn a_running_batch_delays_the_refresh_and_not_the_footer() {
        let bank = Bank::child(&world().start, 1);
        let cached_time = || bank.processor.sysvar_cache().get_clock().unwrap().unix_timestamp;
        let before = cached_time();
        bank.as_leader_batch(|| {
            let _held_by_the_engine = bank.processor.sysvar_cache();
            bank.write_clock(&Clock { unix_timestamp: before + 7, ..bank.clock() });
            bank.refresh_sysvar_cache();
        });
        assert_eq!(cached_time(), before + 7);
    }
}

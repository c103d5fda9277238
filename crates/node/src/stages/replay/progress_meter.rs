//! Replay's once-a-second upkeep: gives priority to the fork of the processed bank, and logs catch-up progress.

use {
    super::ReplayStage,
    std::{sync::atomic::Ordering::Relaxed, time::Duration},
    tandem_env::exit::Failure,
    tandem_replay::Event,
    tandem_types::MonoTime,
};

/// Counts the blocks that were frozen since the last progress report.
#[derive(Default)]
pub(super) struct ProgressMeter {
    next_poll: MonoTime,
    pub slots: u64,
}

impl ReplayStage {
    /// Requests the write of a pending root, chooses the fork to replay first, and logs how far behind replay is.
    pub(super) fn poll(&mut self, now: MonoTime) -> Result<(), Failure> {
        if now < self.pace.next_poll {
            return Ok(());
        }
        self.pace.next_poll = now + POLL_EVERY;
        self.order_root()?;
        self.prune_dead_blocks(now);
        let slots = std::mem::take(&mut self.pace.slots);
        let node_state = self.shared.node_state.clone();
        self.handle(Event::Prefer(node_state.chain.load().processed.slot()));
        self.replace_block_under_confirmed(slots == 0);
        let frozen = self.frozen.keys().next_back().copied().unwrap_or_default();
        let tip = node_state.cluster_tip.load(Relaxed).max(node_state.blockstore.highest_slot().unwrap_or_default());
        if slots > 0 && tip > frozen + BEHIND_MIN {
            tracing::info!(slot = frozen, tip, slots_a_second = slots, "catching up");
        }
        Ok(())
    }
}

const POLL_EVERY: Duration = Duration::from_secs(1);
const BEHIND_MIN: u64 = 8;

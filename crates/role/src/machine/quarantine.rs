//! Tracks when a quarantine began, and ends it on an operator's command.

use {
    super::{Machine, State},
    tandem_types::Tick,
};

impl Machine {
    /// While this node is far behind, it cannot tell how far the votes went that the store has lost.
    pub(super) fn mark_doubt(&mut self) {
        let is_there = self.chain.tip > 0 && self.chain.slots_behind <= self.config.caught_up_slots_max;
        match (&self.quarantine, self.doubted_at) {
            (None, _) => self.doubted_at = None,
            (Some(_), None) if is_there => {
                self.doubted_at = Some(self.highest_tip.max(self.chain.tip + self.chain.slots_behind));
            }
            (Some(_), _) => {}
        }
    }

    /// Ends the quarantine because an operator has accepted the store. A primary then waits for `set-identity`.
    pub(super) fn vouched(&mut self, now: Tick, tower_forgotten: bool) {
        self.quarantine = None;
        if tower_forgotten {
            (self.tower_seen, self.accepted) = (None, true);
        }
        if let State::Standby(None) = &self.state {
            self.poll_at = Some(now);
        }
    }
}

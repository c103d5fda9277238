//! The state machine that decides when to start and end our blocks, by the timing rules of Alpenglow or Tower BFT.

use {
    crate::{Effect, Event, alpenglow, production_state::ProductionState, tower},
    tandem_types::MonoTime,
};

/// The state machine that decides when to claim, start and end leader slots. It is idle until `Event::Allow`.
#[doc(alias = "BlockCreationLoop")]
pub struct Leader {
    production: ProductionState,
    window: Window,
}

enum Window {
    Alpenglow(alpenglow::Window),
    Tower(Box<tower::Window>),
}

impl Leader {
    /// Creates the state machine for an Alpenglow cluster.
    pub fn alpenglow() -> Self {
        Self { production: ProductionState::default(), window: Window::Alpenglow(alpenglow::Window::default()) }
    }

    /// Creates the state machine for a Tower BFT cluster.
    pub fn tower(config: tower::WindowConfig) -> Self {
        Self { production: ProductionState::default(), window: Window::Tower(Box::new(tower::Window::new(config))) }
    }

    /// Handles one event, and appends its effects in the order in which they must be performed.
    pub fn handle(&mut self, now: MonoTime, event: Event, out: &mut Vec<Effect>) {
        let was_producing = self.production.producing().is_some();
        self.production.handle(now, &event, out);
        let has_ended = was_producing && self.production.producing().is_none();
        match &mut self.window {
            Window::Alpenglow(window) => window.handle(&mut self.production, &event, has_ended, out),
            Window::Tower(window) => window.handle(&mut self.production, event, has_ended, out),
        }
    }

    /// Returns when the caller must send `Event::Timer`, unless another event comes first.
    pub fn next_deadline(&self) -> Option<MonoTime> {
        match &self.window {
            Window::Alpenglow(window) => window.next_deadline(&self.production),
            Window::Tower(window) => window.next_deadline(&self.production),
        }
    }

    #[cfg(test)]
    pub(crate) fn producing(&self) -> Option<tandem_types::Slot> {
        self.production.producing().map(|producing| producing.slot)
    }
}

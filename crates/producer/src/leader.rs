//! The leader state machine. Each event goes to the shared production state first, then to the consensus's timing.

use {
    crate::{Effect, Event, alpenglow, seat::Seat, tower},
    tandem_types::Tick,
};

/// The state machine that decides when to claim, start and end leader slots. It is idle until `Event::Allow`.
pub struct Leader {
    seat: Seat,
    window: Window,
}

enum Window {
    Alpenglow(alpenglow::Window),
    Tower(Box<tower::Window>),
}

impl Leader {
    /// Creates the state machine for an Alpenglow cluster.
    pub fn alpenglow() -> Self {
        Self { seat: Seat::default(), window: Window::Alpenglow(alpenglow::Window::default()) }
    }

    /// Creates the state machine for a Tower BFT cluster.
    pub fn tower(config: tower::WindowConfig) -> Self {
        Self { seat: Seat::default(), window: Window::Tower(Box::new(tower::Window::new(config))) }
    }

    /// Handles one event, and appends its effects in the order in which they must be performed.
    pub fn handle(&mut self, now: Tick, event: Event, out: &mut Vec<Effect>) {
        let was_producing = self.seat.producing().is_some();
        self.seat.handle(now, &event, out);
        let has_ended = was_producing && self.seat.producing().is_none();
        match &mut self.window {
            Window::Alpenglow(window) => window.handle(&mut self.seat, &event, has_ended, out),
            Window::Tower(window) => window.handle(&mut self.seat, event, has_ended, out),
        }
    }

    /// Returns when the caller must send `Event::Timer`, unless another event comes first.
    pub fn next_deadline(&self) -> Option<Tick> {
        match &self.window {
            Window::Alpenglow(window) => window.next_deadline(&self.seat),
            Window::Tower(window) => window.next_deadline(&self.seat),
        }
    }

    #[cfg(test)]
    pub(crate) fn producing(&self) -> Option<tandem_types::Slot> {
        self.seat.producing().map(|producing| producing.slot)
    }
}

//! The machine: the seat hears of everything first, then the consensus says which slot's time has come.

use {
    crate::{Effect, Event, alpenglow, seat::Seat, tower},
    tandem_types::Tick,
};

/// Makes nothing before `Event::Allow`.
pub struct Leader {
    seat: Seat,
    window: Window,
}

enum Window {
    Alpenglow(alpenglow::Window),
    Tower(Box<tower::Window>),
}

impl Leader {
    /// In a cluster of Alpenglow.
    pub fn alpenglow() -> Self {
        Self { seat: Seat::default(), window: Window::Alpenglow(alpenglow::Window::default()) }
    }

    /// In a cluster of Tower BFT.
    pub fn tower(config: tower::WindowConfig) -> Self {
        Self { seat: Seat::default(), window: Window::Tower(Box::new(tower::Window::new(config))) }
    }

    /// Takes an event in, and appends what is to be done, in its order.
    pub fn handle(&mut self, now: Tick, event: Event, out: &mut Vec<Effect>) {
        let was_producing = self.seat.producing().is_some();
        self.seat.handle(now, &event, out);
        let has_ended = was_producing && self.seat.producing().is_none();
        match &mut self.window {
            Window::Alpenglow(window) => window.handle(&mut self.seat, &event, has_ended, out),
            Window::Tower(window) => window.handle(&mut self.seat, event, has_ended, out),
        }
    }

    /// When to call with `Event::Timer` if nothing else happens before.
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

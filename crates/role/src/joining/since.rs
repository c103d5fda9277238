//! Measures for how long a condition has held.

use {std::time::Duration, tandem_types::Tick};

/// The time since which a condition has held without a break.
#[derive(Default, Debug)]
pub(super) struct Since(pub(super) Option<Tick>);

impl Since {
    pub(super) fn note(&mut self, now: Tick, holds: bool) {
        self.0 = if holds { self.0.or(Some(now)) } else { None };
    }

    pub(super) fn lasts(&self, now: Tick, span: Duration) -> bool {
        self.0.is_some_and(|since| now.since(since) >= span)
    }
}

//! Measures for how long a condition has held.

use {std::time::Duration, tandem_types::MonoTime};

/// The time since which a condition has held without a break.
#[derive(Default, Debug)]
pub(super) struct ConditionTimer(pub(super) Option<MonoTime>);

impl ConditionTimer {
    pub(super) fn note(&mut self, now: MonoTime, holds: bool) {
        self.0 = if holds { self.0.or(Some(now)) } else { None };
    }

    pub(super) fn lasts(&self, now: MonoTime, span: Duration) -> bool {
        self.0.is_some_and(|since| now.since(since) >= span)
    }
}

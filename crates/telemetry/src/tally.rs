//! Event counters by reason, which any thread can increment without locks or allocation.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// Event counters by reason. Zero counts are exported too, so that Prometheus sees a first event as an increase.
#[derive(Debug)]
pub struct Tally<const REASONS: usize> {
    reasons: [&'static str; REASONS],
    counts: [AtomicU64; REASONS],
}

impl<const REASONS: usize> Tally<REASONS> {
    /// Creates a counter at zero for each reason.
    pub fn new(reasons: [&'static str; REASONS]) -> Self {
        Self { reasons, counts: [const { AtomicU64::new(0) }; REASONS] }
    }

    /// Increments the counter of `reason`, which must be one of those given to `new`.
    pub fn add(&self, reason: &str) {
        let at = self.reasons.iter().position(|known| *known == reason);
        debug_assert!(at.is_some(), "{reason} is none of {:?}", self.reasons);
        if let Some(at) = at {
            self.counts[at].fetch_add(1, Relaxed);
        }
    }

    /// Returns each reason with its count.
    pub fn all(&self) -> Vec<(&'static str, u64)> {
        self.reasons.into_iter().zip(self.counts.iter().map(|count| count.load(Relaxed))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::Tally;

    #[test]
    fn what_never_happened_is_shown_too() {
        let tally = Tally::new(["late", "refused"]);
        tally.add("refused");
        tally.add("refused");
        assert_eq!(tally.all(), [("late", 0), ("refused", 2)]);
    }
}

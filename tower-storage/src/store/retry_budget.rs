//! Limits how long a vote store operation is retried.

use {super::Limits, std::time::Duration};

/// The time left of `Limits::write_timeout`. A pause of the process or its virtual machine does not count, so that an
/// owner that resumes after a takeover learns that it is fenced, instead of reporting etcd as lost.
pub(super) struct RetryBudget {
    until: Duration,
    call_deadline: Duration,
    was_stopped: bool,
}

impl RetryBudget {
    /// Starts an operation's budget. If the previous one has just timed out, at `gave_up_at`, this one has waited
    /// behind it and gets only one call. Otherwise each read queued before a vote would add a whole write timeout.
    pub fn from(now: Duration, limits: Limits, gave_up_at: Option<Duration>) -> Self {
        let Limits { call_deadline, write_timeout } = limits;
        let has_waited = gave_up_at.is_some_and(|at| now < at + call_deadline);
        let span = if has_waited { call_deadline.min(write_timeout) } else { write_timeout };
        Self { until: now + span, call_deadline, was_stopped: false }
    }

    /// Returns the time limit for a transaction that is sent now.
    pub fn deadline(&self, now: Duration) -> Duration {
        self.call_deadline.min(self.until.saturating_sub(now))
    }

    /// Extends the budget if a step took so much longer than `at_most` that the process must have been paused.
    pub fn extend_if_paused(&mut self, began: Duration, at_most: Duration, now: Duration) {
        let overrun = now.saturating_sub(began + at_most);
        // It is extended only once, because a disk that fails slowly looks the same and must time out.
        if overrun > self.call_deadline && !self.was_stopped {
            self.was_stopped = true;
            self.until += overrun;
        }
    }

    /// Returns whether time is left for another attempt after `pause`.
    pub fn allows_retry(&self, pause: Duration, now: Duration) -> bool {
        now + pause < self.until
    }
}

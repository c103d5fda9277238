//! How long an operation goes on asking the store.

use {super::Limits, std::time::Duration};

/// `Limits::write_timeout` of time in which this process ran. While it is stopped (SIGSTOP, a virtual machine that stands still) it asks
/// nobody, so the store has not failed to answer: an owner that wakes up after a takeover has to learn of it, not that etcd is lost.
pub(super) struct Patience {
    until: Duration,
    call_deadline: Duration,
    was_stopped: bool,
}

impl Patience {
    /// Of an operation that begins now, by the clock of `Pace`. `gave_up_at`: when the one before it did. One that has waited behind that has had its time, and
    /// gets one call: else an owner would outstay the write timeout by as much again for each read that is ahead of its vote.
    pub fn from(now: Duration, limits: Limits, gave_up_at: Option<Duration>) -> Self {
        let Limits { call_deadline, write_timeout } = limits;
        let has_waited = gave_up_at.is_some_and(|at| now < at + call_deadline);
        let span = if has_waited { call_deadline.min(write_timeout) } else { write_timeout };
        Self { until: now + span, call_deadline, was_stopped: false }
    }

    /// What one transaction gets that is sent now.
    pub fn deadline(&self, now: Duration) -> Duration {
        self.call_deadline.min(self.until.saturating_sub(now))
    }

    /// Something that should have taken `at_most` has ended.
    pub fn ran(&mut self, began: Duration, at_most: Duration, now: Duration) {
        let beyond = now.saturating_sub(began + at_most);
        // Once: a disk that is slow to fail looks the same, and is to be given up.
        if beyond > self.call_deadline && !self.was_stopped {
            self.was_stopped = true;
            self.until += beyond;
        }
    }

    /// Whether there is time left to ask after it.
    pub fn outlasts(&self, pause: Duration, now: Duration) -> bool {
        now + pause < self.until
    }
}

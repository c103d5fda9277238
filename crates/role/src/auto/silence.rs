//! The first signal: how long the owner has written nothing to a store that was accepting writes.
//!
//! As soon as a heartbeat is late, the standby probes the store again and again. A probe is a write that also reads
//! the owner's keys, because etcd can answer reads while it commits nothing. Only time that probes have covered counts
//! as silence, so the watch may lose events without harm.

use {std::time::Duration, tandem_types::Tick};

#[derive(Debug)]
pub(super) struct Silence {
    /// The threshold for a store without latency.
    base: Duration,
    pub latency: Duration,
    heard_at: Tick,
    /// Is `heard_at`, moved forward by the time in which the store did not answer.
    counted_from: Tick,
    /// When the newest answered probe was sent.
    confirmed_at: Tick,
    /// When the newest probe was answered or failed.
    probed_at: Tick,
    sent_at: Tick,
    is_waiting: bool,
    store_answers: bool,
    /// When a probe was last slow or failed.
    disturbed_at: Option<Tick>,
    failed_at: Option<Tick>,
}

impl Silence {
    /// Starts counting at `now`, with `base` as the threshold for a store without latency.
    pub fn new(base: Duration, now: Tick) -> Self {
        Self {
            base,
            latency: Duration::ZERO,
            heard_at: now,
            counted_from: now,
            confirmed_at: now,
            probed_at: now,
            sent_at: now,
            is_waiting: false,
            store_answers: true,
            disturbed_at: None,
            failed_at: None,
        }
    }

    /// Notes a write of the owner.
    pub fn heard(&mut self, now: Tick) {
        self.heard_at = self.heard_at.max(now);
        self.restart(now);
    }

    /// Counts the silence from `now`.
    pub fn restart(&mut self, now: Tick) {
        self.counted_from = self.counted_from.max(now);
    }

    /// Notes that a probe was sent.
    pub fn sent(&mut self, now: Tick) {
        (self.sent_at, self.is_waiting) = (now, true);
    }

    /// Notes the answer to a probe that was sent at `asked`.
    pub fn answered(&mut self, asked: Tick, now: Tick) {
        // If this process was stopped, the store may have been stopped with it.
        let was_unobserved = asked.since(self.probed_at.max(self.heard_at)) > 2 * LATE_AFTER + self.latency;
        let took = now.since(asked);
        if !self.store_answers || was_unobserved {
            self.disturbed_at = Some(now);
            self.restart(now);
        } else if took > self.latency * 3 / 2 + SLOW_MARGIN {
            self.disturbed_at = Some(now);
            self.counted_from = (self.counted_from + took).min(now);
        }
        self.confirmed_at = self.confirmed_at.max(asked);
        (self.probed_at, self.is_waiting, self.store_answers) = (now, false, true);
    }

    /// Notes that a probe got no answer in time.
    pub fn failed(&mut self, now: Tick) {
        (self.probed_at, self.is_waiting, self.store_answers) = (now, false, false);
        (self.disturbed_at, self.failed_at) = (Some(now), Some(now));
        self.restart(now);
    }

    /// Returns false if the latest probe failed.
    pub fn store_answers(&self) -> bool {
        self.store_answers
    }

    /// Returns true if an outage of the store could still explain lost votes and blocks.
    pub fn failed_lately(&self, now: Tick) -> bool {
        self.failed_at.is_some_and(|at| now.since(at) < OUTAGE_SHOWS_FOR)
    }

    /// Returns when the newest answered probe was sent.
    pub fn confirmed_at(&self) -> Tick {
        self.confirmed_at
    }

    /// Returns the silence that probes have confirmed.
    pub fn counted(&self) -> Duration {
        self.confirmed_at.since(self.counted_from)
    }

    /// Returns how long a living owner can be silent. A heartbeat needs two calls' time to give up on an etcd member
    /// and one more to reach the next. After a disturbance it may have to do so twice, and to get a new lease.
    pub fn threshold(&self) -> Duration {
        let usual = self.base + 3 * self.latency;
        let is_recovering = self.disturbed_at.is_some_and(|at| self.heard_at < at + RECOVERS_FOR);
        if is_recovering { 2 * usual } else { usual }
    }

    /// Returns true if the confirmed silence has reached the threshold.
    pub fn is_long_enough(&self) -> bool {
        self.counted() >= self.threshold()
    }

    /// Returns when the next probe is due. Unless it `is_urgent`, there is none while heartbeats arrive on time.
    pub fn next_probe(&self, is_urgent: bool) -> Tick {
        if self.is_waiting {
            return self.sent_at + ANSWER_LOST_AFTER;
        }
        let next = self.sent_at + PROBE_EVERY;
        if is_urgent || !self.store_answers {
            return next;
        }
        let next = next.max(self.heard_at + LATE_AFTER).max(self.probed_at);
        // The deciding probe is sent exactly at the threshold, and must not wait for the one before it.
        let deciding = self.counted_from + self.threshold();
        if self.sent_at < deciding && next + self.latency > deciding { deciding } else { next }
    }
}

/// A heartbeat is late when this much time has passed since the one before.
const LATE_AFTER: Duration = Duration::from_millis(250);
const PROBE_EVERY: Duration = Duration::from_millis(100);
/// A probe is slow when it takes this much longer than one and a half usual calls.
const SLOW_MARGIN: Duration = Duration::from_millis(100);
/// A silence that begins this soon after a disturbance gets the longer threshold too.
const RECOVERS_FOR: Duration = Duration::from_secs(2);
const OUTAGE_SHOWS_FOR: Duration = Duration::from_secs(20);
const ANSWER_LOST_AFTER: Duration = Duration::from_secs(10);

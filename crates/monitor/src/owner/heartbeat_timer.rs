//! Measures how long the owner has written nothing to a store that was accepting writes.
//!
//! As soon as a heartbeat is late, the standby probes the store again and again. A probe is a write that also reads
//! the owner's keys, because etcd can answer reads while it commits nothing. Only time that probes have covered counts
//! as silence, so the watch may lose events without harm.

use {super::HEARTBEAT_EVERY, std::time::Duration, tandem_types::MonoTime};

#[derive(Debug)]
pub(super) struct HeartbeatTimer {
    /// How much longer this standby waits because of its priority.
    turn: Duration,
    /// How many more writes of the owner prove that only the pair's link is broken. It is 0 while the link is up.
    link_doubts: u8,
    pub latency: Duration,
    heard_at: MonoTime,
    /// Is `heard_at`, moved forward by the time in which the store did not answer.
    counted_from: MonoTime,
    /// When the newest answered probe was sent.
    confirmed_at: MonoTime,
    /// When the newest probe was answered or failed.
    probed_at: MonoTime,
    sent_at: MonoTime,
    is_waiting: bool,
    store_answers: bool,
    /// When a probe was last slow or failed.
    disturbed_at: Option<MonoTime>,
    failed_at: Option<MonoTime>,
    /// When the owner's first write after its claim was seen.
    first_heard_at: Option<MonoTime>,
}

impl HeartbeatTimer {
    /// Starts counting at `now`, and adds `turn` to every threshold.
    pub fn new(turn: Duration, now: MonoTime) -> Self {
        Self {
            turn,
            link_doubts: 0,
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
            first_heard_at: None,
        }
    }

    /// Notes a write of the owner.
    pub fn note_alive(&mut self, now: MonoTime) {
        (self.heard_at, self.first_heard_at) = (self.heard_at.max(now), self.first_heard_at.or(Some(now)));
        self.link_doubts = self.link_doubts.saturating_sub(1);
        self.restart(now);
    }

    /// Notes the claim of a new owner.
    pub fn owner_changed(&mut self, now: MonoTime) {
        self.note_alive(now);
        (self.first_heard_at, self.link_doubts) = (None, 0);
    }

    /// Notes whether the pair's link to the owner works. A dead owner's last writes may still arrive afterwards.
    pub fn set_link(&mut self, is_up: bool) {
        self.link_doubts = if is_up { 0 } else { LATE_WRITES_MAX + 1 };
    }

    /// Returns true if the pair's link suggests that the owner is dead.
    pub fn is_link_lost(&self) -> bool {
        self.link_doubts > 0
    }

    /// Counts the silence from `now`.
    pub fn restart(&mut self, now: MonoTime) {
        self.counted_from = self.counted_from.max(now);
    }

    /// Notes that a probe was sent.
    pub fn sent(&mut self, now: MonoTime) {
        (self.sent_at, self.is_waiting) = (now, true);
    }

    /// Notes the answer to a probe that was sent at `asked`.
    pub fn answered(&mut self, asked: MonoTime, now: MonoTime) {
        // If this process was stopped, the store may have been stopped with it.
        let was_unobserved = asked.since(self.probed_at.max(self.heard_at)) > 2 * LATE_AFTER + self.latency;
        let took = now.since(asked);
        // A probe waits for an election, so an outage can also show as a late answer.
        if took > 2 * self.latency + OUTAGE_MARGIN {
            self.failed(now);
        }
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
    pub fn failed(&mut self, now: MonoTime) {
        (self.probed_at, self.is_waiting, self.store_answers) = (now, false, false);
        (self.disturbed_at, self.failed_at) = (Some(now), Some(now));
        self.restart(now);
    }

    /// Returns true if the owner has been silent for long enough to lose several votes, whatever the cause.
    pub fn is_noticeable(&self, now: MonoTime) -> bool {
        now.since(self.heard_at) >= NOTICEABLE
    }

    /// Returns false if the latest probe failed.
    pub fn store_answers(&self) -> bool {
        self.store_answers
    }

    /// Returns true if an outage of the store could still explain lost blocks.
    pub fn failed_lately(&self, now: MonoTime) -> bool {
        self.failed_at.is_some_and(|at| now.since(at) < OUTAGE_SHOWS_FOR)
    }

    /// Returns the silence that probes have confirmed.
    pub fn counted(&self) -> Duration {
        self.confirmed_at.since(self.silent_since())
    }

    /// An owner that is gone from the pair's link is not excused by an election: etcd's leader may have died with it.
    fn silent_since(&self) -> MonoTime {
        if self.is_link_lost() { self.heard_at } else { self.counted_from }
    }

    /// Returns how long a living owner can be silent. A heartbeat needs two calls' time to give up on an etcd member
    /// and one more to reach the next. After a disturbance it may have to do so twice, and to get a new lease. A new
    /// owner needs a lease too. An owner that has also vanished from the pair's link may miss only one heartbeat,
    /// but the claim still fails if the next one comes first.
    fn threshold(&self, turn: Duration) -> Duration {
        if self.is_link_lost() {
            return turn + HEARTBEAT_EVERY + HEARTBEAT_JITTER;
        }
        let usual = turn + SILENCE_MIN + 3 * self.latency;
        let is_recovering = self.disturbed_at.is_some_and(|at| self.heard_at < at + RECOVERS_FOR);
        if is_recovering || self.first_heard_at.is_none() { 2 * usual } else { usual }
    }

    /// Returns true if the confirmed silence has reached the threshold.
    pub fn is_long_enough(&self) -> bool {
        self.counted() >= self.threshold(self.turn)
    }

    /// Returns true if the confirmed silence would suffice for a standby of the highest priority.
    pub fn has_stopped(&self) -> bool {
        self.counted() >= self.threshold(Duration::ZERO)
    }

    /// Returns when the owner's newest write was seen. One burst proves nothing, because etcd can apply the last writes
    /// of a dead process late.
    pub fn heard_at(&self) -> Option<MonoTime> {
        (self.heard_at.since(self.first_heard_at?) >= LATE_AFTER).then_some(self.heard_at)
    }

    /// Returns true if probes show that the store works, so that a late heartbeat is the owner's own fault.
    pub fn is_store_sound(&self) -> bool {
        self.confirmed_at > self.heard_at && self.disturbed_at.is_none_or(|at| at < self.heard_at)
    }

    /// Returns when the next probe is due. Unless it `is_urgent`, there is none while heartbeats arrive on time.
    pub fn next_probe(&self, is_urgent: bool) -> MonoTime {
        if self.is_waiting {
            return self.sent_at + ANSWER_LOST_AFTER;
        }
        let next = self.sent_at + PROBE_EVERY;
        if is_urgent || !self.store_answers {
            return next;
        }
        let next = next.max(self.heard_at + LATE_AFTER).max(self.probed_at);
        // The deciding probe is sent exactly at the threshold, and must not wait for the one before it.
        let deciding = self.silent_since() + self.threshold(self.turn);
        if self.sent_at < deciding && next + self.latency > deciding { deciding } else { next }
    }
}

/// Covers one heartbeat that times out on a dead etcd member and is repeated on the next member.
const SILENCE_MIN: Duration = Duration::from_millis(500);
const HEARTBEAT_JITTER: Duration = Duration::from_millis(40);
const LATE_WRITES_MAX: u8 = 2;
/// A heartbeat is late when this much time has passed since the one before.
const LATE_AFTER: Duration = Duration::from_millis(250);
const NOTICEABLE: Duration = Duration::from_millis(800);
const PROBE_EVERY: Duration = Duration::from_millis(100);
/// A probe is slow when it takes this much longer than one and a half usual calls.
const SLOW_MARGIN: Duration = Duration::from_millis(100);
const OUTAGE_MARGIN: Duration = Duration::from_millis(200);
/// A silence that begins this soon after a disturbance gets the longer threshold too.
const RECOVERS_FOR: Duration = Duration::from_secs(2);
const OUTAGE_SHOWS_FOR: Duration = Duration::from_secs(20);
const ANSWER_LOST_AFTER: Duration = Duration::from_secs(10);

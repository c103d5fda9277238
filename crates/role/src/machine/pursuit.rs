//! One attempt to become active: what set it off, how far it is, and what it costs.

use {
    crate::{
        auto::{BEAT_EVERY, Observation},
        event::{Phases, ReadId, RequestId, StoreFacts},
        policy::Reason,
    },
    std::time::Duration,
    tandem_fence::kv::Revision,
    tandem_types::{Pubkey, Slot, Tick},
};

#[derive(Debug)]
pub(super) struct Pursuit {
    /// Whom to answer.
    pub request: Option<RequestId>,
    pub identity: Pubkey,
    /// Where to turn back to, if nothing comes of it.
    pub previous: Option<Pubkey>,
    pub require_tower: bool,
    /// See [`crate::event::SetIdentity::may_adopt`].
    pub may_adopt: bool,
    pub why: Why,
    pub step: Step,
    pub started: Tick,
    /// When the present phase began.
    pub mark: Tick,
    pub phases: Phases,
    /// The newest vote we knew of when the store was asked: its answer must not be older. (What we learn while the
    /// answer is on its way may rightly be newer than it.)
    pub floor: Option<Slot>,
    /// The owner's newest sign of life, and when it was new here.
    pub heard: (Revision, Tick),
}

/// What set a pursuit off.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Why {
    Operator,
    /// The policy wants it. An automatic failover comes with its evidence.
    Policy(Reason, Option<Observation>),
}

#[derive(Debug)]
pub(super) enum Step {
    /// The identity's store is not open yet.
    Opening,
    Reading(ReadId),
    /// An owner that lets go cannot take it back while we catch up, so we do that before we ask.
    CatchingUp {
        facts: Box<StoreFacts>,
        until: Tick,
    },
    /// `owner_changed`: the owner was seen to change meanwhile. It learns of the wish by its own watch, perhaps before we
    /// learn that the wish was written.
    WritingIntent {
        facts: Box<StoreFacts>,
        owner_changed: bool,
    },
    Waiting {
        until: Tick,
        poll_at: Tick,
        reading: Option<ReadId>,
        facts: Box<StoreFacts>,
    },
    Claiming,
}

impl Pursuit {
    pub fn next_deadline(&self) -> Option<Tick> {
        match &self.step {
            Step::Opening | Step::Reading(_) | Step::WritingIntent { .. } | Step::Claiming => None,
            Step::CatchingUp { until, .. } => Some(*until),
            Step::Waiting { until, reading: Some(_), .. } => Some(*until),
            Step::Waiting { until, poll_at, reading: None, .. } => Some(*until.min(poll_at)),
        }
    }

    /// Notes a read of the store. Returns true if the owner has been silent for longer than a living one can be when
    /// a store call takes `latency`.
    pub fn is_silent(&mut self, now: Tick, facts: &StoreFacts, latency: Duration) -> bool {
        if facts.beat != self.heard.0 {
            self.heard = (facts.beat, now);
        }
        // Where no beat is left, the last one is seconds old.
        let silence = if facts.beat == 0 { BEAT_EVERY } else { SILENCE };
        now.since(self.heard.1) >= silence + 4 * latency
    }

    /// Ends a phase: the milliseconds since the last mark.
    pub fn lap(&mut self, now: Tick) -> u64 {
        let ms = millis(now, self.mark);
        self.mark = now;
        ms
    }

    /// Nobody asked for it, and nobody will ask again.
    pub fn is_restart(&self) -> bool {
        matches!(self.why, Why::Policy(Reason::Restart, _))
    }

    pub fn reason(&self) -> &'static str {
        match self.why {
            Why::Operator => "set-identity",
            Why::Policy(reason, _) => reason.text(),
        }
    }

    pub fn is_claiming(&self) -> bool {
        matches!(self.step, Step::Claiming)
    }
}

pub(super) fn millis(now: Tick, since: Tick) -> u64 {
    u64::try_from(now.since(since).as_millis()).unwrap_or(u64::MAX)
}

/// The first vote of a new owner can be for the tip: only the slots strictly between are missed.
pub(super) fn slots_missed(last_vote: Option<Slot>, tip: Slot) -> u64 {
    last_vote.map_or(0, |vote| tip.saturating_sub(vote).saturating_sub(1))
}

/// An owner that lives beats four times meanwhile, and has answered long before.
const SILENCE: Duration = BEAT_EVERY.saturating_mul(4);

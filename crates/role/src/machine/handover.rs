//! The old owner's side of a planned handover.
//!
//! The new owner's claim is the whole handover, so the identity always has an owner. The old owner votes until that
//! claim fences it. Its claimed leader slots lie below the watermark, where nobody else can make a block, so it
//! finishes them. It watches the successor until those blocks are made and the successor has voted, and takes the
//! identity back if the successor dies before.

use {
    super::{
        Machine, State,
        step_down::{End, Loss, Production},
    },
    crate::{
        ExitStatus,
        event::{Effect, NodeIdentity, RefusalKind, RoleState},
        policy::{Decision, Reason},
    },
    std::time::Duration,
    tandem_coordination::{facts::StoreFacts, intent::IntentRecord},
    tandem_fence::{
        kv::Revision,
        records::{OwnerRecord, ReleaseCause},
    },
    tandem_types::{MonoTime, Slot, Term},
};

/// The process that has taken the identity from this one, until the handover is complete.
#[derive(Debug)]
pub(super) struct Successor {
    pub term: Term,
    /// The last vote of this process.
    pub last_vote: Option<Slot>,
    /// The revision of the successor's newest heartbeat, and when it was first read.
    heartbeat: (Revision, MonoTime),
    /// How long the successor had been silent at the last read.
    pub silent_for: Duration,
    /// Is true if the policy wants the identity back.
    pub has_failed: bool,
    /// When the store is read next. It is `None` while a read is in flight.
    poll_at: Option<MonoTime>,
    /// A successor that is still alive at this time has completed the handover, even if the cluster is halted.
    watched_until: MonoTime,
}

impl Machine {
    /// Handles the end of this owner's term. `record` is the new owner's, if it is known.
    pub(super) fn fenced(&mut self, record: Option<&OwnerRecord>, by: &str) {
        let next_term = self.term().map(Term::next);
        let planned = record.filter(|record| Some(record.term) == next_term && record.moved_to.is_none());
        let planned = planned.and_then(|record| Some((record, record.handover.as_deref()?)));
        match (&mut self.state, planned) {
            (State::Takeover(takeover), _) => {
                let (request, reason) =
                    (takeover.request, format!("another machine claimed before this one was ready: {by}"));
                self.refuse(
                    request,
                    RefusalKind::TakenMeanwhile,
                    &reason,
                    "look at `failover status` before you ask again",
                );
                self.stop_at_once(Loss::FencedBeforeVoting, by);
            }
            (State::Active(_), Some((record, reason))) => self.hand_over(record, reason),
            (State::StepDown(down), Some(_)) => down.is_handed_over = true,
            // Writes that were in flight at the handover are refused one after the other.
            (State::StepDown(down), None) if down.is_handed_over && record.is_none() => {}
            _ => self.stop_at_once(Loss::Fenced, by),
        }
    }

    fn hand_over(&mut self, record: &OwnerRecord, why: &str) {
        let State::Active(active) = &self.state else { return };
        self.successor = Some(Successor {
            term: record.term,
            last_vote: active.last_vote,
            heartbeat: (0, self.now),
            silent_for: Duration::ZERO,
            has_failed: false,
            poll_at: Some(self.now + self.successor_poll()),
            watched_until: self.now + self.config.takeover_deadline,
        });
        let (cause, end, reason) = self.terms_of_handover(&record.host, why);
        self.begin_step_down(self.config.intent_deadline.max(HANDOVER_BUDGET_MIN), end, cause, &reason);
        if let State::StepDown(down) = &mut self.state {
            (down.is_handed_over, down.production) = (true, Production::Finishing(None));
            self.out.push(Effect::HaltVote);
        }
    }

    /// Releases the identity for a machine of an older version, or of the vote account's next identity.
    pub(super) fn intent_seen(&mut self, intent: &IntentRecord) {
        if Some(intent.term_seen) == self.term() && intent.instance != self.instance {
            let (cause, end, reason) = self.terms_of_handover(&intent.to, &intent.reason);
            self.step_down(Duration::from_millis(intent.deadline_ms), end, cause, &reason);
            self.cancel_takeover_for(cause, RefusalKind::TakenMeanwhile, &reason);
        }
    }

    /// Returns the cause for the audit entry, what this process does afterwards, and the reason in words.
    fn terms_of_handover(&self, host: &str, why: &str) -> (ReleaseCause, End, String) {
        let reason = format!("{host} asked for the identity ({why})");
        let end = Self::end_after_loss(self.config.on_identity_loss, ExitStatus::Fenced, &reason);
        match why {
            // An unhealthy primary that exited would be restarted, and would take the identity back.
            why if why == Reason::OwnerUnhealthy.text() => {
                (ReleaseCause::Failure, End::Standby(NodeIdentity::Standby), reason)
            }
            why if why == Reason::Restart.text() => (ReleaseCause::Failback, end, reason),
            _ => (ReleaseCause::Handover, end, reason),
        }
    }

    pub(super) fn next_successor_poll(&self) -> Option<MonoTime> {
        self.successor.as_ref()?.poll_at.filter(|_| matches!(self.state, State::Standby | State::StepDown(_)))
    }

    pub(super) fn watch_successor(&mut self) {
        if self.next_successor_poll().is_some_and(|at| self.now >= at) {
            self.successor.iter_mut().for_each(|successor| successor.poll_at = None);
            self.read_store();
        }
    }

    fn successor_poll(&self) -> Duration {
        4 * self.config.release_poll
    }

    /// Notes a read of the store, or its failure.
    pub(super) fn note_successor(&mut self, facts: Option<&StoreFacts>) {
        let (now, poll) = (self.now, self.successor_poll());
        // Time in which the store did not answer is not held against the successor.
        let was_store_slow = facts.is_none() || now.since(self.read.sent_at) > 3 * self.store_latency + SLOW_READ;
        // A machine that still makes blocks is no standby, so nothing else here would notice the successor's death.
        let is_finishing =
            matches!(&self.state, State::StepDown(down) if matches!(down.production, Production::Finishing(_)));
        let Some(successor) = &mut self.successor else { return };
        successor.poll_at = Some(now + poll);
        let heartbeat = facts.filter(|it| it.beat > it.owner_revision).map_or(successor.heartbeat.0, |it| it.beat);
        if was_store_slow || heartbeat != successor.heartbeat.0 {
            successor.heartbeat = (heartbeat, now);
        }
        successor.silent_for = now.since(successor.heartbeat.1);
        let Some((facts, owner)) = facts.and_then(|facts| Some((facts, facts.owner.as_ref()?))) else { return };
        let is_complete = facts.last_vote > successor.last_vote && !is_finishing && !successor.has_failed;
        let is_over = is_complete || owner.term > successor.term || now >= successor.watched_until;
        let has_failed = self.decide(now, Some(owner), None) == Decision::Claim(Reason::HandoverFailed);
        self.successor = self.successor.take().filter(|_| !is_over).map(|it| Successor { has_failed, ..it });
        if self.role() == RoleState::Locked {
            self.finish_step_down();
        }
    }
}

/// The old owner has this much time for its step-down, however small its own `--intent-deadline` is.
const HANDOVER_BUDGET_MIN: Duration = Duration::from_secs(2);
const SLOW_READ: Duration = Duration::from_millis(300);

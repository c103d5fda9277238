//! The old owner's side of a planned handover.
//!
//! The new owner's claim is the whole handover, so the identity always has an owner. The old owner votes until that
//! claim fences it. Its claimed leader slots lie below the watermark, where nobody else can make a block, so it
//! finishes them. It takes the identity back if the successor dies before those blocks are made and it has voted.

use {super::*, step_down::Production, tandem_coordination::intent::IntentRecord};

/// The process that has taken the identity from this one, until the handover is complete.
#[derive(Debug)]
pub(super) struct Successor {
    pub term: Term,
    /// The last vote of this process.
    pub last_vote: Option<Slot>,
    /// A successor that is still alive at this time has completed the handover, even if the cluster is halted.
    watched_until: MonoTime,
}

impl Machine {
    /// Handles the end of this owner's term. `record` is the new owner's, if it is known.
    pub(super) fn fenced(&mut self, record: Option<&OwnerRecord>, by: &str) {
        let next_term = self.term().map(Term::next);
        let planned = record.filter(|record| Some(record.term) == next_term && record.moved_to.is_none());
        match (&mut self.state, planned.zip(planned.and_then(legacy::handover_cause))) {
            (State::Takeover(_), _) => {
                let reason = format!("another machine claimed before this one was ready: {by}");
                self.answer_takeover(Err(RefusalKind::TakenMeanwhile.because(reason, step_down::ASK_AGAIN)));
                self.stop_at_once(ExitStatus::Fenced, by);
            }
            (State::Active(active), Some((record, cause))) => {
                let (last_vote, watched_until) = (active.last_vote, self.now + self.config.takeover_deadline);
                self.store.successor = Some(Successor { term: record.term, last_vote, watched_until });
                let (end, reason) = self.after_handover(cause, &record.host, record.handover.as_deref().unwrap_or(""));
                self.step_down(self.config.intent_deadline.max(HANDOVER_BUDGET_MIN), end, cause, &reason);
            }
            (State::StepDown(down), Some(_)) => down.is_handed_over = true,
            // Writes that were in flight at the handover are refused one after the other.
            (State::StepDown(down), None) if down.is_handed_over && record.is_none() => {}
            _ => self.stop_at_once(ExitStatus::Fenced, by),
        }
    }

    /// Releases the identity for a machine of an older version, or of the vote account's next identity.
    pub(super) fn intent_seen(&mut self, intent: &IntentRecord) {
        if Some(intent.term_seen) == self.term() && intent.instance != self.instance {
            let cause = legacy::intent_cause(intent);
            let (end, reason) = self.after_handover(cause, &intent.to, &intent.reason);
            self.step_down(Duration::from_millis(intent.deadline_ms), end, cause, &reason);
            self.cancel_takeover_for(cause, RefusalKind::TakenMeanwhile.because(reason, step_down::ASK_AGAIN));
        }
    }

    /// Returns what this process does after the handover, and the reason in words.
    fn after_handover(&self, cause: ReleaseCause, host: &str, why: &str) -> (End, String) {
        let reason = format!("{host} asked for the identity ({why})");
        // An unhealthy primary that exited would be restarted, and would take the identity back.
        let choice = if cause == ReleaseCause::Failure { OnLoss::Standby } else { self.config.on_identity_loss };
        (End::after_loss(choice, ExitStatus::Fenced, &reason), reason)
    }

    pub(super) fn has_successor_failed(&self) -> bool {
        self.store.successor.is_some() && self.decide() == Decision::Claim(Reason::HandoverFailed)
    }

    /// Stops watching the successor if a read shows that the handover is over.
    pub(super) fn note_successor(&mut self, facts: &StoreFacts) {
        // A machine that still makes blocks is no standby, so nothing else here would notice the successor's death.
        let is_finishing = matches!(self.state, State::StepDown(StepDown { production: Production::Finishing(_), .. }));
        let (may_end, term) = (!is_finishing && !self.has_successor_failed(), self.store.newest_owner.0);
        let is_complete = |successor: &Successor| facts.last_vote > successor.last_vote && may_end;
        self.store.successor.take_if(|it| is_complete(it) || term > it.term || self.now >= it.watched_until);
    }
}

/// The old owner has this much time for its step-down, however small its own `--intent-deadline` is.
const HANDOVER_BUDGET_MIN: Duration = Duration::from_secs(2);

//! The role machine's part in automatic failover: starting a promotion, and recording why the identity is released.

use {
    super::{
        Machine, State,
        pursuit::{FAILBACK_REASON, Why},
        stepdown::End,
    },
    crate::{
        ExitStatus,
        auto::Trigger,
        event::{Candidate, Effect},
    },
    std::time::Duration,
    tandem_fence::{hints::ReleaseCause, records::IntentRecord},
    tandem_types::{Term, Tick},
};

impl Machine {
    /// Sets how long a store call takes, so that an owner at a distance gets the time to answer a handover request.
    pub fn set_store_latency(&mut self, latency: Duration) {
        self.store_latency = latency;
    }

    /// Starts taking over from the owner of a term, as the watchdog has decided.
    pub(super) fn promote(&mut self, now: Tick, from: (Term, Trigger), candidate: &Candidate, out: &mut Vec<Effect>) {
        self.chain.candidate = *candidate;
        let (State::Standby(None), Some(identity)) = (&self.state, self.identity) else { return };
        match self.admissible(&identity, candidate) {
            Ok(()) => self.pursue(now, identity, None, false, Why::Automatic(from.0, from.1), out),
            Err(objection) => {
                let why = format!("no automatic failover: {}; {}", objection.reason, objection.remedy);
                self.enter(State::Standby(None), &why, out);
            }
        }
    }

    /// Hands the identity over to the machine that asks for it.
    pub(super) fn active_intent(&mut self, now: Tick, intent: &IntentRecord, out: &mut Vec<Effect>) {
        let State::Active(active) = &self.state else { return };
        if intent.term_seen != active.term || intent.instance == self.instance {
            return;
        }
        let budget = Duration::from_millis(intent.deadline_ms);
        let reason = format!("{} asked for the identity ({})", intent.to, intent.reason);
        let cause = cause_of(intent);
        let end = match cause {
            // An unhealthy primary that exited would be restarted, and would take the identity back.
            ReleaseCause::Failure => End::Standby(None),
            ReleaseCause::Operator | ReleaseCause::Failback => {
                self.end_after_loss(self.config.on_identity_loss, ExitStatus::Fenced, &reason)
            }
        };
        self.leave_politely(now, budget, end, &reason, out);
        self.set_release_cause(cause, out);
    }

    /// Ends the process on an operator's command.
    pub(super) fn shut_down(&mut self, now: Tick, out: &mut Vec<Effect>) {
        // An owner that was already leaving keeps the cause for which it did.
        let was_leaving = matches!(self.state, State::HaltLead(_) | State::HaltVote(_) | State::Locked(_));
        self.end(now, ExitStatus::Done, "asked to stop", out);
        if !was_leaving {
            self.set_release_cause(ReleaseCause::Operator, out);
        }
    }

    /// Sets the cause of the step-down that has just begun. Without this call the cause is a failure.
    pub(super) fn set_release_cause(&mut self, cause: ReleaseCause, out: &mut [Effect]) {
        let (State::HaltLead(down) | State::Locked(down)) = &mut self.state else { return };
        down.cause = cause;
        // An owner that could not sign yet has nothing to finish, so its release is among the effects already.
        for effect in out {
            if let Effect::Release { term, reason } = effect
                && *term == down.term
            {
                *reason = cause.label(&down.reason);
            }
        }
    }
}

/// Returns the cause of a release that answers this request.
pub(super) fn cause_of(intent: &IntentRecord) -> ReleaseCause {
    match intent.reason.as_str() {
        FAILBACK_REASON => ReleaseCause::Failback,
        reason if reason == Trigger::Unhealthy.reason() => ReleaseCause::Failure,
        _ => ReleaseCause::Operator,
    }
}

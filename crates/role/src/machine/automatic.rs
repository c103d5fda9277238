//! Connects the role machine with the policy: describes the situation, starts a takeover that the policy wants, and
//! records why the identity is released.

use {
    super::{Machine, State, pursuit::Why, stepdown::End},
    crate::{
        ExitStatus,
        auto::Observation,
        config::ConfiguredRole,
        event::{Candidate, Effect},
        policy::{self, Decision, Interruption, Owner, Reason, Situation},
    },
    std::time::Duration,
    tandem_fence::{
        hints::ReleaseCause,
        records::{IntentRecord, OwnerRecord},
    },
    tandem_types::Tick,
};

impl Machine {
    /// Sets how long a store call takes, so that a machine at a distance gets the time for its part of a handover.
    pub fn set_store_latency(&mut self, latency: Duration) {
        self.store_latency = latency;
    }

    /// Sets whether the identity's keypair is on this machine. Without it only `set-identity` can take over.
    pub fn set_has_identity_key(&mut self, has_key: bool) {
        self.has_identity_key = has_key;
    }

    /// Returns what the policy wants for this owner record. Evidence about the owner of another term is left out.
    pub fn decide(&self, now: Tick, record: Option<&OwnerRecord>, observed: Option<Observation>) -> Decision {
        let observed = observed.filter(|seen| record.is_some_and(|record| record.term == seen.term));
        let stored = record.and_then(OwnerRecord::release_cause);
        policy::decide(&Situation {
            config: &self.config,
            owner: record.map_or(Owner::Nobody, |record| self.identify(now, record)),
            release: stored.map(|cause| observed.and_then(|seen| seen.release).unwrap_or(cause)),
            is_starting: self.is_starting,
            latency: self.store_latency,
            observed,
        })
    }

    /// Returns true if a takeover may begin now. One that has failed is repeated after a pause.
    pub fn may_try(&self, now: Tick) -> bool {
        self.is_standing_by() && now >= self.claims_after
    }

    fn identify(&self, now: Tick, record: &OwnerRecord) -> Owner {
        if self.is_dead_run_of_ours(record) {
            return Owner::EarlierRun;
        }
        if !self.is_me(record) {
            return Owner::Other { has_same_name: record.host == self.config.host, preference: record.preference };
        }
        match self.last_term {
            Some((term, interruption, at)) if term == record.term => Owner::ThisProcess(interruption, now.since(at)),
            _ if self.claim_unresolved && !record.released => {
                Owner::ThisProcess(Interruption::ClaimUnanswered, Duration::ZERO)
            }
            _ => Owner::ThisProcess(Interruption::SteppedDown(ReleaseCause::Failure), Duration::MAX),
        }
    }

    /// Takes the identity again if the store still names this machine and the policy wants that.
    pub(super) fn resume(&mut self, now: Tick, record: Option<&OwnerRecord>, out: &mut Vec<Effect>) {
        let is_ours = record.is_some_and(|record| self.is_me(record) || self.is_dead_run_of_ours(record));
        let is_secondary = self.config.role == ConfiguredRole::Secondary;
        self.is_starting &= is_ours || !is_secondary;
        let (Decision::Claim(reason), Some(identity)) = (self.decide(now, record, None), self.identity) else { return };
        // A primary that starts does not wait for a poll; see `standby_chain`.
        if !self.has_identity_key || reason == Reason::Restart && !is_secondary {
            return;
        }
        match self.admissible(&identity, &self.chain.candidate) {
            Ok(()) => self.pursue(now, identity, None, false, Why::Policy(reason, None), out),
            Err(objection) => self.object(&objection, out),
        }
    }

    /// Starts an automatic failover. The policy decides again when the store has been read.
    pub(super) fn promote(&mut self, now: Tick, why: Why, candidate: &Candidate, out: &mut Vec<Effect>) {
        self.chain.candidate = *candidate;
        let (State::Standby(None), Some(identity)) = (&self.state, self.identity) else { return };
        match self.admissible(&identity, candidate) {
            Ok(()) => self.pursue(now, identity, None, false, why, out),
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
        // An unhealthy primary that exited would be restarted, and would take the identity back.
        let end = if cause == ReleaseCause::Failure {
            End::Standby(None)
        } else {
            self.end_after_loss(self.config.on_identity_loss, ExitStatus::Fenced, &reason)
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
            self.set_release_cause(ReleaseCause::Exit, out);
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
        reason if reason == Reason::Restart.text() => ReleaseCause::Failback,
        reason if reason == Reason::OwnerUnhealthy.text() => ReleaseCause::Failure,
        _ => ReleaseCause::Handover,
    }
}

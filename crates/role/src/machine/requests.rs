//! Handles `set-identity`, and answers each request exactly once.

use {
    super::{Machine, State, attempt::Trigger, step_down::End},
    crate::event::{Effect, HandoverReport, NodeIdentity, RefusalKind, RequestId, RoleRefusal, RoleState, SetIdentity},
    tandem_fence::records::ReleaseCause,
    tandem_types::{Pubkey, Slot, Term},
};

/// Lets a repeated `set-identity` share the result of the one that is under way.
#[derive(Debug, Default)]
pub(super) struct SharedRequest {
    /// The first request, its identity, and whether it requires a vote history.
    first: Option<(RequestId, Pubkey, bool)>,
    repeats: Vec<RequestId>,
}

impl SharedRequest {
    fn begin(&mut self, request: &SetIdentity, require_tower: bool) {
        *self = Self { first: Some((request.request, request.identity, require_tower)), repeats: Vec::new() };
    }

    /// Returns true if `request` asks for nothing more than the first one, and will get its answer.
    fn join(&mut self, request: &SetIdentity) -> bool {
        let is_same = |(_, identity, requires)| identity == request.identity && (requires || !request.require_tower);
        let joins = self.first.is_some_and(is_same) && self.repeats.len() < REPEATS_MAX;
        self.repeats.extend(joins.then_some(request.request));
        joins
    }

    /// Answers the repeated requests if `out` has the answer to the first one.
    pub fn copy_reply(&mut self, out: &mut Vec<Effect>) {
        let Some((first, ..)) = self.first else { return };
        let outcome = out.iter().find_map(|effect| match effect {
            Effect::Reply { request, outcome } if *request == first => Some(outcome.clone()),
            _ => None,
        });
        if let Some(outcome) = outcome {
            self.first = None;
            out.extend(self.repeats.drain(..).map(|request| Effect::Reply { request, outcome: outcome.clone() }));
        }
    }
}

impl Machine {
    pub(super) fn set_identity(&mut self, request: SetIdentity) {
        // The request brings a key, so its view of the vote account is newer than the last chain status.
        self.chain.candidate = request.candidate;
        if self.shared_request.join(&request) {
            return;
        }
        match &mut self.state {
            State::Standby | State::Attempt(_) => self.standby_set_identity(&request),
            State::Active(_) => self.active_set_identity(&request),
            // The new owner's command has returned, so a script may already ask for the next handover.
            State::StepDown(down) if down.is_handed_over && down.queued.is_none() => down.queued = Some(request),
            State::Takeover(_) | State::StepDown(_) => {
                let reason = format!("this node is in the middle of a change of role ({})", self.role());
                self.refuse(Some(request.request), RefusalKind::Busy, &reason, WAIT);
            }
            State::Ended(_) => self.refuse_while_stopping(Some(request.request)),
        }
    }

    fn standby_set_identity(&mut self, request: &SetIdentity) {
        let (id, identity) = (Some(request.request), request.identity);
        if identity == self.standby_identity && !request.candidate.names(&identity) {
            return self.reply(id, RoleState::Standby, self.seen.term, self.seen.last_vote);
        }
        if let Some(objection) = self.node_objection(&identity, &request.candidate) {
            return self.refuse(id, objection.kind, &objection.reason, objection.remedy);
        }
        match &mut self.state {
            // The operator asks for what this node is about to do anyway.
            State::Attempt(attempt) if attempt.can_serve(request) => {}
            State::Attempt(_) => {
                return self.refuse(id, RefusalKind::Busy, "this node is about to become active already", WAIT);
            }
            _ => {
                let previous = self.identity.filter(|previous| *previous != identity);
                self.open_store_of(identity);
                self.begin_attempt(identity, Trigger::Operator, previous);
            }
        }
        if let State::Attempt(attempt) = &mut self.state {
            (attempt.request, attempt.trigger, attempt.may_adopt) = (id, Trigger::Operator, request.may_adopt);
            attempt.require_tower |= request.require_tower;
            let answer_by = self.now + self.config.store_timeout + 4 * self.store_latency;
            attempt.answer_by = (!self.config.store_is_exclusive).then_some(answer_by);
            self.shared_request.begin(request, attempt.require_tower);
        }
    }

    fn active_set_identity(&mut self, request: &SetIdentity) {
        let State::Active(active) = &mut self.state else { return };
        let (id, identity, present) = (Some(request.request), request.identity, active.identity);
        if identity == present {
            // A process that was paused may have been replaced, so the store must confirm the answer.
            active.request = id;
            self.shared_request.begin(request, true);
            self.read_store();
        } else if request.candidate.names(&identity) {
            let reason =
                format!("the vote account is given to identity {identity}, and this node still votes as {present}");
            let remedy = "it releases that identity as soon as the root shows the change: then ask again, or ask another machine";
            self.refuse(id, RefusalKind::WrongVoteAccount, &reason, remedy);
        } else {
            let name = if identity == self.standby_identity {
                NodeIdentity::Standby
            } else {
                NodeIdentity::StandbyAs(identity)
            };
            let reason = format!("an operator set the identity to {identity}");
            self.has_stepped_down = true;
            self.step_down(self.config.intent_deadline, End::Standby(name), ReleaseCause::Silence, &reason);
            if let State::StepDown(down) = &mut self.state {
                down.request = id;
            }
        }
    }

    /// Answers a request that has not caused a takeover.
    pub(super) fn reply(
        &mut self,
        request: Option<RequestId>,
        role: RoleState,
        term: Term,
        last_vote_slot: Option<Slot>,
    ) {
        let outcome = Ok(HandoverReport { role, term, last_vote_slot, slots_missed: 0 });
        self.out.extend(request.map(|request| Effect::Reply { request, outcome }));
    }

    pub(super) fn refuse(&mut self, request: Option<RequestId>, kind: RefusalKind, reason: &str, remedy: &str) {
        let outcome = Err(RoleRefusal { kind, reason: reason.to_owned(), remedy: remedy.to_owned() });
        self.out.extend(request.map(|request| Effect::Reply { request, outcome }));
    }

    pub(super) fn refuse_while_stopping(&mut self, request: Option<RequestId>) {
        self.refuse(request, RefusalKind::Stopping, STOPPING, "ask the other machine");
    }
}

pub(super) const STOPPING: &str = "this node is stopping";
const WAIT: &str = "wait for it to end, then ask again";
/// More requests at once come from a runaway script, and are refused.
const REPEATS_MAX: usize = 64;

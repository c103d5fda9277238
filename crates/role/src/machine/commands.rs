//! Accepts `set-identity`, and answers each request exactly once. Repeats of a command share its answer.

use {super::*, attempt::Step};

/// The operator's command that is under way.
#[derive(Debug, Default)]
pub(super) struct Commands {
    pub takeover: Option<SetIdentity>,
    pub silence: Option<silence::PendingSilence>,
    /// The unanswered requests, and the time at which they fail if a shared store has not answered.
    pub waiting: Vec<RequestId>,
    pub answer_by: Option<MonoTime>,
    /// The requests for a takeover that wait until the silence before them is answered.
    pub queued: Vec<SetIdentity>,
    /// Whether an operator has ever made this node give up the identity, so that another store may be in use.
    pub has_stepped_down: bool,
}

impl Machine {
    pub(super) fn set_identity(&mut self, request: SetIdentity) {
        // The request brings a key, so its view of the vote account is newer than the last chain status.
        self.chain.candidate = request.candidate;
        let is_silence = self.is_request_for_silence(&request);
        let must_queue = self.is_standing_by() && self.commands.takeover.is_none() && !self.commands.waiting.is_empty();
        if must_queue && !is_silence && self.commands.queued.len() < REPEATS_MAX {
            return self.commands.queued.push(request);
        } else if let Some(refusal) = self.refusal_of(&request, is_silence) {
            return self.out.push(Effect::Reply { request: request.request, outcome: Err(refusal) });
        } else if is_silence {
            self.begin_silence(request.identity);
        } else if self.commands.takeover.is_none() {
            self.commands.takeover = Some(request);
            match &mut self.state {
                // The operator asks for what this node is about to do anyway.
                State::Attempt(attempt) => attempt.reason = None,
                // A process that was paused may have been replaced, so the store must confirm the answer.
                State::Active(_) => self.read_store(),
                _ => {}
            }
        }
        self.commands.waiting.push(request.request);
        self.commands.answer_by = self.commands.answer_by.or(self.answer_deadline());
    }

    pub(super) fn answer_deadline(&self) -> Option<MonoTime> {
        (!self.config.store_is_exclusive).then(|| self.now + self.config.store_timeout + 4 * self.observed.latency)
    }

    fn refusal_of(&self, request: &SetIdentity, is_silence: bool) -> Option<RoleRefusal> {
        let (identity, present) = (request.identity, self.identity.unwrap_or_default());
        let (waiting, adds_no_condition) =
            (self.commands.waiting.len(), self.requires_tower() || !request.require_tower);
        let is_accepted = match (&self.state, self.commands.takeover) {
            (State::Ended(_), _) => return Some(stopping()),
            _ if is_silence => true,
            (State::Active(_), _) if identity != present => {
                let reason =
                    format!("the vote account is given to identity {identity}, and this node still votes as {present}");
                return Some(RefusalKind::WrongVoteAccount.because(reason, AWAIT_ROOT));
            }
            (State::Active(_), _) => true,
            (_, Some(first)) => first.identity == identity && adds_no_condition,
            // After the read it is too late to require a vote history.
            (State::Attempt(attempt), _) => identity == present && (attempt.step == Step::Reading || adds_no_condition),
            // The new owner's command has returned, so a script may already ask for the next handover.
            (State::StepDown(down), _) => down.is_handed_over && waiting == 0,
            _ => self.is_standing_by() && waiting == 0,
        };
        let reason = format!("this node is in the middle of a change of role ({})", self.role());
        (!is_accepted || waiting > REPEATS_MAX).then(|| RefusalKind::Busy.because(reason, WAIT))
    }

    /// Begins or refuses the takeover that an operator has asked for. Returns false if there is none.
    pub(super) fn serve_takeover(&mut self) -> bool {
        let Some(request) = self.commands.takeover else { return false };
        if let Some(objection) = self.node_objection(&request.identity, &self.chain.candidate) {
            self.answer_takeover(Err(objection));
        } else {
            (self.commands.silence, self.commands.answer_by) = (None, self.answer_deadline());
            self.begin_attempt(request.identity, None, false);
        }
        true
    }

    pub(super) fn requires_tower(&self) -> bool {
        self.config.require_tower || self.commands.takeover.is_some_and(|request| request.require_tower)
    }

    pub(super) fn answer_takeover(&mut self, outcome: Result<HandoverReport, RoleRefusal>) {
        self.commands.takeover.take().into_iter().for_each(|_| self.answer(&outcome));
    }

    pub(super) fn answer(&mut self, outcome: &Result<HandoverReport, RoleRefusal>) {
        let replies =
            self.commands.waiting.drain(..).map(|request| Effect::Reply { request, outcome: outcome.clone() });
        self.out.extend(replies);
        self.commands.answer_by = None;
    }

    /// Describes the node's present role to a command.
    pub(super) fn report(&self, last_vote_slot: Option<Slot>) -> HandoverReport {
        let term = self.term().unwrap_or(self.store.newest_owner.0);
        HandoverReport { role: self.role(), term, last_vote_slot, slots_missed: 0, other_owner: None }
    }
}

pub(super) fn stopping() -> RoleRefusal {
    RefusalKind::Stopping.because("this node is stopping", "ask the other machine")
}

const WAIT: &str = "wait for it to end, then ask again";
const AWAIT_ROOT: &str = "it releases that identity as soon as the root shows the change: then ask again, or ask \
                          another machine";
/// The most repeats of a command that can wait at once. More come from a runaway script, and are refused.
const REPEATS_MAX: usize = 64;

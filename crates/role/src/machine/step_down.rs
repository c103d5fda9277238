//! Takes an owner through HALT_LEAD, HALT_VOTE and LOCKED. The keys are always locked before the identity is released.

use {
    super::{Machine, State, objections::RECOVER, requests::STOPPING, twin},
    crate::{
        ExitStatus,
        config::OnLoss,
        event::{Effect, NodeIdentity, RefusalKind, RequestId, RoleState, SetIdentity},
        policy::{Interruption, resume_delay},
    },
    std::time::Duration,
    tandem_coordination::legacy,
    tandem_fence::records::ReleaseCause,
    tandem_types::{MonoTime, NUM_CONSECUTIVE_LEADER_SLOTS, Slot, Term},
};

#[derive(Debug)]
pub(super) struct StepDown {
    pub role: RoleState,
    pub term: Term,
    pub end: End,
    /// Tells a standby whether it may take over by itself.
    pub cause: ReleaseCause,
    pub reason: String,
    pub last_vote: Option<Slot>,
    /// When the current step is cut short, and how long each step may take.
    pub deadline: Option<MonoTime>,
    step_time: Duration,
    pub production: Production,
    pub is_production_halted: bool,
    pub are_votes_settled: bool,
    /// Is true once nothing is left to release.
    pub is_released: bool,
    is_store_lost: bool,
    /// Is true if another machine has taken the identity by a planned handover.
    pub is_handed_over: bool,
    /// Is true while gossip shows this node under the staked identity.
    pub is_in_gossip: bool,
    is_switching: bool,
    /// The request that has caused this step-down, and one that this step-down defeats.
    pub request: Option<RequestId>,
    pub refusal: Option<(RequestId, RefusalKind, String)>,
    /// A request that is handled once the node stands by.
    pub queued: Option<SetIdentity>,
}

/// The stage of block production during HALT_LEAD.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Production {
    /// Makes the blocks that were claimed before a handover. Their last slot is known once the votes have settled.
    Finishing(Option<Slot>),
    /// Completes the current block.
    Halting,
    Abandoning,
}

/// Says what the process does after the step-down.
#[derive(Clone, Debug)]
pub(super) enum End {
    Exit(ExitStatus, String),
    Standby(NodeIdentity),
}

/// The reason why an owner stops at once.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Loss {
    Fenced,
    /// The owner had signed nothing yet, so the process need not exit.
    FencedBeforeVoting,
    StoreLost,
    Quarantined,
    Twin,
}

impl StepDown {
    /// Creates a step-down that begins in LOCKED, with a failure as its cause.
    pub fn new(term: Term, end: End) -> Self {
        Self {
            role: RoleState::Locked,
            term,
            end,
            cause: ReleaseCause::Failure,
            reason: String::new(),
            last_vote: None,
            deadline: None,
            step_time: Duration::ZERO,
            production: Production::Halting,
            is_production_halted: false,
            are_votes_settled: false,
            is_released: false,
            is_store_lost: false,
            is_handed_over: false,
            is_in_gossip: true,
            is_switching: false,
            request: None,
            refusal: None,
            queued: None,
        }
    }
}

impl Machine {
    pub(super) fn end_after_loss(choice: OnLoss, status: ExitStatus, reason: &str) -> End {
        match choice {
            OnLoss::Exit => End::Exit(status, reason.to_owned()),
            OnLoss::Standby => End::Standby(NodeIdentity::Standby),
        }
    }

    /// Makes an ACTIVE owner complete its block, record its last vote, and release the identity.
    pub(super) fn step_down(&mut self, budget: Duration, end: End, cause: ReleaseCause, reason: &str) {
        if matches!(self.state, State::Active(_)) {
            self.begin_step_down(budget, end, cause, reason);
            self.out.push(Effect::HaltLead { abandon: false });
        }
    }

    /// Enters HALT_LEAD. Completing a block, abandoning it, the last vote and the release each get `budget / 4`.
    pub(super) fn begin_step_down(&mut self, budget: Duration, end: End, cause: ReleaseCause, reason: &str) {
        let State::Active(active) = &self.state else { return };
        let down = StepDown {
            role: RoleState::HaltLead,
            cause,
            reason: reason.to_owned(),
            last_vote: active.last_vote,
            deadline: Some(self.now + budget / 4),
            step_time: budget / 4,
            refusal: active.request.map(|request| (request, RefusalKind::TakenMeanwhile, reason.to_owned())),
            ..StepDown::new(active.term, end)
        };
        self.enter(State::StepDown(Box::new(down)), reason);
    }

    /// Locks the keys before anything else. The identity is lost or cannot be written, so nothing is released.
    pub(super) fn stop_at_once(&mut self, loss: Loss, reason: &str) {
        let (on_identity_loss, on_store_loss) = (self.config.on_identity_loss, self.config.on_store_loss);
        let end = match loss {
            Loss::Fenced => Self::end_after_loss(on_identity_loss, ExitStatus::Fenced, reason),
            Loss::FencedBeforeVoting => End::Standby(NodeIdentity::Standby),
            Loss::StoreLost => Self::end_after_loss(on_store_loss, ExitStatus::StoreLost, reason),
            Loss::Quarantined => Self::end_after_loss(on_store_loss, ExitStatus::Refused, reason),
            Loss::Twin => Self::end_after_loss(on_identity_loss, ExitStatus::Twin, reason),
        };
        let fresh = match &self.state {
            State::Takeover(takeover) => Some(StepDown { end, ..self.unused_claim(takeover) }),
            State::Active(active) => Some(StepDown {
                refusal: active.request.map(|request| (request, RefusalKind::TakenMeanwhile, reason.to_owned())),
                is_store_lost: loss == Loss::StoreLost,
                ..StepDown::new(active.term, end)
            }),
            // An owner that was already stepping down keeps its cause and its end.
            State::StepDown(down) if down.role != RoleState::Locked => None,
            _ => return,
        };
        self.out.push(Effect::Lock);
        let log_at = self.out.len();
        match fresh {
            Some(down) => self.enter(State::StepDown(Box::new(down)), reason),
            None => self.advance(RoleState::Locked, reason),
        }
        let State::StepDown(down) = &mut self.state else { return };
        (down.is_released, down.deadline) = (true, None);
        let halt_lead = (!down.is_production_halted).then_some(Effect::HaltLead { abandon: true });
        let halt_vote = (!down.are_votes_settled).then_some(Effect::HaltVote);
        self.out.splice(log_at..log_at, halt_lead.into_iter().chain(halt_vote));
        self.finish_step_down();
    }

    pub(super) fn production_halted(&mut self) {
        let State::StepDown(down) = &mut self.state else { return };
        // The producer has not been told to halt yet, so this answer is from an earlier term.
        if down.role == RoleState::HaltLead && matches!(down.production, Production::Finishing(_)) {
            return;
        }
        down.is_production_halted = true;
        match down.role {
            RoleState::HaltLead => self.halt_votes("no block in production"),
            _ => self.finish_step_down(),
        }
    }

    fn halt_votes(&mut self, why: &str) {
        self.advance(RoleState::HaltVote, why);
        let State::StepDown(down) = &mut self.state else { return };
        down.deadline = Some(self.now + down.step_time);
        match down.are_votes_settled {
            true => self.lock(VOTES_SETTLED),
            false => self.out.push(Effect::HaltVote),
        }
    }

    pub(super) fn votes_settled(&mut self, last_claimed: Option<Slot>) {
        let State::StepDown(down) = &mut self.state else { return };
        match (down.role, down.production) {
            (RoleState::HaltLead, Production::Finishing(None)) => {
                // The chain may stand still, so the wait also has a deadline, with one window to spare.
                let slots = last_claimed.unwrap_or(0).saturating_sub(self.chain.tip) + NUM_CONSECUTIVE_LEADER_SLOTS;
                let time = self.chain.schedule.slot_time.saturating_mul(slots.min(FINISHED_SLOTS_MAX) as u32);
                (down.production, down.deadline) =
                    (Production::Finishing(last_claimed.or(Some(0))), Some(self.now + time));
                down.are_votes_settled = true;
            }
            (RoleState::HaltLead, _) => {}
            (role, _) => {
                down.are_votes_settled = true;
                if role == RoleState::HaltVote { self.lock(VOTES_SETTLED) } else { self.finish_step_down() }
            }
        }
    }

    fn lock(&mut self, why: &str) {
        self.advance(RoleState::Locked, why);
        self.lock_and_release();
    }

    /// After a handover, the release only completes the term's audit entry.
    pub(super) fn lock_and_release(&mut self) {
        let State::StepDown(down) = &mut self.state else { return };
        down.deadline = None;
        self.out.push(Effect::Lock);
        self.out.push(Effect::Release { term: down.term, reason: legacy::label(down.cause, &down.reason) });
    }

    pub(super) fn released(&mut self) {
        if let State::StepDown(down) = &mut self.state {
            down.is_released |= down.role == RoleState::Locked;
            self.finish_step_down();
        }
    }

    pub(super) fn step_down_timer(&mut self) {
        let State::StepDown(down) = &mut self.state else { return };
        let is_due = down.deadline.is_some_and(|at| self.now >= at);
        let has_successor_failed = self.successor.as_ref().is_some_and(|successor| successor.has_failed);
        let next = match (down.role, down.production) {
            (RoleState::HaltLead, Production::Finishing(last)) => {
                let is_done = last.is_some_and(|last| self.chain.tip >= last);
                if !(is_due || is_done || has_successor_failed) {
                    return;
                }
                Production::Halting
            }
            _ if !is_due => return,
            (RoleState::HaltLead, Production::Halting) => Production::Abandoning,
            // The producer does not answer. Locking stops it, because each shred needs a signature.
            (RoleState::HaltLead, _) => return self.halt_votes("the slot in production did not end in time"),
            (RoleState::HaltVote, _) => return self.lock("the vote in flight did not settle in time"),
            _ => {
                (down.deadline, self.successor) = (None, None);
                return self.finish_step_down();
            }
        };
        (down.production, down.deadline) = (next, Some(self.now + down.step_time));
        self.out.push(Effect::HaltLead { abandon: next == Production::Abandoning });
    }

    pub(super) fn step_down_switched(&mut self, to: NodeIdentity) {
        // The answer to the switch to the staked identity may come after the step-down has begun.
        if let State::StepDown(down) = &mut self.state {
            down.is_in_gossip &= down.role != RoleState::Locked || matches!(to, NodeIdentity::Active(_));
            self.finish_step_down();
        }
    }

    /// Exits or returns to STANDBY, once nothing is left to wait for.
    pub(super) fn finish_step_down(&mut self) {
        let State::StepDown(down) = &mut self.state else { return };
        if !down.is_released {
            return;
        }
        // A process that would exit after a handover stays until the successor has voted.
        if let (End::Exit(..), Some(successor)) = (&down.end, &self.successor) {
            if !successor.has_failed {
                down.deadline.get_or_insert(self.now + 2 * resume_delay(self.store_latency));
                return;
            }
            (down.end, down.deadline) = (End::Standby(NodeIdentity::Standby), None);
        }
        if let End::Standby(name) = down.end {
            // Gossip changes its key only when no block and no vote of the staked identity is being made.
            if !(down.is_production_halted && down.are_votes_settled) {
                return;
            }
            if down.is_in_gossip {
                let must_ask = !std::mem::replace(&mut down.is_switching, true);
                return self.out.extend(must_ask.then_some(Effect::SwitchNodeIdentity(name)));
            }
        }
        let (request, refusal, queued) = (down.request.take(), down.refusal.take(), down.queued.take());
        let (term, last_vote, end) = (down.term, down.last_vote, down.end.clone());
        if let End::Standby(name) = end {
            let why = if down.is_store_lost { Interruption::StoreLost } else { Interruption::SteppedDown(down.cause) };
            (self.last_term, self.poll_at) = (Some((term, why, self.now)), Some(self.now + self.config.standby_poll));
            if let NodeIdentity::StandbyAs(key) = name {
                self.standby_identity = key;
            }
            self.enter(State::Standby, "standing by");
        }
        self.reply(request, self.role(), term, last_vote);
        if let Some((request, kind, reason)) = refusal {
            self.refuse(Some(request), kind, &reason, remedy_after_release(kind));
        }
        match end {
            End::Standby(_) => {
                // The vote account may have changed while the request was waiting.
                let candidate = self.chain.candidate;
                queued.into_iter().for_each(|request| self.set_identity(SetIdentity { candidate, ..request }));
            }
            End::Exit(status, reason) => {
                self.refuse_while_stopping(queued.map(|queued| queued.request));
                self.exit_now(status, reason);
            }
        }
    }

    /// Ends the process on an operator's command.
    pub(super) fn shut_down(&mut self) {
        self.exit_for(ReleaseCause::Exit, ExitStatus::Done, "asked to stop");
    }

    /// Ends the process for a reason that lets a standby take over.
    pub(super) fn exit(&mut self, status: ExitStatus, reason: &str) {
        self.exit_for(ReleaseCause::Failure, status, reason);
    }

    fn exit_for(&mut self, cause: ReleaseCause, status: ExitStatus, reason: &str) {
        let end = End::Exit(status, reason.into());
        self.successor = None;
        if let State::Takeover(takeover) = &mut self.state {
            let request = takeover.request.take();
            self.cancel_takeover_for(cause, RefusalKind::Stopping, STOPPING);
            self.refuse_while_stopping(request);
        }
        match &mut self.state {
            State::Active(_) => self.step_down(self.config.intent_deadline, end, cause, reason),
            State::StepDown(down) => {
                if let End::Standby(_) = down.end {
                    down.end = end;
                }
                self.finish_step_down();
            }
            _ => {
                self.refuse_while_stopping(self.attempt_request());
                self.exit_now(status, reason.into());
            }
        }
    }

    pub(super) fn attempt_request(&self) -> Option<RequestId> {
        let State::Attempt(attempt) = &self.state else { return None };
        attempt.request
    }
}

/// Returns what to do about a claim that was released unused.
fn remedy_after_release(kind: RefusalKind) -> &'static str {
    match kind {
        RefusalKind::Twin => twin::REMEDY,
        RefusalKind::TooLong => "wait until `catchup` reports 0 and ask again; the identity was given back",
        RefusalKind::TakenMeanwhile => "look at `failover status` before you ask again",
        RefusalKind::WrongVoteAccount => "see `solana vote-account`; the identity was given back",
        RefusalKind::NoRecord => {
            "ask again once others finalize blocks; if the cluster waits for this identity, see `failover recover`; \
             the identity was given back"
        }
        _ => RECOVER,
    }
}

const VOTES_SETTLED: &str = "votes settled";
/// No owner claims this far ahead.
const FINISHED_SLOTS_MAX: u64 = 32;

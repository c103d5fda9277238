//! Takes an owner through HALT_LEAD, HALT_VOTE and LOCKED. The keys are always locked before the identity is released.

use {super::*, tandem_types::NUM_CONSECUTIVE_LEADER_SLOTS};

#[derive(Debug)]
pub(super) struct StepDown {
    pub role: RoleState,
    pub term: Term,
    pub end: End,
    /// The release's cause, which tells a standby whether it may take over, and its reason in words.
    release: (ReleaseCause, String),
    interruption: Interruption,
    /// When the current step is cut short, and how long each step may take.
    pub deadline: Option<MonoTime>,
    step_time: Duration,
    pub production: Production,
    are_votes_settled: bool,
    /// Whether nothing is left to release.
    pub is_released: bool,
    /// Whether another machine has taken the identity by a planned handover.
    pub is_handed_over: bool,
    /// Whether gossip shows this node under the staked identity, and whether it was told to stop that.
    pub is_in_gossip: bool,
    is_switching: bool,
    /// The answer to the command that this step-down defeats.
    pub refusal: Option<RoleRefusal>,
}

/// The state of block production during a step-down.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Production {
    /// The node makes the blocks that it claimed before a handover. Their last slot is known once the votes settle.
    Finishing(Option<Slot>),
    /// The node completes the current block.
    Halting,
    Abandoning,
    Halted,
}

/// The process's course after the step-down.
#[derive(Clone, Debug)]
pub(super) enum End {
    Exit(ExitStatus, String),
    Standby(NodeIdentity),
}

impl End {
    pub(super) fn after_loss(choice: OnLoss, status: ExitStatus, reason: &str) -> Self {
        if choice == OnLoss::Exit { Self::Exit(status, reason.into()) } else { Self::Standby(NodeIdentity::Standby) }
    }
}

impl Machine {
    /// Returns a step-down that begins in LOCKED. An owner that has not signed has nothing to halt, and never exits.
    fn new_step_down(&self, end: End, cause: ReleaseCause, refusal: RoleRefusal) -> StepDown {
        let is_active = self.role() == RoleState::Active;
        let is_distrusted = matches!(refusal.kind, RefusalKind::Twin | RefusalKind::Quarantined);
        let needs_operator = is_distrusted || !is_active && self.commands.takeover.is_some();
        StepDown {
            role: RoleState::Locked,
            term: self.term().expect("invariant: only an owner steps down"),
            end: if is_active { end } else { End::Standby(NodeIdentity::Standby) },
            release: (cause, refusal.reason.clone()),
            interruption: match cause {
                ReleaseCause::Handover | ReleaseCause::Failback => Interruption::HandedOver,
                ReleaseCause::Failure if !needs_operator => Interruption::Failed(self.store.failures),
                _ => Interruption::Stopped,
            },
            deadline: None,
            step_time: Duration::ZERO,
            production: if is_active { Production::Halting } else { Production::Halted },
            are_votes_settled: !is_active,
            is_released: false,
            is_handed_over: self.store.successor.is_some(),
            // With a file store, gossip shows the staked identity from the start.
            is_in_gossip: self.role() >= RoleState::CaughtUp || self.config.store_is_exclusive,
            is_switching: false,
            refusal: self.commands.takeover.map(|_| refusal),
        }
    }

    /// Makes an ACTIVE owner step down. Completing a block, abandoning it and the last vote each get `budget / 4`.
    pub(super) fn step_down(&mut self, budget: Duration, end: End, cause: ReleaseCause, reason: &str) {
        let State::Active(_) = self.state else { return };
        let mut down = self.new_step_down(end, cause, RefusalKind::TakenMeanwhile.because(reason, ASK_AGAIN));
        (down.role, down.deadline, down.step_time) = (RoleState::HaltLead, Some(self.now + budget / 4), budget / 4);
        down.production = if down.is_handed_over { Production::Finishing(None) } else { Production::Halting };
        let first = if down.is_handed_over { Effect::HaltVote } else { Effect::HaltLead { abandon: false } };
        self.enter(State::StepDown(down), reason);
        self.out.push(first);
    }

    /// Releases a claim that was never used, and refuses its request.
    pub(super) fn cancel_takeover(&mut self, refusal: RoleRefusal) {
        self.cancel_takeover_for(ReleaseCause::Failure, refusal);
    }

    pub(super) fn cancel_takeover_for(&mut self, cause: ReleaseCause, refusal: RoleRefusal) {
        let State::Takeover(_) = self.state else { return };
        let down = self.new_step_down(End::Standby(NodeIdentity::Standby), cause, refusal.clone());
        self.state = State::StepDown(StepDown { role: self.role(), ..down });
        self.lock_and_release(&refusal.reason);
    }

    /// Locks the keys before anything else. The identity is lost or cannot be written, so nothing is released.
    pub(super) fn stop_at_once(&mut self, status: ExitStatus, reason: &str) {
        // An owner that was already stepping down keeps its cause and its end.
        if let State::Takeover(_) | State::Active(_) = self.state {
            let (choice, interruption) = match status {
                ExitStatus::Fenced | ExitStatus::Twin => (self.config.on_identity_loss, Interruption::Stopped),
                ExitStatus::StoreLost => (self.config.on_store_loss, Interruption::StoreLost),
                _quarantined => (self.config.on_store_loss, Interruption::Stopped),
            };
            let refusal = RefusalKind::TakenMeanwhile.because(reason, ASK_AGAIN);
            let down = self.new_step_down(End::after_loss(choice, status, reason), ReleaseCause::Failure, refusal);
            self.state = State::StepDown(StepDown { role: self.role(), interruption, ..down });
        }
        let (false, State::StepDown(down)) = (self.role() == RoleState::Locked, &mut self.state) else { return };
        (down.is_released, down.deadline) = (true, None);
        self.out.push(Effect::Lock);
        self.out.extend((down.production != Production::Halted).then_some(Effect::HaltLead { abandon: true }));
        self.out.extend((!down.are_votes_settled).then_some(Effect::HaltVote));
        self.advance(RoleState::Locked, reason);
    }

    pub(super) fn production_halted(&mut self) {
        let State::StepDown(down) = &mut self.state else { return };
        // A producer that is finishing has not been told to halt, so such an answer is from an earlier term.
        if down.role != RoleState::HaltLead || !matches!(down.production, Production::Finishing(_)) {
            down.production = Production::Halted;
        }
    }

    pub(super) fn votes_settled(&mut self, last_claimed: Option<Slot>) {
        let State::StepDown(down) = &mut self.state else { return };
        down.are_votes_settled |= down.role != RoleState::HaltLead || down.production == Production::Finishing(None);
        if (down.role, down.production) == (RoleState::HaltLead, Production::Finishing(None)) {
            // The chain may stand still, so the wait also has a deadline, with one window to spare.
            let last = last_claimed.unwrap_or(0);
            let slots = (last.saturating_sub(self.chain.tip) + NUM_CONSECUTIVE_LEADER_SLOTS).min(FINISHED_SLOTS_MAX);
            let time = self.chain.schedule.slot_time.saturating_mul(slots as u32);
            (down.production, down.deadline) = (Production::Finishing(Some(last)), Some(self.now + time));
        }
    }

    /// Enters LOCKED. After a handover, the release only completes the term's audit entry.
    fn lock_and_release(&mut self, why: &str) {
        self.advance(RoleState::Locked, why);
        let State::StepDown(down) = &mut self.state else { return };
        let (cause, reason) = down.release.clone();
        down.deadline = None;
        self.out.extend([Effect::Lock, Effect::Release { term: down.term, cause, reason }]);
    }

    /// Notes the outcome of the release. The keys stay locked whether or not the store has recorded it.
    pub(super) fn released(&mut self, is_recorded: bool) {
        let State::StepDown(down @ StepDown { role: RoleState::Locked, .. }) = &mut self.state else { return };
        let is_silent = is_recorded && !down.is_released && down.release.0 == ReleaseCause::Silence;
        down.is_released = true;
        self.commands.silence.iter_mut().for_each(|silence| silence.is_recorded |= is_silent);
    }

    pub(super) fn continue_step_down(&mut self) {
        use {Production::*, RoleState::*};
        let (has_failed, tip) = (self.has_successor_failed(), self.chain.tip);
        let State::StepDown(down) = &mut self.state else { return };
        let is_due = down.deadline.is_some_and(|at| self.now >= at);
        let next_deadline = Some(self.now + down.step_time);
        match (down.role, down.production) {
            (HaltLead, Finishing(last)) if is_due || has_failed || last.is_some_and(|last| tip >= last) => {
                (down.production, down.deadline) = (Halting, next_deadline);
                self.out.push(Effect::HaltLead { abandon: false });
            }
            (HaltLead, Halting) if is_due => {
                (down.production, down.deadline) = (Abandoning, next_deadline);
                self.out.push(Effect::HaltLead { abandon: true });
            }
            // Locking stops a producer that does not answer, because each shred needs a signature.
            (HaltLead, production) if is_due || production == Halted => {
                let are_votes_settled = down.are_votes_settled;
                down.deadline = next_deadline;
                let why = if is_due { "the slot in production did not end in time" } else { "no block in production" };
                self.advance(HaltVote, why);
                if are_votes_settled { self.continue_step_down() } else { self.out.push(Effect::HaltVote) }
            }
            (HaltVote, _) if down.are_votes_settled => self.lock_and_release("votes settled"),
            (HaltVote, _) if is_due => self.lock_and_release("the vote in flight did not settle in time"),
            (Locked, _) if down.is_released => match down.end {
                End::Exit(..) if has_failed => self.finish_step_down(Some(NodeIdentity::Standby)),
                // A process that would exit after a handover stays until the successor has voted.
                End::Exit(..) if self.store.successor.is_some() && !is_due => {
                    down.deadline.get_or_insert(self.now + 2 * resume_delay(self.observed.latency));
                }
                End::Exit(..) => self.finish_step_down(None),
                End::Standby(name) => self.finish_step_down(Some(name)),
            },
            _ => {}
        }
    }

    /// Returns to STANDBY under `name`, or exits if there is none.
    fn finish_step_down(&mut self, name: Option<NodeIdentity>) {
        let State::StepDown(down) = &mut self.state else { return };
        let (refusal, end) = (down.refusal.clone(), down.end.clone());
        if let Some(name) = name {
            // Gossip changes its key only when no block and no vote of the staked identity is being made.
            let is_idle = down.production == Production::Halted && down.are_votes_settled;
            down.end = End::Standby(name);
            if !is_idle || down.is_in_gossip {
                let must_switch = is_idle && !std::mem::replace(&mut down.is_switching, true);
                return self.out.extend(must_switch.then_some(Effect::SwitchNodeIdentity(name)));
            } else if let NodeIdentity::StandbyAs(key) = name {
                self.standby_identity = key;
            }
            self.store.last_term = Some((down.term, down.interruption, self.now));
            self.store.facts.take_if(|(facts, _)| facts.owner.as_ref().is_none_or(|owner| owner.term <= down.term));
            self.store.failures += u32::from(matches!(down.interruption, Interruption::Failed(_)));
            if down.is_handed_over {
                // A command that has waited for the last blocks still gets its full time for the store.
                self.commands.answer_by = self.commands.answer_by.and(self.answer_deadline());
            }
            self.enter(State::Standby, "standing by");
        }
        refusal.into_iter().for_each(|refusal| self.answer_takeover(Err(refusal)));
        if let (None, End::Exit(status, reason)) = (name, end) {
            self.exit_now(status, reason);
        }
    }

    /// Ends the process, after releasing the identity for `cause` if it is the owner.
    pub(super) fn exit(&mut self, cause: ReleaseCause, status: ExitStatus, reason: &str) {
        let end = End::Exit(status, reason.into());
        self.store.successor = None;
        self.cancel_takeover_for(cause, commands::stopping());
        self.answer_takeover(Err(commands::stopping()));
        match &mut self.state {
            State::Active(_) => self.step_down(self.config.intent_deadline, end, cause, reason),
            State::StepDown(StepDown { end: End::Exit(..), .. }) => {}
            State::StepDown(down) => down.end = end,
            _ => self.exit_now(status, reason.into()),
        }
    }

    /// Exits without releasing anything.
    pub(super) fn exit_now(&mut self, status: ExitStatus, reason: String) {
        let silence = self.commands.silence.filter(|silence| silence.is_recorded);
        self.answer(&silence.map(|_| self.report(self.store.seen.last_vote)).ok_or_else(commands::stopping));
        self.out.push(Effect::Exit { status, reason });
        self.state = State::Ended(self.role());
    }
}

pub(super) const ASK_AGAIN: &str = "look at `failover status` before you ask again";
/// The most slots for which an old owner goes on producing. No owner claims leader slots this far ahead.
const FINISHED_SLOTS_MAX: u64 = 32;

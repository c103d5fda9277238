//! Takes a standby from the decision to the claim: it reads the store, checks it, and claims. An owner of 0.2.0 or
//! earlier, or of another identity, is first asked to release.

use {
    super::*,
    tandem_coordination::directives::{Authority, ClaimOptions},
    tandem_fence::kv::Revision,
    tandem_monitor::owner::HEARTBEAT_EVERY,
};

/// One attempt to claim the identity.
#[derive(Clone, Copy, Debug)]
pub(super) struct Attempt {
    pub identity: Pubkey,
    /// The identity whose store is opened again if the attempt fails.
    previous: Option<Pubkey>,
    /// The policy's reason, or `None` for an operator's command.
    pub reason: Option<Reason>,
    pub step: Step,
    /// When the current step is cut short.
    pub deadline: Option<MonoTime>,
    /// The term that the attempt found, and whether its claim is a planned handover.
    term_seen: Term,
    pub is_handover: bool,
    /// The revisions of the owner record and of the directives that the attempt's last write has compared.
    basis: (Revision, Revision),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Step {
    Reading,
    /// The node replays the block of the owner's last Tower vote first, because the owner still votes meanwhile.
    Replaying,
    Asking,
    AwaitingRelease,
    Claiming,
}

impl Machine {
    /// Begins an attempt. It reads the store first, unless the latest read `is_current`.
    pub(super) fn begin_attempt(&mut self, identity: Pubkey, reason: Option<Reason>, is_current: bool) {
        let previous = self.identity.filter(|previous| *previous != identity);
        self.open_store_of(identity);
        let (step, deadline, term_seen, is_handover) = (Step::Reading, None, Term(0), false);
        let attempt = Attempt { identity, previous, reason, step, deadline, term_seen, is_handover, basis: (0, 0) };
        self.state = State::Attempt(attempt);
        if is_current { self.attempt_read() } else { self.read_store() }
    }

    /// Continues after a read: claims at once, prepares a handover, or leaves the owner alone.
    pub(super) fn attempt_read(&mut self) {
        let (&State::Attempt(mut attempt), Some((facts, known_vote))) = (&self.state, &self.store.facts) else {
            return;
        };
        let (owner, term) = (facts.owner.as_ref(), facts.owner.as_ref().map_or(Term(0), |owner| owner.term));
        if attempt.step == Step::Claiming {
            return;
        } else if attempt.step != Step::Reading && term != attempt.term_seen {
            return self.fail_attempt(taken_meanwhile(facts));
        } else if let Some(objection) = self.store_objection(facts, &self.chain.candidate, *known_vote) {
            return self.fail_attempt(objection);
        } else if attempt.step != Step::Reading {
            return;
        }
        let is_planned;
        (attempt.reason, is_planned) = match attempt.reason.map(|_| self.decide()) {
            None => (None, !self.config.store_is_exclusive && self.other_owner(facts).is_some()),
            Some(Decision::Claim(reason)) => (Some(reason), false),
            Some(Decision::Ask(reason)) => (Some(reason), true),
            Some(Decision::Wait(wait)) => {
                self.is_starting &= wait == Wait::HoldDown;
                return self.enter(State::Standby, &format!("{}: {wait}", describe_owner(owner)));
            }
        };
        // A dead owner's last block may never come, so the wait for it is short.
        let deadline = Some(self.now + self.config.intent_deadline / 4);
        let basis = (facts.owner_revision, facts.directives_revision);
        self.state = State::Attempt(Attempt { step: Step::Replaying, deadline, term_seen: term, basis, ..attempt });
        if !is_planned || self.config.intent_deadline.is_zero() {
            self.claim(false);
        }
    }

    /// Returns the owner if it is another process that may still run.
    pub(super) fn other_owner<'a>(&self, facts: &'a StoreFacts) -> Option<&'a OwnerRecord> {
        let is_here = |owner| matches!(self.identify(owner), Owner::ThisProcess(..) | Owner::EarlierRun);
        facts.owner.as_ref().filter(|owner| !owner.released && !is_here(owner))
    }

    pub(super) fn continue_attempt(&mut self) {
        let State::Attempt(attempt) = self.state else { return };
        if attempt.step == Step::Reading && self.commands.answer_by.is_some_and(|at| self.now >= at) {
            let remedy = "`validator doctor` names the members to start; nothing was claimed";
            return self.fail_attempt(RefusalKind::StoreUnavailable.because("etcd does not answer", remedy));
        }
        let Some((facts @ StoreFacts { owner: Some(owner), .. }, _)) = &self.store.facts else { return };
        let is_due = attempt.deadline.is_some_and(|at| self.now >= at);
        let is_gone = owner.released || self.evidence(owner).is_some_and(|seen| seen.is_dead);
        match attempt.step {
            Step::Replaying if !is_due && facts.builds_on > Some(self.chain.tip) => {}
            Step::Replaying if owner.accepts_handover_claim() => self.claim(true),
            Step::Replaying => {
                let deadline_ms = u64::try_from(self.config.intent_deadline.as_millis()).unwrap_or(u64::MAX);
                self.out.push(Effect::WriteIntent { claim: self.claim_order(facts, attempt.reason), deadline_ms });
                self.state = State::Attempt(Attempt { step: Step::Asking, deadline: None, ..attempt });
            }
            Step::AwaitingRelease if is_due || is_gone => self.claim(false),
            Step::Reading | Step::Asking | Step::AwaitingRelease | Step::Claiming => {}
        }
    }

    pub(super) fn intent_written(&mut self) {
        let State::Attempt(attempt @ Attempt { step: Step::Asking, .. }) = &mut self.state else { return };
        // The monitor would never end the wait for such an owner, so one without a heartbeat gets little time.
        let is_absent = |facts: &StoreFacts| facts.beat == 0 && facts.owner.iter().any(standby::is_unmonitored);
        let wait = match &self.store.facts {
            Some((facts, _)) if is_absent(facts) => HEARTBEAT_EVERY + 4 * self.observed.latency,
            _ => self.config.intent_deadline,
        };
        (attempt.step, attempt.deadline) = (Step::AwaitingRelease, Some(self.now + wait));
    }

    /// Claims the identity, unless a wait has left this node unable to vote, or an operator has objected meanwhile.
    fn claim(&mut self, is_handover: bool) {
        let (&State::Attempt(attempt), Some((facts, _))) = (&self.state, &self.store.facts) else { return };
        if let Some(objection) = self.node_objection(&attempt.identity, &self.chain.candidate) {
            return self.fail_attempt(objection);
        } else if attempt.reason.is_some() && matches!(self.decide(), Decision::Wait(Wait::Held | Wait::Silenced)) {
            return self.fail_attempt(taken_meanwhile(facts));
        }
        let mut claim = self.claim_order(facts, attempt.reason);
        let cause = match attempt.reason {
            None => ReleaseCause::Handover,
            Some(Reason::Restart) => ReleaseCause::Failback,
            Some(_) => ReleaseCause::Failure,
        };
        claim.options.handover = is_handover.then(|| (cause, claim.reason.clone()));
        self.out.push(Effect::Claim(claim));
        let basis = (facts.owner_revision, facts.directives_revision);
        self.state = State::Attempt(Attempt { step: Step::Claiming, deadline: None, is_handover, basis, ..attempt });
    }

    /// Builds a claim that fails if the owner or the directives differ from `facts`.
    pub(super) fn claim_order(&self, facts: &StoreFacts, reason: Option<Reason>) -> ClaimOrder {
        let owner = facts.owner.as_ref();
        let is_asked = reason.is_none_or(|it| it == Reason::Restart && self.config.on_restart == OnRestart::ByRole);
        // A successor, or an owner that was judged quickly because the pair's link is lost, can still prove it lives.
        let seen = reason.and(owner).filter(|it| !it.released).and_then(|it| self.evidence(it));
        let suspect = seen.filter(|it| it.is_dead && (it.is_link_lost || reason == Some(Reason::HandoverFailed)));
        ClaimOrder {
            owner_revision: facts.owner_revision,
            term_seen: owner.map_or(Term(0), |owner| owner.term),
            previous_host: owner.map(|owner| owner.host.clone()),
            reason: reason.map_or("set-identity", Reason::text).into(),
            options: ClaimOptions {
                machine: self.machine_id.clone(),
                last_heartbeat: suspect.map(|seen| seen.last_heartbeat),
                authority: if is_asked { Authority::Operator } else { Authority::Unattended },
                directives_revision: Some(facts.directives_revision),
                handover: None,
            },
        }
    }

    pub(super) fn claim_refused(&mut self, stored: StoreFacts) {
        let facts = self.remember(stored);
        let State::Attempt(attempt @ Attempt { step: Step::Claiming | Step::Asking, .. }) = self.state else { return };
        self.note_silence(&facts);
        self.store.facts = Some((facts.clone(), self.store.facts.take().and_then(|(_, known_vote)| known_vote)));
        // The decision is made again if the identity has become free, or if only the directives have changed.
        let term = facts.owner.as_ref().map_or(Term(0), |owner| owner.term);
        let has_owner_changed = (term, facts.owner_revision) != (attempt.term_seen, attempt.basis.0);
        let is_taken = has_owner_changed && self.other_owner(&facts).is_some();
        if is_taken || !has_owner_changed && facts.directives_revision == attempt.basis.1 {
            return self.fail_attempt(taken_meanwhile(&facts));
        }
        self.state = State::Attempt(Attempt { step: Step::Reading, ..attempt });
        self.attempt_read();
    }

    pub(super) fn claim_unresolved(&mut self, error: &str) {
        if let State::Attempt(Attempt { step: Step::Claiming, .. }) = self.state {
            let reason = format!("the claim was sent but not answered ({error}): it may have happened");
            let remedy = "this node goes on if the store turns out to name it; see `failover status`";
            self.fail_attempt(RefusalKind::Unresolved.because(reason, remedy));
            (self.store.facts, self.store.retry_at) = (None, self.now);
            self.store.poll_at = Some(self.now + self.config.release_poll);
        }
    }

    pub(super) fn attempt_unavailable(&mut self, call: StoreCall, error: &str) {
        let State::Attempt(Attempt { step, .. }) = self.state else { return };
        let read = (Step::Reading, StoreCall::Read(self.store.read.0));
        if [read, (Step::Asking, StoreCall::Intent), (Step::Claiming, StoreCall::Claim)].contains(&(step, call)) {
            let reason = format!("the store cannot be used: {error}");
            self.fail_attempt(
                RefusalKind::StoreUnavailable.because(reason, "see `failover status`; nothing was claimed"),
            );
        }
    }

    /// Ends the attempt without a claim, and leaves the node as it was before.
    pub(super) fn fail_attempt(&mut self, objection: RoleRefusal) {
        let State::Attempt(attempt) = self.state else { return };
        (self.state, self.store.retry_at) = (State::Standby, self.now + self.config.standby_poll);
        // An unanswered claim may have succeeded, so its store stays open.
        if let Some(previous) = attempt.previous.filter(|_| objection.kind != RefusalKind::Unresolved) {
            self.open_store_of(previous);
        } else if objection.kind == RefusalKind::Quarantined && self.config.store_is_exclusive {
            // With a file store, gossip has shown the staked identity from the start.
            self.out.push(Effect::SwitchNodeIdentity(NodeIdentity::Standby));
        }
        match (attempt.reason, objection.kind) {
            (None, _) => self.answer_takeover(Err(objection)),
            (Some(Reason::Restart), RefusalKind::TowerMissing) if self.config.role == ConfiguredRole::Primary => {
                self.exit_now(ExitStatus::TowerMissing, objection.to_string());
            }
            (Some(_), kind) => {
                // Only an operator can end a quarantine, and then also decides who votes.
                self.is_starting &= kind != RefusalKind::Quarantined;
                self.log_once(&objection.to_string());
            }
        }
    }
}

fn taken_meanwhile(facts: &StoreFacts) -> RoleRefusal {
    let owner = describe_owner(facts.owner.as_ref());
    let reason = format!("another machine wrote to the store at the same time: {owner}");
    RefusalKind::TakenMeanwhile.because(reason, "look at `failover status` before you ask again; nothing was claimed")
}

//! Takes a standby from the decision to the claim: it reads the store, checks it, and claims. An owner of 0.2.0 or
//! earlier, or of another identity, is first asked to release.

use {
    super::{Machine, State, objections::Objection},
    crate::{
        ExitStatus,
        auto::{HEARTBEAT_EVERY, Observation},
        config::ConfiguredRole,
        event::{Effect, NodeIdentity, ReadId, RefusalKind, RequestId, SetIdentity, StoreCall},
        policy::{Decision, Reason},
    },
    tandem_coordination::{
        directives::{Authority, ClaimOptions},
        facts::StoreFacts,
        legacy,
    },
    tandem_fence::{
        kv::Revision,
        records::{OwnerRecord, describe_owner},
    },
    tandem_types::{MonoTime, Pubkey, Slot, Term},
};

/// One attempt to claim the identity.
#[derive(Debug)]
pub(super) struct Attempt {
    pub request: Option<RequestId>,
    pub identity: Pubkey,
    /// The identity whose store is opened again if the attempt fails.
    previous: Option<Pubkey>,
    pub require_tower: bool,
    /// See [`SetIdentity::may_adopt`].
    pub may_adopt: bool,
    pub trigger: Trigger,
    /// An operator's request fails at this time if the store has not answered the first read.
    pub answer_by: Option<MonoTime>,
    step: Step,
    /// The newest vote that was known when the store was last called. The answer must not be older.
    pub known_vote: Option<Slot>,
    /// Is true once the claim is a planned handover.
    pub is_handover: bool,
    /// The revision of the owner's newest heartbeat, and when it was first read.
    heartbeat: (Revision, MonoTime),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Trigger {
    Operator,
    /// The policy wants the identity. An automatic failover comes with its evidence.
    Policy(Reason, Option<Observation>),
}

#[derive(Debug)]
enum Step {
    Opening,
    Reading(ReadId),
    /// Replays the block of the owner's last Tower vote first, because the owner still votes meanwhile.
    CatchingUp {
        facts: Box<StoreFacts>,
        until: MonoTime,
    },
    /// The watch can report the owner's release before the request is known to be written.
    Asking {
        facts: Box<StoreFacts>,
        has_owner_changed: bool,
    },
    AwaitingRelease {
        facts: Box<StoreFacts>,
        until: MonoTime,
        poll_at: MonoTime,
        read: Option<ReadId>,
    },
    Claiming,
}

impl Attempt {
    /// Returns when the current step times out or must poll the store.
    pub fn next_deadline(&self) -> Option<MonoTime> {
        match self.step {
            Step::AwaitingRelease { until, poll_at, read: None, .. } => Some(until.min(poll_at)),
            Step::AwaitingRelease { until, .. } | Step::CatchingUp { until, .. } => Some(until),
            Step::Opening | Step::Reading(_) => self.answer_by,
            _ => None,
        }
    }

    /// Returns true if this attempt can answer `request`. After the read it is too late to require a vote history.
    pub fn can_serve(&self, request: &SetIdentity) -> bool {
        let is_early = matches!(self.step, Step::Opening | Step::Reading(_));
        self.request.is_none()
            && self.identity == request.identity
            && (is_early || self.require_tower || !request.require_tower)
    }

    /// Returns whether this node's start has triggered the attempt.
    pub fn is_restart(&self) -> bool {
        matches!(self.trigger, Trigger::Policy(Reason::Restart, _))
    }

    /// Returns whether the claim has been sent to the store.
    pub fn is_claiming(&self) -> bool {
        matches!(self.step, Step::Claiming)
    }

    /// Returns the reason for the claim, for the audit entry.
    pub fn reason(&self) -> &'static str {
        match self.trigger {
            Trigger::Operator => "set-identity",
            Trigger::Policy(reason, _) => reason.text(),
        }
    }
}

impl Machine {
    pub(super) fn begin_attempt(&mut self, identity: Pubkey, trigger: Trigger, previous: Option<Pubkey>) {
        self.state = State::Attempt(Box::new(Attempt {
            request: None,
            identity,
            previous,
            require_tower: self.config.require_tower,
            may_adopt: false,
            trigger,
            answer_by: None,
            step: Step::Opening,
            known_vote: None,
            is_handover: false,
            heartbeat: (0, self.now),
        }));
        // The probe that has found the owner dead has also confirmed its term, so the last poll can replace the read.
        let dead_term = match trigger {
            Trigger::Policy(Reason::OwnerSilent, Some(observed)) => Some(observed.term),
            _ => None,
        };
        let is_current = |facts: &StoreFacts| facts.owner.as_ref().is_some_and(|it| Some(it.term) == dead_term);
        match (self.read.answer.take(), &mut self.state) {
            (Some((facts, known_vote)), State::Attempt(attempt)) if is_current(&facts) => {
                attempt.known_vote = known_vote;
                self.choose_step(&facts);
            }
            _ => self.read_for_attempt(),
        }
    }

    /// Sends the attempt's first read, or a poll while it waits for a release.
    pub(super) fn read_for_attempt(&mut self) {
        if self.opening.is_some() || !matches!(self.state, State::Attempt(_)) {
            return;
        }
        let id = self.read_store();
        let State::Attempt(attempt) = &mut self.state else { return };
        attempt.known_vote = self.read.known_vote;
        match &mut attempt.step {
            Step::AwaitingRelease { read, .. } => *read = Some(id),
            step => *step = Step::Reading(id),
        }
    }

    pub(super) fn attempt_read(&mut self, id: ReadId, facts: &StoreFacts) {
        let State::Attempt(attempt) = &mut self.state else { return };
        if facts.beat != attempt.heartbeat.0 {
            attempt.heartbeat = (facts.beat, self.now);
        }
        // A living owner sends four heartbeats in this time. If the heartbeat has expired, it is seconds old already.
        let silence_max = HEARTBEAT_EVERY * if facts.beat == 0 { 1 } else { 4 } + 4 * self.store_latency;
        let is_silent = self.now.since(attempt.heartbeat.1) >= silence_max;
        match &mut attempt.step {
            Step::Reading(read) if *read == id => self.choose_step(facts),
            Step::AwaitingRelease { facts: before, poll_at, read, .. } if *read == Some(id) => {
                let instance = |facts: &StoreFacts| facts.owner.as_ref().map(|owner| owner.instance);
                let is_same_owner = instance(before) == instance(facts);
                (**before, *poll_at, *read) = (facts.clone(), self.now + self.config.release_poll, None);
                if !is_same_owner {
                    self.fail_attempt(taken_meanwhile(facts));
                } else if self.check_store(facts) && (is_silent || facts.owner.as_ref().is_none_or(|it| it.released)) {
                    self.claim(facts, None);
                }
            }
            _ => {}
        }
    }

    /// Returns true if the store allows a claim. Otherwise the attempt has failed.
    fn check_store(&mut self, facts: &StoreFacts) -> bool {
        let State::Attempt(attempt) = &self.state else { return false };
        let objection = self.store_objection(facts, &self.chain.candidate, attempt.require_tower, attempt.known_vote);
        objection.map(|objection| self.fail_attempt(objection)).is_none()
    }

    /// Continues after the read: claims at once, prepares a handover, or leaves the owner alone.
    fn choose_step(&mut self, facts: &StoreFacts) {
        let (true, State::Attempt(attempt)) = (self.check_store(facts), &self.state) else { return };
        let owner = facts.owner.as_ref();
        let may_run = |it: &OwnerRecord| !it.released && it.instance != self.instance && !self.is_earlier_run(it);
        let (trigger, is_planned) = match attempt.trigger {
            Trigger::Operator => (Trigger::Operator, !self.config.store_is_exclusive && owner.is_some_and(may_run)),
            Trigger::Policy(_, observed) => match self.decide(self.now, owner, observed) {
                Decision::Claim(reason) => (Trigger::Policy(reason, observed), false),
                Decision::Ask(reason) => (Trigger::Policy(reason, observed), true),
                Decision::Wait(wait) => {
                    (self.is_starting, self.retry_at) = (false, self.now + self.config.standby_poll);
                    return self.enter(State::Standby, &format!("{}: {wait}", describe_owner(owner)));
                }
            },
        };
        let State::Attempt(attempt) = &mut self.state else { return };
        attempt.trigger = trigger;
        if is_planned && !self.config.intent_deadline.is_zero() {
            // A dead owner's last block may never come, so the wait for it is short.
            let until = self.now + self.config.intent_deadline / 4;
            attempt.step = Step::CatchingUp { facts: Box::new(facts.clone()), until };
            return;
        }
        let last_heartbeat = match trigger {
            Trigger::Policy(Reason::OwnerSilent, Some(observed)) => observed.last_heartbeat,
            Trigger::Policy(Reason::HandoverFailed, _) if owner.is_some_and(|it| !it.released) => Some(facts.beat),
            _ => None,
        };
        self.claim(facts, last_heartbeat);
    }

    pub(super) fn attempt_timer(&mut self) {
        let State::Attempt(attempt) = &self.state else { return };
        match &attempt.step {
            Step::CatchingUp { facts, until } if self.now >= *until || facts.builds_on <= Some(self.chain.tip) => {
                self.begin_handover(facts.clone());
            }
            Step::AwaitingRelease { facts, until, .. } if self.now >= *until => self.claim(&facts.clone(), None),
            Step::AwaitingRelease { poll_at, read: None, .. } if self.now >= *poll_at => self.read_for_attempt(),
            Step::Opening | Step::Reading(_) if attempt.answer_by.is_some_and(|at| self.now >= at) => {
                let (reason, remedy) =
                    ("etcd does not answer", "`validator doctor` names the members to start; nothing was claimed");
                self.fail_attempt(Objection::new(RefusalKind::StoreUnavailable, reason, remedy));
            }
            _ => {}
        }
    }

    fn begin_handover(&mut self, facts: Box<StoreFacts>) {
        let State::Attempt(attempt) = &mut self.state else { return };
        let owner = facts.owner.as_ref().expect("invariant: a handover has an owner");
        if owner.accepts_handover_claim() {
            attempt.is_handover = true;
            return self.claim(&facts, None);
        }
        self.out.push(Effect::WriteIntent {
            owner_revision: facts.owner_revision,
            term_seen: owner.term,
            from: owner.host.clone(),
            deadline_ms: u64::try_from(self.config.intent_deadline.as_millis()).unwrap_or(u64::MAX),
            reason: attempt.reason().into(),
        });
        attempt.step = Step::Asking { facts, has_owner_changed: false };
    }

    pub(super) fn intent_written(&mut self) {
        let State::Attempt(attempt) = &mut self.state else { return };
        let Step::Asking { facts, has_owner_changed } = &attempt.step else { return };
        // The watch reports a release. A poll that is in flight then delays the claim, so a slow store gets fewer.
        let first_poll = self.now + self.config.release_poll + 4 * self.store_latency;
        let poll_at = if *has_owner_changed { self.now } else { first_poll };
        let until = self.now + self.config.intent_deadline;
        attempt.step = Step::AwaitingRelease { facts: facts.clone(), until, poll_at, read: None };
    }

    pub(super) fn attempt_owner_changed(&mut self) {
        let State::Attempt(attempt) = &mut self.state else { return };
        match &mut attempt.step {
            Step::AwaitingRelease { .. } => self.read_for_attempt(),
            Step::Asking { has_owner_changed, .. } => *has_owner_changed = true,
            _ => {}
        }
    }

    /// Claims the identity, unless this node has become unable to vote during a wait.
    fn claim(&mut self, facts: &StoreFacts, last_heartbeat: Option<Revision>) {
        let State::Attempt(attempt) = &self.state else { return };
        if let Some(objection) = self.node_objection(&attempt.identity, &self.chain.candidate) {
            return self.fail_attempt(objection);
        }
        let known_vote = self.newest_known_vote();
        let State::Attempt(attempt) = &mut self.state else { return };
        (attempt.known_vote, attempt.step) = (known_vote, Step::Claiming);
        let handover =
            attempt.is_handover.then(|| (legacy::request_cause(attempt.reason()), attempt.reason().to_owned()));
        self.out.push(Effect::Claim {
            owner_revision: facts.owner_revision,
            term_seen: facts.owner.as_ref().map_or(Term(0), |owner| owner.term),
            previous_host: facts.owner.as_ref().map(|owner| owner.host.clone()),
            reason: attempt.reason().into(),
            options: ClaimOptions {
                machine: self.machine_id.clone(),
                handover,
                last_heartbeat,
                authority: Authority::Operator,
                ..ClaimOptions::default()
            },
        });
    }

    pub(super) fn claim_refused(&mut self, facts: &StoreFacts) {
        let State::Attempt(attempt) = &mut self.state else { return };
        if !matches!(attempt.step, Step::Claiming | Step::Asking { .. }) {
            return;
        }
        if facts.owner.as_ref().is_some_and(|owner| !owner.released && owner.instance != self.instance) {
            return self.fail_attempt(taken_meanwhile(facts));
        }
        // The owner has released since the read. The policy decides again, because that may be an operator's silence.
        attempt.is_handover = false;
        self.choose_step(facts);
    }

    pub(super) fn claim_unresolved(&mut self, error: &str) {
        if matches!(&self.state, State::Attempt(attempt) if attempt.is_claiming()) {
            (self.is_claim_unresolved, self.poll_at) = (true, Some(self.now + self.config.release_poll));
            let reason = format!("the claim was sent but not answered ({error}): it may have happened");
            let remedy = "this node goes on if the store turns out to name it; see `failover status`";
            self.fail_attempt(Objection::new(RefusalKind::Unresolved, reason, remedy));
        }
    }

    pub(super) fn attempt_unavailable(&mut self, call: StoreCall, error: &str) {
        let State::Attempt(attempt) = &mut self.state else { return };
        match (&mut attempt.step, call) {
            (Step::Reading(read), StoreCall::Read(id)) if *read == id => {}
            (Step::Asking { .. }, StoreCall::Intent) | (Step::Claiming, StoreCall::Claim) => {}
            (Step::AwaitingRelease { read, poll_at, .. }, StoreCall::Read(id)) if *read == Some(id) => {
                (*read, *poll_at) = (None, self.now + self.config.release_poll);
                return;
            }
            // The call belongs to an earlier step.
            _ => return,
        }
        let (reason, remedy) =
            (format!("the store cannot be used: {error}"), "see `failover status`; nothing was claimed");
        self.fail_attempt(Objection::new(RefusalKind::StoreUnavailable, reason, remedy));
    }

    /// Ends the attempt without a claim, and leaves the node as it was before.
    pub(super) fn fail_attempt(&mut self, objection: Objection) {
        let State::Attempt(attempt) = std::mem::replace(&mut self.state, State::Standby) else {
            unreachable!("only an attempt can fail")
        };
        self.retry_at = self.now + self.config.standby_poll;
        self.poll_at = self.poll_at.filter(|at| *at > self.now).or(Some(self.retry_at));
        // An unanswered claim may have succeeded, so its store stays open.
        if let Some(previous) = attempt.previous.filter(|_| objection.kind != RefusalKind::Unresolved) {
            self.open_store_of(previous);
        } else if objection.kind == RefusalKind::Quarantined && self.config.store_is_exclusive {
            // With a file store, gossip has shown the staked identity from the start.
            self.out.push(Effect::SwitchNodeIdentity(NodeIdentity::Standby));
        }
        match objection.kind {
            kind if attempt.request.is_some() => {
                self.refuse(attempt.request, kind, &objection.reason, objection.remedy)
            }
            RefusalKind::TowerMissing if attempt.is_restart() && self.config.role == ConfiguredRole::Primary => {
                self.exit_now(ExitStatus::TowerMissing, objection.to_string());
            }
            // The cluster may go on, so this attempt is repeated, but it is logged once.
            RefusalKind::NoRecord if self.logged_unknown_history == self.unknown_history() => {}
            kind => {
                if kind == RefusalKind::NoRecord {
                    self.logged_unknown_history = self.unknown_history();
                }
                // Only an operator can end a quarantine, and more attempts would bury its report.
                self.is_starting &= kind != RefusalKind::Quarantined;
                self.enter(State::Standby, &objection.to_string());
            }
        }
    }
}

fn taken_meanwhile(facts: &StoreFacts) -> Objection {
    let reason =
        format!("another machine wrote to the store at the same time: {}", describe_owner(facts.owner.as_ref()));
    Objection::new(
        RefusalKind::TakenMeanwhile,
        reason,
        "look at `failover status` before you ask again; nothing was claimed",
    )
}

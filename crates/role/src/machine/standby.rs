//! STANDBY: who may become active, and the way there: look, ask, wait, claim. Nothing of this changes the node.

use {
    super::{
        Machine, State,
        account::misfit,
        pursuit::{Pursuit, Step, Why},
        refuse,
        spare::{ADOPT, BRING_NEWER},
        unrecorded::LISTEN,
    },
    crate::{
        ExitStatus,
        config::ConfiguredRole,
        event::{
            Candidate, Effect, HandoverReport, NodeIdentity, Phases, ReadId, RefusedKind, RequestId, RoleState,
            SetIdentity, StoreCall, StoreFacts,
        },
        policy::{Decision, Interruption, Reason},
    },
    tandem_fence::{protocol::describe_owner, records::OwnerRecord},
    tandem_types::{Pubkey, Slot, Term, Tick},
};

/// What stands against a claim.
pub(super) struct Objection {
    pub kind: RefusedKind,
    pub reason: String,
    pub remedy: &'static str,
}

impl Objection {
    fn no_voter() -> Self {
        Self {
            kind: RefusedKind::NoAuthorizedVoter,
            reason: "no key given to this node may vote for its vote account now".into(),
            remedy: "add it with `authorized-voter add` (`validator doctor` says which); nothing was claimed",
        }
    }
}

impl Machine {
    pub(super) fn standby_set_identity(&mut self, now: Tick, wish: SetIdentity, out: &mut Vec<Effect>) {
        // Its name for standing by can have become the vote account's identity since, or be about to: then this machine is to vote as it.
        let named = [wish.candidate.vote_account_node, wish.candidate.node_at_tip];
        if wish.identity == self.standby_identity && !named.contains(&Some(wish.identity)) {
            out.push(Effect::Reply { request: wish.request, outcome: Ok(self.standby_report()) });
            return;
        }
        if let Err(objection) = self.admissible(&wish.identity, &wish.candidate) {
            refuse(wish.request, objection.kind, &objection.reason, objection.remedy, out);
            return;
        }
        if let State::Standby(Some(pursuit)) = &mut self.state {
            // Once the store was looked at, it is too late to insist on a tower.
            let in_time = !wish.require_tower
                || pursuit.require_tower
                || matches!(pursuit.step, Step::Opening | Step::Reading(_));
            if pursuit.request.is_none() && pursuit.identity == wish.identity && in_time {
                // The operator asks for what this primary is about to do anyway: it now does it in their name.
                pursuit.request = Some(wish.request);
                pursuit.why = Why::Operator;
                pursuit.require_tower |= wish.require_tower;
                pursuit.may_adopt = wish.may_adopt;
                self.joined.lead(wish.request, wish.identity, pursuit.require_tower);
                return;
            }
            let reason = "this node is about to become active already";
            refuse(wish.request, RefusedKind::Busy, reason, "wait for it to end, then ask again", out);
            return;
        }
        let previous = self.identity.filter(|identity| *identity != wish.identity);
        self.open_for(wish.identity, out);
        self.joined.lead(wish.request, wish.identity, wish.require_tower || self.config.require_tower);
        self.pursue(now, wish.identity, Some(wish.request), wish.require_tower, Why::Operator, out);
        if let State::Standby(Some(pursuit)) = &mut self.state {
            pursuit.previous = previous;
            pursuit.may_adopt = wish.may_adopt;
        }
    }

    /// Why a claim that nobody asked for is not made; said once, though the root that it speaks of moves on.
    pub(super) fn object(&mut self, objection: &Objection, out: &mut Vec<Effect>) {
        let about = (objection.kind, self.chain.candidate.vote_account_node);
        if objection.kind != RefusedKind::NotCaughtUp && self.objected != Some(about) {
            self.objected = Some(about);
            let why = format!("{}; {}", objection.reason, objection.remedy);
            self.enter(State::Standby(None), &why, out);
        }
    }

    /// Everything that can be said against becoming active without asking the store.
    pub(super) fn admissible(&self, identity: &Pubkey, candidate: &Candidate) -> Result<(), Objection> {
        let object = |kind, reason: String, remedy| Err(Objection { kind, reason, remedy });
        if let Some((reason, remedy)) = misfit(identity, candidate) {
            return object(RefusedKind::WrongVoteAccount, reason, remedy);
        }
        if !candidate.authorized_voter_held {
            return Err(Objection::no_voter());
        }
        if !self.caught_up() {
            let behind = match self.chain.slots_behind {
                u64::MAX => "where the cluster is is not known yet".to_owned(),
                slots => format!("{slots} slots behind"),
            };
            let root = if self.chain.root_advancing { "advancing" } else { "not advancing" };
            let owner = self.chain.owner.map_or(String::new(), |owner| {
                let finality = if owner.finalizes { " and sees blocks become final" } else { "" };
                format!("; the owner is at slot {}{finality}, this node at {}", owner.tip, self.chain.tip)
            });
            let reason = format!("this node has not caught up: {behind}, root {root}{owner}");
            return object(
                RefusedKind::NotCaughtUp,
                reason,
                "wait until `catchup` reports 0 and ask again; nothing was claimed",
            );
        }
        Ok(())
    }

    pub(super) fn pursue(
        &mut self,
        now: Tick,
        identity: Pubkey,
        request: Option<RequestId>,
        require_tower: bool,
        why: Why,
        out: &mut Vec<Effect>,
    ) {
        let floor = self.newest_known_vote();
        let step = if self.opening.is_some() { Step::Opening } else { Step::Reading(self.read_store(out)) };
        let require_tower = require_tower || self.config.require_tower;
        let (previous, phases) = (None, Phases::default());
        let (started, mark, heard) = (now, now, (0, now));
        let pursuit = Pursuit {
            request,
            identity,
            previous,
            require_tower,
            may_adopt: false,
            why,
            step,
            started,
            mark,
            phases,
            floor,
            heard,
        };
        self.state = State::Standby(Some(Box::new(pursuit)));
    }

    /// The store of another identity than before is open: the pursuit that waited for it goes on.
    pub(super) fn look_once_open(&mut self, now: Tick, out: &mut Vec<Effect>) {
        let State::Standby(Some(pursuit)) = &self.state else { return };
        if !matches!(pursuit.step, Step::Opening) {
            return;
        }
        let floor = self.newest_known_vote();
        let read = self.read_store(out);
        if let State::Standby(Some(pursuit)) = &mut self.state {
            (pursuit.step, pursuit.floor, pursuit.mark) = (Step::Reading(read), floor, now);
        }
    }

    pub(super) fn standby_chain(&mut self, now: Tick, out: &mut Vec<Effect>) {
        self.catch_up_then_ask(now, out);
        let State::Standby(None) = self.state else { return };
        let Some(identity) = self.identity else { return };
        if self.is_starting
            && self.config.role == ConfiguredRole::Primary
            && self.caught_up()
            && now >= self.claims_after
        {
            if let Err(objection) = self.admissible(&identity, &self.chain.candidate) {
                self.object(&objection, out);
                self.end_if_misnamed(&identity, out);
                return;
            }
            self.objected = None;
            self.pursue(now, identity, None, false, Why::Policy(Reason::Restart, None), out);
        } else if self.poll_at.is_none() {
            self.poll_at = Some(now + self.config.standby_poll);
        }
    }

    pub(super) fn standby_timer(&mut self, now: Tick, out: &mut Vec<Effect>) {
        match &self.state {
            State::Standby(None) if self.poll_at.is_some_and(|at| now >= at) => {
                self.poll_at = Some(now + self.config.standby_poll);
                self.look_or_open(out);
            }
            State::Standby(Some(_)) => self.waiting_timer(now, out),
            State::Standby(None)
            | State::Acquired(_)
            | State::Recovered(_)
            | State::CaughtUp(_)
            | State::Active(_)
            | State::HaltLead(_)
            | State::HaltVote(_)
            | State::Locked(_)
            | State::Ended(_) => {}
        }
    }

    fn waiting_timer(&mut self, now: Tick, out: &mut Vec<Effect>) {
        self.catch_up_then_ask(now, out);
        let State::Standby(Some(pursuit)) = &self.state else { return };
        let Step::Waiting { until, poll_at, reading, facts } = &pursuit.step else { return };
        if now >= *until {
            let facts = facts.clone();
            self.claim(now, &facts, out);
        } else if now >= *poll_at && reading.is_none() {
            self.look_while_waiting(out);
        }
    }

    fn look_while_waiting(&mut self, out: &mut Vec<Effect>) {
        let floor = self.newest_known_vote();
        let read = self.read_store(out);
        if let State::Standby(Some(pursuit)) = &mut self.state
            && let Step::Waiting { reading, .. } = &mut pursuit.step
        {
            *reading = Some(read);
            pursuit.floor = floor;
        }
    }

    pub(super) fn standby_owner_changed(&mut self, now: Tick, owner: Option<&OwnerRecord>, out: &mut Vec<Effect>) {
        let State::Standby(pursuit) = &mut self.state else { return };
        if let Some(owner) = owner {
            self.term_seen = self.term_seen.max(owner.term);
        }
        match pursuit.as_mut().map(|pursuit| &mut pursuit.step) {
            Some(Step::Waiting { .. }) => self.look_while_waiting(out),
            Some(Step::WritingIntent { owner_changed, .. }) => *owner_changed = true,
            // Worth a look before the next poll is due; nobody waits for it, so once is enough.
            None if self.claim_unresolved || matches!(self.last_term, Some((_, Interruption::StoreLost, _))) => {
                self.poll_at = Some(now)
            }
            // Who is asked then is looked at when the wish is written.
            Some(Step::Opening | Step::Reading(_) | Step::CatchingUp { .. } | Step::Claiming) | None => {}
        }
    }

    pub(super) fn standby_read(&mut self, now: Tick, read: ReadId, facts: &StoreFacts, out: &mut Vec<Effect>) {
        let State::Standby(pursuit) = &mut self.state else { return };
        let Some(pursuit) = pursuit else { return self.resume(now, facts.owner.as_ref(), out) };
        let is_silent = pursuit.is_silent(now, facts, self.store_latency);
        match &mut pursuit.step {
            Step::Reading(asked) if *asked == read => {
                pursuit.phases.read_ms = pursuit.lap(now);
                self.approach(now, facts, out);
            }
            Step::Waiting { reading, poll_at, facts: known, .. } if *reading == Some(read) => {
                *reading = None;
                *poll_at = now + self.config.release_poll;
                let same_owner = known.owner.as_ref().map(|owner| owner.instance)
                    == facts.owner.as_ref().map(|owner| owner.instance);
                **known = facts.clone();
                if !same_owner {
                    self.taken_meanwhile(now, facts, out);
                } else if let Some(objection) = self.objection(facts) {
                    self.refuse_pursuit(now, objection, out);
                } else if is_silent || facts.owner.as_ref().is_none_or(|owner| owner.released) {
                    self.claim(now, facts, out);
                }
            }
            Step::Opening
            | Step::Reading(_)
            | Step::CatchingUp { .. }
            | Step::Waiting { .. }
            | Step::WritingIntent { .. }
            | Step::Claiming => {}
        }
    }

    /// Goes on when the store has been read: refuses, claims at once, asks the owner, or leaves it alone.
    fn approach(&mut self, now: Tick, facts: &StoreFacts, out: &mut Vec<Effect>) {
        if let Some(objection) = self.objection(facts) {
            return self.refuse_pursuit(now, objection, out);
        }
        let State::Standby(Some(pursuit)) = &self.state else { return };
        let owner = facts.owner.as_ref();
        let (why, must_ask) = match pursuit.why {
            Why::Operator => {
                let may_run = |it: &OwnerRecord| !it.released && !self.is_me(it) && !self.is_dead_run_of_ours(it);
                (Why::Operator, !self.config.store_is_exclusive && owner.is_some_and(may_run))
            }
            Why::Policy(_, observed) => match self.decide(now, owner, observed) {
                Decision::Claim(reason) => (Why::Policy(reason, observed), false),
                Decision::Ask(reason) => (Why::Policy(reason, observed), true),
                Decision::Wait(wait) => {
                    (self.is_starting, self.claims_after) = (false, now + self.config.standby_poll);
                    return self.enter(State::Standby(None), &format!("{}: {wait}", describe_owner(owner)), out);
                }
            },
        };
        let State::Standby(Some(pursuit)) = &mut self.state else { return };
        pursuit.why = why;
        // A node that would not wait for the answer need not ask.
        if !must_ask || self.config.intent_deadline.is_zero() {
            return self.claim(now, facts, out);
        }
        // A dead owner's last block may never come, so the wait for it is short.
        let until = now + self.config.intent_deadline / 4;
        pursuit.step = Step::CatchingUp { facts: Box::new(facts.clone()), until };
        self.catch_up_then_ask(now, out);
    }

    /// What in the store forbids a claim. Looked at before anything is written.
    fn objection(&self, facts: &StoreFacts) -> Option<Objection> {
        let State::Standby(Some(pursuit)) = &self.state else { return None };
        self.objection_in_store(facts, &self.chain.candidate, pursuit.require_tower, pursuit.floor)
    }

    /// `floor`: the newest vote that was known when the store was asked.
    pub(super) fn objection_in_store(
        &self,
        facts: &StoreFacts,
        candidate: &Candidate,
        require_tower: bool,
        floor: Option<Slot>,
    ) -> Option<Objection> {
        if let Some(objection) = self.exchange_objection(facts) {
            return Some(objection);
        }
        if require_tower && !facts.has_record && !facts.has_earlier_chain {
            return Some(Objection {
                kind: RefusedKind::TowerMissing,
                reason: "the store has no votes of this identity on record".into(),
                remedy: "copy its vote history or tower file into the ledger folder (or use `validator vote-history import`), or leave --require-tower away; nothing was claimed",
            });
        }
        if let Some(reason) = self.unexpected_void(facts.has_record, floor) {
            return Some(Objection { kind: RefusedKind::Quarantined, reason, remedy: ADOPT });
        }
        if let Some(reason) = self.older_than_known(facts.has_record, facts.last_vote, floor) {
            return Some(Objection { kind: RefusedKind::Quarantined, reason, remedy: BRING_NEWER });
        }
        if let Some(reason) = self.blindness().filter(|_| !facts.has_record) {
            return Some(Objection { kind: RefusedKind::NoRecord, reason: reason.into(), remedy: LISTEN });
        }
        // Where an epoch's first slots are skipped, the votes are in it before the tip is.
        if candidate.voter_held_until.is_some_and(|last| facts.last_vote >= Some(last)) {
            return Some(Objection::no_voter());
        }
        let newest_usable = self.chain.tip.saturating_add(self.config.caught_up_slots_max);
        match facts.builds_on {
            Some(vote) if vote > newest_usable => Some(Objection {
                kind: RefusedKind::NotCaughtUp,
                reason: format!(
                    "the tower's last vote is for slot {vote}, this node has replayed to {}",
                    self.chain.tip
                ),
                remedy: "wait until this node has caught up and ask again; nothing was claimed",
            }),
            Some(_) | None => None,
        }
    }

    /// I6: the tower must be no older than the newest vote we know of. No tower at all is allowed (an identity that
    /// never used this store) unless we have seen one there.
    pub(super) fn older_than_known(
        &self,
        has_record: bool,
        last_vote: Option<Slot>,
        known: Option<Slot>,
    ) -> Option<String> {
        if !has_record {
            return self.tower_seen.map(|slot| {
                format!("the store has lost its tower: one whose last vote was for slot {slot} was there before")
            });
        }
        let known = known.filter(|known| last_vote.is_none_or(|vote| vote < *known))?;
        let found = last_vote.map_or("has no vote".to_string(), |vote| format!("ends with slot {vote}"));
        Some(format!(
            "the store's tower {found}, but this identity has voted for slot {known}: the store is older than the chain"
        ))
    }

    /// Why what was read cannot be the identity's own newest store.
    pub(super) fn doubt(&self, has_record: bool, last_vote: Option<Slot>, floor: Option<Slot>) -> Option<String> {
        self.unexpected_void(has_record, floor).or_else(|| self.older_than_known(has_record, last_vote, floor))
    }

    /// No tower, and yet the identity has voted: a new store, a lost one, or a wrong one. A person knows which.
    pub(super) fn unexpected_void(&self, has_record: bool, voted: Option<Slot>) -> Option<String> {
        let voted = voted?;
        let is_known = has_record || self.may_adopt() || self.tower_seen.is_some();
        (!is_known).then(|| format!("the store has no record, but this identity has voted up to slot {voted}"))
    }

    pub(super) fn ask(&mut self, facts: &StoreFacts, out: &mut Vec<Effect>) {
        let deadline_ms = u64::try_from(self.config.intent_deadline.as_millis()).unwrap_or(u64::MAX);
        let State::Standby(Some(pursuit)) = &mut self.state else { return };
        let owner = facts.owner.as_ref().expect("invariant: only an owner is asked");
        out.push(Effect::WriteIntent {
            owner_revision: facts.owner_revision,
            term_seen: owner.term,
            from: owner.host.clone(),
            deadline_ms,
            reason: pursuit.reason().into(),
        });
        pursuit.step = Step::WritingIntent { facts: Box::new(facts.clone()), owner_changed: false };
    }

    pub(super) fn standby_intent_written(&mut self, now: Tick, out: &mut Vec<Effect>) {
        let State::Standby(Some(pursuit)) = &mut self.state else { return };
        let Step::WritingIntent { facts, owner_changed } = &pursuit.step else { return };
        let until = now + self.config.intent_deadline;
        // The watch reports a release. A poll that is in flight then delays the claim, so a slow store gets fewer.
        let poll_at = now + self.config.release_poll + 4 * self.store_latency;
        let owner_changed = *owner_changed;
        pursuit.step = Step::Waiting { until, poll_at, reading: None, facts: facts.clone() };
        if owner_changed {
            self.look_while_waiting(out);
        }
    }

    /// Whatever set it off, nothing is claimed that could not be used: things may have changed while we waited.
    fn claim(&mut self, now: Tick, facts: &StoreFacts, out: &mut Vec<Effect>) {
        if let State::Standby(Some(pursuit)) = &self.state
            && let Err(objection) = self.admissible(&pursuit.identity, &self.chain.candidate)
        {
            self.refuse_pursuit(now, objection, out);
            return;
        }
        let floor = self.newest_known_vote();
        let State::Standby(Some(pursuit)) = &mut self.state else { return };
        if let Step::Waiting { .. } = pursuit.step {
            pursuit.phases.intent_ms = pursuit.lap(now);
        }
        pursuit.floor = floor;
        pursuit.step = Step::Claiming;
        out.push(Effect::Claim {
            owner_revision: facts.owner_revision,
            term_seen: facts.owner.as_ref().map_or(Term(0), |owner| owner.term),
            previous_host: facts.owner.as_ref().map(|owner| owner.host.clone()),
            reason: pursuit.reason().into(),
        });
    }

    pub(super) fn claim_refused(&mut self, now: Tick, facts: &StoreFacts, out: &mut Vec<Effect>) {
        let State::Standby(Some(pursuit)) = &self.state else { return };
        match pursuit.step {
            Step::Claiming | Step::WritingIntent { .. } => {}
            Step::Opening | Step::Reading(_) | Step::CatchingUp { .. } | Step::Waiting { .. } => return,
        }
        let free = facts.owner.as_ref().is_none_or(|owner| owner.released || self.is_me(owner));
        if !free {
            self.taken_meanwhile(now, facts, out);
        } else if let Some(objection) = self.objection(facts) {
            self.refuse_pursuit(now, objection, out);
        } else {
            // The owner let go between our look and our claim.
            self.claim(now, facts, out);
        }
    }

    fn taken_meanwhile(&mut self, now: Tick, facts: &StoreFacts, out: &mut Vec<Effect>) {
        let objection = Objection {
            kind: RefusedKind::TakenMeanwhile,
            reason: format!("another machine claimed at the same time: {}", describe_owner(facts.owner.as_ref())),
            remedy: "look at `failover status` before you ask again; nothing was claimed",
        };
        self.refuse_pursuit(now, objection, out);
    }

    pub(super) fn claim_unresolved(&mut self, now: Tick, reason: &str, out: &mut Vec<Effect>) {
        let State::Standby(Some(pursuit)) = &self.state else { return };
        if !pursuit.is_claiming() {
            return;
        }
        self.claim_unresolved = true;
        self.poll_at = Some(now + self.config.release_poll);
        let objection = Objection {
            kind: RefusedKind::Unresolved,
            reason: format!("the claim was sent but not answered ({reason}): it may have happened"),
            remedy: "this node goes on if the store turns out to name it; see `failover status`",
        };
        self.refuse_pursuit(now, objection, out);
    }

    pub(super) fn standby_unavailable(&mut self, now: Tick, call: StoreCall, reason: &str, out: &mut Vec<Effect>) {
        let State::Standby(Some(pursuit)) = &mut self.state else { return };
        match (&mut pursuit.step, call) {
            (Step::Reading(asked), StoreCall::Read(read)) if *asked == read => {}
            (Step::WritingIntent { .. }, StoreCall::Intent) | (Step::Claiming, StoreCall::Claim) => {}
            (Step::Waiting { reading, poll_at, .. }, StoreCall::Read(read)) if *reading == Some(read) => {
                *reading = None;
                *poll_at = now + self.config.release_poll;
                return;
            }
            // The answer to something that was overtaken: a look, say, that was still out when the claim was made.
            (
                Step::Opening
                | Step::Reading(_)
                | Step::CatchingUp { .. }
                | Step::WritingIntent { .. }
                | Step::Waiting { .. }
                | Step::Claiming,
                _,
            ) => return,
        }
        let objection = Objection {
            kind: RefusedKind::StoreUnavailable,
            reason: format!("the store cannot be used: {reason}"),
            remedy: "see `failover status`; nothing was claimed",
        };
        self.refuse_pursuit(now, objection, out);
    }

    pub(super) fn standby_quarantined(&mut self, now: Tick, reason: &str, out: &mut Vec<Effect>) {
        let State::Standby(Some(_)) = &self.state else { return };
        let objection = Objection { kind: RefusedKind::Quarantined, reason: reason.into(), remedy: RECOVER };
        self.refuse_pursuit(now, objection, out);
    }

    /// Ends a pursuit without a claim. The node is as it was before.
    pub(super) fn refuse_pursuit(&mut self, now: Tick, objection: Objection, out: &mut Vec<Effect>) {
        let State::Standby(pursuit) = &mut self.state else { return };
        let Some(pursuit) = pursuit.take() else { return };
        self.poll_at = self.poll_at.filter(|at| *at > now).or(Some(now + self.config.standby_poll));
        self.claims_after = now + self.config.standby_poll;
        // A claim that was not answered may have happened: then this node goes on with it.
        let turns_back = pursuit.previous.filter(|_| objection.kind != RefusedKind::Unresolved);
        if let Some(previous) = turns_back {
            self.turn_to(previous, out);
        } else if objection.kind == RefusedKind::Quarantined && self.config.store_is_exclusive {
            // With a folder for a store the identity's name was shown from the start. Who may not vote does not keep it.
            out.push(Effect::SwitchNodeIdentity(NodeIdentity::Standby));
        }
        if let Some(request) = pursuit.request {
            refuse(request, objection.kind, &objection.reason, objection.remedy, out);
            return;
        }
        let why = format!("{}; {}", objection.reason, objection.remedy);
        match objection.kind {
            RefusedKind::TowerMissing if pursuit.is_restart() && self.config.role == ConfiguredRole::Primary => {
                out.push(Effect::Exit { status: ExitStatus::TowerMissing, reason: why });
                self.state = State::Ended(RoleState::Standby);
            }
            // It is asked again and again, for the cluster may go on, and said once.
            RefusedKind::NoRecord => {
                let reason = self.blindness();
                if self.blind != reason {
                    self.blind = reason;
                    self.enter(State::Standby(None), &why, out);
                }
            }
            // Only a person can mend it; asking again and again would bury the report.
            RefusedKind::Quarantined => {
                self.is_starting = false;
                self.enter(State::Standby(None), &why, out);
            }
            RefusedKind::Busy
            | RefusedKind::NotCaughtUp
            | RefusedKind::WrongVoteAccount
            | RefusedKind::NoAuthorizedVoter
            | RefusedKind::TowerMissing
            | RefusedKind::WrongStore
            | RefusedKind::Twin
            | RefusedKind::TakenMeanwhile
            | RefusedKind::TooLong
            | RefusedKind::StoreUnavailable
            | RefusedKind::Unresolved
            | RefusedKind::Stopping => self.enter(State::Standby(None), &why, out),
        }
    }

    pub(super) fn standby_report(&self) -> HandoverReport {
        HandoverReport {
            role: RoleState::Standby,
            term: self.term_seen,
            last_vote_slot: self.tower_seen,
            phases: Phases::default(),
            slots_missed: 0,
        }
    }
}

pub(super) const RECOVER: &str =
    "no vote is signed on its word; `failover recover` shows the slot from which voting is safe again";

//! ACQUIRED, RECOVERED, CAUGHT_UP, ACTIVE: from the store's yes to the first signature, and the life of an owner.

mod shown;

use {
    super::{
        Machine, State,
        owner::{Active, Doubt},
        pursuit::{Pursuit, millis},
        refuse,
        standby::RECOVER,
        stepdown::{Because, End, StepDown},
        suspicion::Suspicion,
        twin,
    },
    crate::{
        ExitStatus,
        config::OnLoss,
        event::{ClaimFacts, Effect, NodeIdentity, Phases, RefusedKind, RequestId, StoreFacts, TowerSource},
    },
    tandem_fence::{hints::ReleaseCause, protocol::describe_owner, records::OwnerRecord},
    tandem_types::{Pubkey, Slot, Term, Tick},
};

/// An owner that may not sign yet.
#[derive(Clone, Debug)]
pub(super) struct Takeover {
    pub term: Term,
    pub identity: Pubkey,
    pub request: Option<RequestId>,
    last_vote: Option<Slot>,
    watermark: Option<Slot>,
    source: TowerSource,
    phases: Phases,
    started: Tick,
    mark: Tick,
    /// Without a record: not to vote before this slot.
    hold_until: Slot,
    /// Nobody can have voted before.
    begins: bool,
    /// No owner before us can have voted for a slot after this one.
    own_votes_until: Slot,
    last_vote_replayed: bool,
    free_from: Slot,
    /// Until then we wait for the last vote's block; afterwards for its lockouts to pass.
    replay_until: Tick,
    outwaiting: bool,
    /// Gossip was told to speak as the identity already.
    pub switching: bool,
    /// And it does.
    is_shown: bool,
    /// When patience ends, unless a hold is on.
    pub give_up_at: Tick,
    /// Is true for the claim of a node that has just started, which tries again.
    is_restart: bool,
    /// Somebody has voted since our claim, and the store is asked who owns the identity now.
    pub suspicion: Option<Suspicion>,
}

impl Takeover {
    pub fn next_deadline(&self) -> Option<Tick> {
        let replay = (!self.last_vote_replayed && !self.outwaiting).then_some(self.replay_until);
        replay.into_iter().chain([self.give_up_at]).min()
    }

    /// Waits for a reason of safety.
    pub fn holds(&self, tip: Slot) -> bool {
        tip < self.hold_until || self.outwaiting && !self.last_vote_replayed && tip < self.free_from
    }

    /// Where there is no record, owners before us may have voted up to here.
    fn outlives(&self) -> Option<Slot> {
        (!self.begins).then_some(self.own_votes_until)
    }

    fn lap(&mut self, now: Tick) -> u64 {
        let ms = millis(now, self.mark);
        self.mark = now;
        ms
    }
}

impl Machine {
    pub(super) fn claim_done(&mut self, now: Tick, claim: &ClaimFacts, out: &mut Vec<Effect>) {
        self.term_seen = self.term_seen.max(claim.term);
        self.watermark = claim.watermark;
        let State::Standby(pursuit) = &mut self.state else { return };
        let Some(mut pursuit) = pursuit.take_if(|pursuit| pursuit.is_claiming()) else {
            // The pursuit was given up while the claim was out. What nobody will use must not keep others waiting.
            let reason = ReleaseCause::Failure.label("the claim came too late to be used");
            out.push(Effect::Release { term: claim.term, reason });
            return;
        };
        let was_starting = std::mem::take(&mut self.is_starting);
        self.claim_unresolved = false;
        self.last_term = None;
        self.blind = None;
        pursuit.phases.claim_ms = pursuit.lap(now);
        let voted = self.chain.own_vote_on_chain.max(self.chain.own_vote_in_gossip);
        // A look at the store may be older than what we hear meanwhile, a claim may not: nobody has recorded a vote since.
        let older = self.older_than_known(claim.has_record, claim.last_vote, pursuit.floor.max(voted));
        let refused = older.or_else(|| self.unexpected_void(claim.has_record || pursuit.may_adopt, voted));
        // A store whose tower was forgotten may have lost votes that nobody here has heard of.
        let may_have_voted = voted.is_some() || self.accepted;
        let source = match (claim.has_record, may_have_voted) {
            (true, _) => TowerSource::Store,
            (false, true) => TowerSource::Chain,
            (false, false) => TowerSource::Fresh,
        };
        let why = format!("claimed: {}", pursuit.reason());
        let takeover = self.takeover(now, *pursuit, claim, source);
        let outlives = takeover.outlives();
        // What was seen of the cluster while the claim was out counts, too.
        let blind = self.blindness().filter(|_| !claim.has_record);
        self.enter(State::Acquired(Box::new(takeover)), &why, out);
        match (refused, blind) {
            (Some(reason), _) => self.back_out(now, RefusedKind::Quarantined, &reason, out),
            (None, Some(reason)) => {
                self.back_out(now, RefusedKind::NoRecord, reason, out);
                // It passes by itself when others make blocks final.
                self.is_starting = was_starting;
                self.claims_after = now + self.config.standby_poll;
            }
            (None, None) => out.push(Effect::Adopt { term: claim.term, source, outlives }),
        }
    }

    fn takeover(&self, now: Tick, pursuit: Pursuit, claim: &ClaimFacts, source: TowerSource) -> Takeover {
        let begins = self.begins() && source == TowerSource::Fresh;
        let hold_until = self.hold_until(source, begins);
        Takeover {
            term: claim.term,
            identity: pursuit.identity,
            request: pursuit.request,
            last_vote: claim.last_vote,
            watermark: claim.watermark,
            source,
            phases: pursuit.phases,
            started: pursuit.started,
            mark: now,
            hold_until,
            begins,
            own_votes_until: self.own_votes_until(),
            last_vote_replayed: false,
            free_from: 0,
            replay_until: now,
            outwaiting: false,
            switching: false,
            is_shown: false,
            give_up_at: now + self.config.takeover_deadline,
            is_restart: pursuit.is_restart(),
            suspicion: None,
        }
    }

    pub(super) fn tower_adopted(
        &mut self,
        now: Tick,
        last_vote: Option<Slot>,
        last_vote_replayed: bool,
        free_from: Slot,
        out: &mut Vec<Effect>,
    ) {
        let State::Acquired(takeover) = &mut self.state else { return };
        takeover.phases.adopt_ms = takeover.lap(now);
        takeover.last_vote = last_vote;
        takeover.last_vote_replayed = last_vote_replayed || last_vote.is_none();
        takeover.free_from = free_from;
        takeover.replay_until = now + self.config.replay_deadline;
        let hold = takeover.hold_until;
        let held = (hold > self.chain.tip).then(|| format!("; unknown votes may bind it: none before slot {hold}"));
        let mut why = match last_vote {
            Some(slot) if !last_vote_replayed => {
                format!("record adopted; its last vote, for {slot}, is not replayed yet")
            }
            Some(slot) => format!("record adopted up to the vote for {slot}"),
            None => "an empty record adopted".into(),
        };
        why.extend(held);
        let takeover = takeover.clone();
        self.enter(State::Recovered(takeover), &why, out);
        self.try_catch_up(now, out);
    }

    pub(super) fn takeover_chain(&mut self, now: Tick, out: &mut Vec<Effect>) {
        let on_chain = self.chain.own_vote_on_chain;
        let newest = on_chain.max(self.chain.own_vote_in_gossip);
        let replayed = self.chain.last_vote_replayed;
        let (hold, under_alpenglow) = (self.hold_slots(), self.chain.under_alpenglow);
        match &mut self.state {
            State::Acquired(takeover) | State::Recovered(takeover) | State::CaughtUp(takeover) => {
                takeover.last_vote_replayed |= replayed;
                let known = takeover.last_vote;
                let newer = newest.filter(|slot| known.is_none_or(|known| *slot > known));
                let after_claim = newer.filter(|slot| *slot > takeover.own_votes_until);
                if let Some(slot) = after_claim {
                    self.suspect(now, Suspicion { is_twins: true, slot }, out);
                    return;
                }
                match (newer, takeover.source) {
                    (None, _) => {}
                    // Votes that were out when we looked: look again when they land. One for a fork that nobody else took never does.
                    (Some(slot), TowerSource::Chain) => {
                        takeover.hold_until = takeover.hold_until.max(slot.saturating_add(hold));
                        // Votes are not taken from the chain: no slot is voted in that they can have been cast for.
                        if on_chain > known && !under_alpenglow {
                            self.adopt_again(out);
                        }
                    }
                    // As long as the claim holds nobody can record a vote, so somebody votes past the store.
                    (Some(slot), TowerSource::Store | TowerSource::Fresh) => {
                        self.suspect(now, Suspicion { is_twins: false, slot }, out);
                        return;
                    }
                }
                self.try_catch_up(now, out);
                self.begin_to_vote(now, out);
            }
            State::Standby(_)
            | State::Active(_)
            | State::HaltLead(_)
            | State::HaltVote(_)
            | State::Locked(_)
            | State::Ended(_) => {}
        }
    }

    fn adopt_again(&mut self, out: &mut Vec<Effect>) {
        if let State::Recovered(takeover) = &self.state {
            let (takeover, term) = (takeover.clone(), takeover.term);
            let outlives = takeover.outlives();
            self.enter(State::Acquired(takeover), "newer votes landed, the chain's tower is taken anew", out);
            out.push(Effect::Adopt { term, source: TowerSource::Chain, outlives });
        }
    }

    pub(super) fn takeover_timer(&mut self, now: Tick, out: &mut Vec<Effect>) {
        self.try_catch_up(now, out);
        let (tip, deadline) = (self.chain.tip, now + self.config.takeover_deadline);
        // It waits for others alone.
        if let State::CaughtUp(takeover) = &mut self.state {
            takeover.give_up_at = deadline;
        }
        let (State::Acquired(takeover) | State::Recovered(takeover)) = &mut self.state else { return };
        // A wait that is there for safety lasts as long as it must.
        if takeover.holds(tip) {
            takeover.give_up_at = deadline;
        }
        if now < takeover.give_up_at {
            return;
        }
        let is_restart = takeover.is_restart;
        let reason = format!(
            "{:?} after the claim this node still cannot vote ({}, {} slots behind)",
            self.config.takeover_deadline,
            self.role(),
            self.chain.slots_behind
        );
        self.back_out(now, RefusedKind::TooLong, &reason, out);
        self.is_starting = is_restart;
        // It claims again only when it has caught up: that is wait enough.
        self.claims_after = now + self.config.standby_poll;
    }

    fn try_catch_up(&mut self, now: Tick, out: &mut Vec<Effect>) {
        let caught_up = self.caught_up();
        let State::Recovered(takeover) = &mut self.state else { return };
        let tip = self.chain.tip;
        takeover.outwaiting = now >= takeover.replay_until;
        let outwaited = takeover.outwaiting && tip >= takeover.free_from;
        let held = tip < takeover.hold_until;
        if !caught_up || held || takeover.suspicion.is_some() || !(takeover.last_vote_replayed || outwaited) {
            return;
        }
        takeover.phases.replay_ms = takeover.lap(now);
        takeover.switching = true;
        let identity = takeover.identity;
        let why = if takeover.last_vote_replayed {
            "on the block of the last vote or past it"
        } else {
            "the last vote's block did not come, its lockouts have passed"
        };
        let takeover = takeover.clone();
        self.enter(State::CaughtUp(takeover), why, out);
        out.push(Effect::SwitchNodeIdentity(NodeIdentity::Active(identity)));
    }

    pub(super) fn tower_quarantined(
        &mut self,
        now: Tick,
        reason: &str,
        safe_from: Option<Slot>,
        out: &mut Vec<Effect>,
    ) {
        let reason = match safe_from {
            Some(slot) => format!("{reason} (voting is safe again from slot {slot})"),
            None => reason.to_string(),
        };
        match &mut self.state {
            State::Acquired(_) | State::Recovered(_) | State::CaughtUp(_) => {
                self.back_out(now, RefusedKind::Quarantined, &reason, out);
            }
            // The voter votes no more: an owner that stayed active now would lead, look alive, and never vote again.
            State::Active(active) => {
                active.doubt = Some(Doubt::Tower(reason));
                self.read_store(out);
            }
            State::Standby(_) | State::HaltLead(_) | State::HaltVote(_) | State::Locked(_) | State::Ended(_) => {}
        }
    }

    /// The store could not be asked whether the voter's doubt is justified.
    pub(super) fn active_unavailable(&mut self, now: Tick, reason: &str, out: &mut Vec<Effect>) {
        if let State::Active(Active { doubt: Some(doubt), .. }) = &self.state {
            let doubt = match doubt {
                Doubt::Tower(reason) => reason.clone(),
                Doubt::Twin { slot, .. } => twin::voted(*slot),
            };
            let reason = format!("{doubt}, and the store does not tell why: {reason}");
            self.lose(now, Because::StoreLost, &reason, out);
        }
        if let State::Active(Active { asked, .. }) = &mut self.state
            && let Some(request) = asked.take()
        {
            let reason = format!("this node is ACTIVE as far as it knows, and the store does not say so: {reason}");
            refuse(request, RefusedKind::StoreUnavailable, &reason, "see `failover status`; nothing was changed", out);
        }
    }

    /// The store itself contradicts what we know, while we own the identity.
    pub(super) fn owner_quarantined(&mut self, now: Tick, reason: &str, out: &mut Vec<Effect>) {
        match &self.state {
            State::Acquired(_) | State::Recovered(_) | State::CaughtUp(_) => {
                self.back_out(now, RefusedKind::Quarantined, reason, out);
            }
            State::Active(_) | State::HaltLead(_) | State::HaltVote(_) => {
                self.lose(now, Because::Quarantined, &format!("{reason}; {RECOVER}"), out);
            }
            State::Standby(_) | State::Locked(_) | State::Ended(_) => {}
        }
    }

    /// Gives back what was claimed but never used: the request is refused, and the node is as it was.
    pub(super) fn back_out(&mut self, now: Tick, kind: RefusedKind, reason: &str, out: &mut Vec<Effect>) {
        let (State::Acquired(takeover) | State::Recovered(takeover) | State::CaughtUp(takeover)) = &self.state else {
            return;
        };
        let mut down = StepDown::new(takeover.term, takeover.identity, self.shows(takeover), End::Standby(None));
        // Nothing was unlocked, so there is no block or vote to wait for.
        (down.lead_done, down.votes_done) = (true, true);
        down.refuse = takeover.request.map(|request| (request, kind, reason.to_string()));
        down.reason = reason.to_string();
        let _ = now;
        self.enter(State::Locked(Box::new(down)), reason, out);
        self.lock_and_release(out);
    }

    pub(super) fn recorded(&mut self, slot: Slot) {
        match &mut self.state {
            State::Active(active) => active.last_vote = active.last_vote.max(Some(slot)),
            State::HaltLead(down) | State::HaltVote(down) | State::Locked(down) => {
                down.last_vote = down.last_vote.max(Some(slot));
            }
            State::Standby(_) | State::Acquired(_) | State::Recovered(_) | State::CaughtUp(_) | State::Ended(_) => {}
        }
        self.tower_seen = self.tower_seen.max(Some(slot));
    }

    pub(super) fn owner_changed(&mut self, now: Tick, owner: Option<&OwnerRecord>, out: &mut Vec<Effect>) {
        let Some(term) = self.term() else { return };
        match owner {
            // A newer term is reason enough to stop; that it may be a lie costs a moment of liveness at most.
            Some(owner) if owner.term > term => self.fence_lost(now, &describe_owner(Some(owner)), out),
            Some(_) => {}
            None => {
                if let State::Active(_) = self.state {
                    self.read_store(out);
                }
            }
        }
    }

    pub(super) fn active_read(&mut self, now: Tick, facts: &StoreFacts, out: &mut Vec<Effect>) {
        let State::Active(active) = &mut self.state else { return };
        // An answer from before our claim shows an older term, or none: it says nothing about now.
        let Some(owner) = facts.owner.as_ref().filter(|owner| owner.term >= active.term) else { return };
        if owner.term > active.term || owner.instance != self.instance || owner.released {
            self.fence_lost(now, &describe_owner(Some(owner)), out);
            return;
        }
        match active.doubt.take() {
            None => {}
            Some(Doubt::Tower(reason)) => {
                self.owner_quarantined(now, &reason, out);
                return;
            }
            Some(Doubt::Twin { slot, voter_stopped }) => {
                if voter_stopped || facts.last_vote < Some(slot) {
                    self.lose(now, Because::Twin, &twin::reason(&twin::voted(slot)), out);
                    return;
                }
                self.alarm(now, slot, out);
            }
        }
        self.answer_asked(out);
        let State::Active(active) = &mut self.state else { return };
        if std::mem::take(&mut active.reannounce) {
            out.push(Effect::Reannounce);
        }
        // The watch may have missed it, or told us of it before we were active.
        if let Some(intent) = &facts.intent {
            self.active_intent(now, intent, out);
        }
    }

    pub(super) fn fence_lost(&mut self, now: Tick, by: &str, out: &mut Vec<Effect>) {
        match &self.state {
            State::Acquired(takeover) | State::Recovered(takeover) | State::CaughtUp(takeover) => {
                if let Some(request) = takeover.request {
                    let remedy = "look at `failover status` before you ask again";
                    let reason = format!("another machine claimed before this one was ready: {by}");
                    refuse(request, RefusedKind::TakenMeanwhile, &reason, remedy, out);
                }
                self.lose(now, Because::FencedBeforeActive, by, out);
            }
            State::Active(_) | State::HaltLead(_) | State::HaltVote(_) => {
                self.lose(now, Because::Fenced, by, out);
            }
            State::Standby(_) | State::Locked(_) | State::Ended(_) => {}
        }
    }

    pub(super) fn store_lost(&mut self, now: Tick, reason: &str, out: &mut Vec<Effect>) {
        match &self.state {
            State::Active(_) | State::HaltLead(_) | State::HaltVote(_) => {
                self.lose(now, Because::StoreLost, reason, out);
            }
            State::Standby(_)
            | State::Acquired(_)
            | State::Recovered(_)
            | State::CaughtUp(_)
            | State::Locked(_)
            | State::Ended(_) => {}
        }
    }

    pub(super) fn end_after_loss(&self, choice: OnLoss, status: ExitStatus, reason: &str) -> End {
        match choice {
            OnLoss::Exit => End::Exit(status, reason.to_string()),
            OnLoss::Standby => End::Standby(None),
        }
    }
}

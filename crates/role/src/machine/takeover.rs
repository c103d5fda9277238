//! Takes a new owner from its claim to its first signature, through ACQUIRED, RECOVERED and CAUGHT_UP.

use {
    super::{
        Machine, State,
        active::ActiveOwner,
        attempt::Attempt,
        step_down::{End, StepDown},
        twin::ForeignVote,
    },
    crate::event::{Effect, HandoverReport, NodeIdentity, RefusalKind, RequestId, RoleState, TowerSource},
    tandem_coordination::{facts::ClaimFacts, legacy},
    tandem_fence::records::ReleaseCause,
    tandem_types::{MonoTime, Pubkey, Slot, Term},
};

/// An owner that may not sign yet.
#[derive(Debug)]
pub(super) struct Takeover {
    pub role: RoleState,
    pub term: Term,
    pub identity: Pubkey,
    pub request: Option<RequestId>,
    last_vote: Option<Slot>,
    /// After a planned handover, the previous owner makes the blocks up to this slot.
    leads_after: Option<Slot>,
    source: TowerSource,
    /// Without a vote history, no vote is cast before this slot.
    hold_until: Slot,
    /// No earlier owner can have voted for a later slot.
    earlier_votes_until: Slot,
    /// Is true if nobody can have voted before.
    is_new_cluster: bool,
    is_last_vote_replayed: bool,
    /// From this slot on, no lockout of the adopted tower binds.
    lockouts_end: Slot,
    /// The node waits for the last vote's block until this time, and then for the lockouts to end.
    replay_until: Option<MonoTime>,
    is_in_gossip: bool,
    give_up_at: MonoTime,
    is_restart: bool,
    /// Another process has voted since the claim, and the store is being asked who owns the identity.
    pub foreign_vote: Option<ForeignVote>,
}

impl Takeover {
    /// Returns when the wait for replay or the whole takeover times out.
    pub fn next_deadline(&self) -> Option<MonoTime> {
        let replay = self.replay_until.filter(|_| self.role == RoleState::Recovered && !self.is_last_vote_replayed);
        replay.into_iter().chain((self.role != RoleState::CaughtUp).then_some(self.give_up_at)).min()
    }

    /// Returns true while the owner waits for a reason of safety, as any other owner would have to.
    fn waits_for_safety(&self, tip: Slot) -> bool {
        tip < self.hold_until || self.replay_until.is_none() && !self.is_last_vote_replayed && tip < self.lockouts_end
    }

    /// Returns the last slot in which a vote may exist that no history has.
    fn unknown_votes_until(&self) -> Option<Slot> {
        (!self.is_new_cluster).then_some(self.earlier_votes_until)
    }

    fn adopt(&self) -> Effect {
        Effect::Adopt { term: self.term, source: self.source, outlives: self.unknown_votes_until() }
    }
}

impl Machine {
    /// Returns true if this owner votes, waits for a reason of safety, or has used less than half of its time. An owner
    /// that steps down counts until its release, which tells the standby whether it may take over.
    pub fn may_vote(&self, now: MonoTime) -> bool {
        match &self.state {
            State::Takeover(takeover) => {
                takeover.waits_for_safety(self.chain.tip)
                    || now + self.config.takeover_deadline / 2 < takeover.give_up_at
            }
            State::StepDown(down) => !down.is_released,
            state => matches!(state, State::Active(_)),
        }
    }

    pub(super) fn claim_done(&mut self, claim: &ClaimFacts) {
        (self.seen.term, self.watermark) = (self.seen.term.max(claim.term), claim.watermark);
        let attempt = match &self.state {
            State::Attempt(attempt) if attempt.is_claiming() => attempt,
            State::Standby | State::Attempt(_) => {
                let reason = legacy::label(ReleaseCause::Failure, "the claim came too late to be used");
                return self.out.push(Effect::Release { term: claim.term, reason });
            }
            _ => return,
        };
        // Nobody can record a vote after the claim, so the claim must also cover the votes that were heard meanwhile.
        let voted = self.newest_public_vote();
        let outdated = self.outdated_history(claim.has_record, claim.last_vote, attempt.known_vote.max(voted));
        let quarantine = outdated.or_else(|| self.missing_history(claim.has_record, voted));
        let (why, takeover) = (format!("claimed: {}", attempt.reason()), self.new_takeover(attempt, claim));
        let (adopt, was_starting) = (takeover.adopt(), std::mem::take(&mut self.is_starting));
        (self.is_claim_unresolved, self.last_term, self.successor) = (false, None, None);
        (self.logged_unknown_history, self.read.answer) = (None, None);
        self.enter(State::Takeover(Box::new(takeover)), &why);
        match (quarantine, self.unknown_history().filter(|_| !claim.has_record)) {
            (Some(reason), _) => self.cancel_takeover(RefusalKind::Quarantined, &reason),
            (None, Some(reason)) => self.cancel_and_retry(RefusalKind::NoRecord, reason, was_starting),
            (None, None) => self.out.push(adopt),
        }
    }

    fn new_takeover(&self, attempt: &Attempt, claim: &ClaimFacts) -> Takeover {
        // A store whose loss was accepted may have held votes that this node has never heard of.
        let may_have_voted = self.newest_public_vote().is_some() || self.seen.is_loss_accepted;
        let source = match (claim.has_record, may_have_voted) {
            (true, _) => TowerSource::Store,
            (false, true) => TowerSource::Chain,
            (false, false) => TowerSource::Fresh,
        };
        let is_new_cluster = source == TowerSource::Fresh && self.is_new_cluster();
        let (near, listen) = (self.config.caught_up_slots_max, self.config.listen_slots);
        let behind = self.chain.slots_behind.min(near);
        let hold_until = match source {
            TowerSource::Chain => self.highest_tip.saturating_add(self.hold_slots()),
            TowerSource::Fresh if !is_new_cluster => self.highest_tip.saturating_add(behind.min(listen) + listen),
            TowerSource::Store | TowerSource::Fresh => 0,
        };
        Takeover {
            role: RoleState::Acquired,
            term: claim.term,
            identity: attempt.identity,
            request: attempt.request,
            last_vote: claim.last_vote,
            leads_after: claim.watermark.filter(|_| attempt.is_handover),
            source,
            hold_until,
            earlier_votes_until: self.chain.tip.saturating_add(behind + near),
            is_new_cluster,
            is_last_vote_replayed: false,
            lockouts_end: 0,
            replay_until: None,
            is_in_gossip: false,
            give_up_at: self.now + self.config.takeover_deadline,
            is_restart: attempt.is_restart(),
            foreign_vote: None,
        }
    }

    /// Returns how long an owner without a vote history stays silent. Under Tower BFT it waits for unknown lockouts to
    /// end. Alpenglow has none, so there it only listens for a duplicate instance.
    pub(super) fn hold_slots(&self) -> u64 {
        let config = &self.config;
        let gossip_delay = if config.store_is_exclusive { SAME_IDENTITY_SLOTS } else { 0 };
        match self.chain.under_alpenglow {
            true => 2 * config.caught_up_slots_max + config.listen_slots + gossip_delay,
            false => config.chain_tower_hold_slots,
        }
    }

    pub(super) fn history_adopted(&mut self, last_vote: Option<Slot>, is_replayed: bool, lockouts_end: Slot) {
        let State::Takeover(takeover) = &mut self.state else { return };
        if takeover.role != RoleState::Acquired {
            return;
        }
        (takeover.last_vote, takeover.lockouts_end) = (last_vote, lockouts_end);
        takeover.is_last_vote_replayed = is_replayed || last_vote.is_none();
        takeover.replay_until = Some(self.now + self.config.replay_deadline);
        let mut why = match last_vote {
            Some(slot) if !is_replayed => format!("record adopted; its last vote, for {slot}, is not replayed yet"),
            Some(slot) => format!("record adopted up to the vote for {slot}"),
            None => "there is no vote history".into(),
        };
        if takeover.hold_until > self.chain.tip {
            why += &format!("; it waits until slot {}, because earlier votes may be unknown", takeover.hold_until);
        }
        self.advance(RoleState::Recovered, &why);
    }

    pub(super) fn takeover_chain(&mut self) {
        let (newest, hold_slots) = (self.newest_public_vote(), self.hold_slots());
        let State::Takeover(takeover) = &mut self.state else { return };
        takeover.is_last_vote_replayed |= self.chain.last_vote_replayed;
        if let Some(slot) = newest.filter(|slot| Some(*slot) > takeover.last_vote) {
            // Nobody can record a vote while this claim holds, so a newer vote has bypassed the store.
            let is_after_claim = slot > takeover.earlier_votes_until;
            if is_after_claim || takeover.source != TowerSource::Chain {
                return self.check_foreign_vote(ForeignVote { is_after_claim, slot });
            }
            // A vote that was still under way moves the hold. One for an abandoned fork never lands.
            takeover.hold_until = takeover.hold_until.max(slot.saturating_add(hold_slots));
            let has_landed = self.chain.own_vote_on_chain > takeover.last_vote;
            if has_landed && !self.chain.under_alpenglow && takeover.role == RoleState::Recovered {
                let adopt = takeover.adopt();
                self.advance(RoleState::Acquired, "newer votes have landed, so the chain's tower is adopted again");
                self.out.push(adopt);
            }
        }
        self.activate();
    }

    pub(super) fn takeover_timer(&mut self) {
        self.switch_if_ready();
        let State::Takeover(takeover) = &mut self.state else { return };
        // In CAUGHT_UP the node waits only for the supermajority of a cluster restart.
        if takeover.role == RoleState::CaughtUp || takeover.waits_for_safety(self.chain.tip) {
            takeover.give_up_at = self.now + self.config.takeover_deadline;
        } else if self.now >= takeover.give_up_at {
            let (limit, role, behind) = (self.config.takeover_deadline, takeover.role, self.chain.slots_behind);
            let reason =
                format!("{limit:?} after the claim this node still cannot vote ({role}, {behind} slots behind)");
            let is_restart = takeover.is_restart;
            self.cancel_and_retry(RefusalKind::TooLong, &reason, is_restart);
        }
    }

    /// Switches gossip to the staked identity once the node could vote.
    fn switch_if_ready(&mut self) {
        let (is_caught_up, tip) = (self.is_caught_up(), self.chain.tip);
        let State::Takeover(takeover) = &mut self.state else { return };
        if takeover.role != RoleState::Recovered {
            return;
        }
        takeover.replay_until.take_if(|until| self.now >= *until);
        let have_lockouts_ended = takeover.replay_until.is_none() && tip >= takeover.lockouts_end;
        let why = match (takeover.is_last_vote_replayed, have_lockouts_ended) {
            (true, _) => "on the block of the last vote or past it",
            (false, true) => "the last vote's block did not come, its lockouts have passed",
            (false, false) => return,
        };
        if is_caught_up && tip >= takeover.hold_until && takeover.foreign_vote.is_none() {
            let identity = takeover.identity;
            self.advance(RoleState::CaughtUp, why);
            self.out.push(Effect::SwitchNodeIdentity(NodeIdentity::Active(identity)));
        }
    }

    pub(super) fn takeover_switched(&mut self, to: NodeIdentity) {
        if let State::Takeover(takeover) = &mut self.state {
            takeover.is_in_gossip |=
                takeover.role == RoleState::CaughtUp && to == NodeIdentity::Active(takeover.identity);
            self.activate();
        }
    }

    /// Unlocks the keys. In a cluster restart, gossip shows the identity earlier, so that others can count its stake.
    fn activate(&mut self) {
        let State::Takeover(takeover) = &self.state else { return };
        if !takeover.is_in_gossip || self.chain.awaits_others {
            return;
        }
        let Takeover { term, identity, request, last_vote, leads_after, source, .. } = **takeover;
        // The first vote can be for the tip, so only the slots in between are missed.
        let slots_missed = last_vote.map_or(0, |vote| self.chain.tip.saturating_sub(vote).saturating_sub(1));
        let report = HandoverReport { role: RoleState::Active, term, last_vote_slot: last_vote, slots_missed };
        let inherited = last_vote.max(takeover.unknown_votes_until().filter(|_| source == TowerSource::Chain));
        self.last_takeover = Some(report.clone());
        self.enter(
            State::Active(ActiveOwner::new(term, identity, last_vote, inherited)),
            "votes and leads from now on",
        );
        self.out.push(Effect::Unlock { term, leads_after });
        // The answer comes last, so that the voter has switched when the command returns.
        self.out.extend(request.map(|request| Effect::Reply { request, outcome: Ok(report) }));
    }

    /// Returns the state of an owner that stops before it has signed anything.
    pub(super) fn unused_claim(&self, takeover: &Takeover) -> StepDown {
        let mut down = StepDown::new(takeover.term, End::Standby(NodeIdentity::Standby));
        (down.is_production_halted, down.are_votes_settled) = (true, true);
        // With a file store, gossip shows the staked identity from the start.
        down.is_in_gossip = takeover.role == RoleState::CaughtUp || self.config.store_is_exclusive;
        down
    }

    /// Releases a claim that was never used, and refuses its request.
    pub(super) fn cancel_takeover(&mut self, kind: RefusalKind, reason: &str) {
        self.cancel_takeover_for(ReleaseCause::Failure, kind, reason);
    }

    pub(super) fn cancel_takeover_for(&mut self, cause: ReleaseCause, kind: RefusalKind, reason: &str) {
        let State::Takeover(takeover) = &self.state else { return };
        let mut down = self.unused_claim(takeover);
        (down.cause, down.reason) = (cause, reason.to_owned());
        down.refusal = takeover.request.map(|request| (request, kind, reason.to_owned()));
        self.enter(State::StepDown(Box::new(down)), reason);
        self.lock_and_release();
    }

    fn cancel_and_retry(&mut self, kind: RefusalKind, reason: &str, is_starting: bool) {
        self.cancel_takeover(kind, reason);
        (self.is_starting, self.retry_at) = (is_starting, self.now + self.config.standby_poll);
    }
}

/// A node with a file store is in gossip under the staked identity from its start, and takes a duplicate instance's
/// blocks away. Peers tell the two apart within about fifteen slots, or twice as many on a busy machine.
const SAME_IDENTITY_SLOTS: u64 = 64;

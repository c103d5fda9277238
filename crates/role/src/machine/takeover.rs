//! Takes a new owner from its claim to its first signature, through ACQUIRED, RECOVERED and CAUGHT_UP.

use {
    super::*,
    active::ActiveOwner,
    attempt::{Attempt, Step},
    tandem_coordination::facts::ClaimFacts,
    twin::ForeignVote,
};

/// An owner that may not sign yet.
#[derive(Debug)]
pub(super) struct Takeover {
    pub role: RoleState,
    pub term: Term,
    last_vote: Option<Slot>,
    /// After a planned handover, the previous owner makes the blocks up to this slot.
    leads_after: Option<Slot>,
    source: TowerSource,
    /// Without a vote history, no vote is cast before this slot.
    hold_until: Slot,
    /// No earlier owner can have voted for a later slot.
    earlier_votes_until: Slot,
    /// The last slot in which a vote may exist that no history has, unless the cluster is new.
    unknown_votes_until: Option<Slot>,
    is_last_vote_replayed: bool,
    /// From this slot on, no lockout of the adopted tower binds.
    lockouts_end: Slot,
    /// The node waits for the last vote's block until this time, and then for the lockouts to end.
    pub replay_until: Option<MonoTime>,
    is_in_gossip: bool,
    pub give_up_at: MonoTime,
    /// Another process has voted since the claim, and the store is being asked who owns the identity.
    pub foreign_vote: Option<ForeignVote>,
}

impl Takeover {
    /// Returns true while the owner waits for a reason of safety, as any other owner would have to.
    fn waits_for_safety(&self, tip: Slot) -> bool {
        tip < self.hold_until || self.replay_until.is_none() && !self.is_last_vote_replayed && tip < self.lockouts_end
    }

    fn adopt(&self) -> Effect {
        Effect::Adopt { term: self.term, source: self.source, outlives: self.unknown_votes_until }
    }
}

impl Machine {
    /// Returns true if this owner votes, waits for a reason of safety, or has used less than half of its time. An owner
    /// that steps down counts until its release, which tells the standby whether it may take over.
    pub fn may_vote(&self, now: MonoTime) -> bool {
        match &self.state {
            State::Takeover(takeover) => now + self.config.takeover_deadline / 2 < takeover.give_up_at,
            State::StepDown(down) => !down.is_released,
            state => matches!(state, State::Active(_)),
        }
    }

    pub(super) fn claim_done(&mut self, claim: &ClaimFacts) {
        (self.store.newest_owner, self.store.seen.watermark) = ((claim.term, false), claim.watermark);
        let attempt = match self.state {
            State::Attempt(attempt) if attempt.step == Step::Claiming => attempt,
            State::Standby | State::Attempt(_) => {
                let cause = self.commands.silence.map_or(ReleaseCause::Failure, |_| ReleaseCause::Silence);
                let reason = "the claim came too late to be used".into();
                return self.out.push(Effect::Release { term: claim.term, cause, reason });
            }
            _ => return,
        };
        // Nobody can record a vote after the claim, so the claim must also cover the votes that were heard meanwhile.
        let known_vote = self.newest_known_vote();
        let lost = self.lost_votes(claim.has_record, claim.last_vote, known_vote);
        let has_history = claim.has_record && (claim.last_vote >= known_vote || !self.config.store_is_exclusive);
        let unknown = self.unknown_history().filter(|_| !has_history);
        let takeover = self.new_takeover(&attempt, claim, has_history);
        let (adopt, why) = (takeover.adopt(), attempt.reason.map_or("set-identity", Reason::text));
        (self.is_starting, self.store.successor, self.store.facts) = (false, None, None);
        self.store.logged.clear();
        self.enter(State::Takeover(takeover), &format!("claimed: {why}"));
        match (lost, unknown) {
            (Some(lost), _) => self.cancel_takeover(RoleRefusal { remedy: RECOVER, ..lost }),
            (None, Some(reason)) => self.cancel_takeover(RefusalKind::NoRecord.because(reason, AWAIT_FINALITY)),
            (None, None) => self.out.push(adopt),
        }
    }

    fn new_takeover(&self, attempt: &Attempt, claim: &ClaimFacts, has_history: bool) -> Takeover {
        // A store whose loss was accepted may have held votes that this node has never heard of.
        let may_have_voted = self.newest_public_vote().is_some() || self.store.seen.is_loss_accepted;
        let source = match (has_history, may_have_voted) {
            (true, _) => TowerSource::Store,
            (false, true) => TowerSource::Chain,
            (false, false) => TowerSource::Fresh,
        };
        let is_new_cluster = source == TowerSource::Fresh && self.is_new_cluster();
        let (near, listen) = (self.config.caught_up_slots_max, self.config.listen_slots);
        let behind = self.chain.slots_behind.min(near);
        let earlier_votes_until = self.chain.tip.saturating_add(behind + near);
        let listened = self.highest_tip.saturating_add(behind.min(listen) + listen);
        let quiet_until = self.newest_public_vote().unwrap_or(self.highest_tip).saturating_add(self.hold_slots());
        let hold_until = match source {
            // A spare has listened since the last vote. An unseen Tower vote can be as new as the claim.
            TowerSource::Chain if self.is_spare() && self.chain.under_alpenglow => quiet_until.max(listened),
            TowerSource::Chain => self.highest_tip.saturating_add(self.hold_slots()),
            TowerSource::Fresh if !is_new_cluster => listened,
            TowerSource::Store | TowerSource::Fresh => 0,
        };
        Takeover {
            role: RoleState::Acquired,
            term: claim.term,
            last_vote: claim.last_vote,
            leads_after: claim.watermark.filter(|_| attempt.is_handover),
            source,
            hold_until,
            earlier_votes_until,
            unknown_votes_until: (!is_new_cluster).then_some(earlier_votes_until),
            is_last_vote_replayed: false,
            lockouts_end: 0,
            replay_until: None,
            is_in_gossip: false,
            give_up_at: self.now + self.config.takeover_deadline,
            foreign_vote: None,
        }
    }

    /// Returns how long an owner without a vote history stays silent. Under Tower BFT it waits for unknown lockouts to
    /// end. Alpenglow has none, so there it only listens for a duplicate instance.
    pub fn hold_slots(&self) -> u64 {
        let config = &self.config;
        let gossip_delay = if config.store_is_exclusive && !self.is_spare() { SAME_IDENTITY_SLOTS } else { 0 };
        match self.chain.under_alpenglow {
            true => 2 * config.caught_up_slots_max + config.listen_slots + gossip_delay,
            false => config.chain_tower_hold_slots,
        }
    }

    pub(super) fn history_adopted(&mut self, last_vote: Option<Slot>, is_replayed: bool, lockouts_end: Slot) {
        let State::Takeover(takeover @ Takeover { role: RoleState::Acquired, .. }) = &mut self.state else { return };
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
    }

    pub(super) fn continue_takeover(&mut self) {
        self.switch_if_ready();
        self.activate();
        let State::Takeover(takeover) = &mut self.state else { return };
        // In CAUGHT_UP the node waits only for the supermajority of a cluster restart.
        if takeover.role == RoleState::CaughtUp || takeover.waits_for_safety(self.chain.tip) {
            takeover.give_up_at = self.now + self.config.takeover_deadline;
        } else if self.now >= takeover.give_up_at {
            let (limit, role, behind) = (self.config.takeover_deadline, takeover.role, self.chain.slots_behind);
            let reason =
                format!("{limit:?} after the claim this node still cannot vote ({role}, {behind} slots behind)");
            let remedy = "wait until `catchup` reports 0 and ask again; the identity was given back";
            self.cancel_takeover(RefusalKind::TooLong.because(reason, remedy));
        }
    }

    /// Switches gossip to the staked identity once the node could vote.
    fn switch_if_ready(&mut self) {
        let (is_caught_up, tip) = (self.is_caught_up(), self.chain.tip);
        let State::Takeover(takeover @ Takeover { role: RoleState::Recovered, .. }) = &mut self.state else { return };
        takeover.replay_until.take_if(|until| self.now >= *until);
        let have_lockouts_ended = takeover.replay_until.is_none() && tip >= takeover.lockouts_end;
        let why = match (takeover.is_last_vote_replayed, have_lockouts_ended) {
            (true, _) => "on the block of the last vote or past it",
            (false, true) => "the last vote's block did not come, its lockouts have passed",
            (false, false) => return,
        };
        if is_caught_up && tip >= takeover.hold_until && takeover.foreign_vote.is_none() {
            self.advance(RoleState::CaughtUp, why);
            self.out.extend(self.identity.map(NodeIdentity::Active).map(Effect::SwitchNodeIdentity));
        }
    }

    pub(super) fn gossip_switched(&mut self, to: NodeIdentity) {
        let is_staked = Some(to) == self.identity.map(NodeIdentity::Active);
        match &mut self.state {
            State::Takeover(takeover) => takeover.is_in_gossip |= takeover.role == RoleState::CaughtUp && is_staked,
            // The answer to the switch to the staked identity may come after the step-down has begun.
            State::StepDown(down) => down.is_in_gossip &= down.role != RoleState::Locked || is_staked,
            _ => {}
        }
    }

    /// Unlocks the keys. In a cluster restart, gossip shows the identity earlier, so that others can count its stake.
    fn activate(&mut self) {
        let State::Takeover(takeover) = &self.state else { return };
        if !takeover.is_in_gossip || self.chain.awaits_others || takeover.foreign_vote.is_some() {
            return;
        }
        let Takeover { term, last_vote, leads_after, source, .. } = *takeover;
        // The first vote can be for the tip, so only the slots in between are missed.
        let slots_missed = last_vote.map_or(0, |vote| self.chain.tip.saturating_sub(vote).saturating_sub(1));
        let report = HandoverReport { role: RoleState::Active, slots_missed, ..self.report(last_vote) };
        let inherited_until = last_vote.max(takeover.unknown_votes_until.filter(|_| source == TowerSource::Chain));
        self.last_takeover = Some(report.clone());
        let active = ActiveOwner { term, last_vote, inherited_until, ..ActiveOwner::default() };
        self.enter(State::Active(active), "votes and leads from now on");
        self.out.push(Effect::Unlock { term, leads_after });
        // The answer comes last, so that the voter has switched when the command returns.
        self.answer_takeover(Ok(report));
    }
}

const AWAIT_FINALITY: &str = "ask again once others finalize blocks; if the cluster waits for this identity, see \
                              `failover recover`; the identity was given back";

/// A primary with a file store is in gossip under the staked identity from its start, and takes a duplicate instance's
/// blocks away. Peers tell the two apart within about fifteen slots, or twice as many on a busy machine.
const SAME_IDENTITY_SLOTS: u64 = 64;

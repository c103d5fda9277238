//! Handles `set-identity` to an unstaked key. This machine stops at once, but the command succeeds only when the store
//! has the silence, because only then does it bind the other machines. It changes nothing beside a living owner.

use super::*;

/// An operator's silence that this node has yet to record or confirm. The policy claims nothing meanwhile.
#[derive(Clone, Copy, Debug)]
pub(super) struct PendingSilence {
    key: Pubkey,
    asked_at: MonoTime,
    /// Whether the operator had reason to take this machine for the owner.
    was_owner: bool,
    is_writing: bool,
    pub is_recorded: bool,
}

impl Machine {
    /// Returns true for an unstaked key. A mere standby refuses all but its own, because it may be meant to take over.
    pub(super) fn is_request_for_silence(&self, request: &SetIdentity) -> bool {
        // With etcd, a primary starts under a random key that no operator has.
        let is_primary = self.config.role == ConfiguredRole::Primary && !self.config.store_is_exclusive;
        let is_named = self.identity.is_some_and(|identity| request.candidate.names(&identity));
        let is_other = (self.is_last_owner() || is_primary && self.is_starting && is_named)
            && Some(request.identity) != self.identity;
        (is_other || request.identity == self.standby_identity) && !request.candidate.names(&request.identity)
    }

    /// Returns true for a secondary that has no command to finish, and no reason to take its identity back.
    pub fn may_change_vote_account(&self) -> bool {
        let is_idle = self.is_standing_by() && self.commands.waiting.is_empty() && self.store.successor.is_none();
        let must_record = self.commands.silence.is_some() && !self.config.store_is_exclusive;
        self.config.role == ConfiguredRole::Secondary && is_idle && !must_record && !self.is_last_owner()
    }

    fn is_last_owner(&self) -> bool {
        let resumes = |(term, why, _)| term >= self.store.newest_owner.0 && why != Interruption::Stopped;
        self.term().is_some() || self.store.last_term.is_some_and(resumes)
    }

    pub(super) fn begin_silence(&mut self, key: Pubkey) {
        let reason = format!("an operator set the identity to {key}");
        let overruled = RefusalKind::TakenMeanwhile.because(&reason, step_down::ASK_AGAIN);
        let is_replaced = self.term().is_some_and(|term| term < self.store.newest_owner.0);
        let was_owner = self.is_last_owner() && self.store.successor.take().is_none() && !is_replaced;
        // A repeated command shares the first one's answer, and so must not change it.
        let first = self.commands.silence.filter(|_| !self.commands.waiting.is_empty());
        let was_owner = first.map_or(was_owner, |first| first.was_owner);
        let name = if key == self.standby_identity { NodeIdentity::Standby } else { NodeIdentity::StandbyAs(key) };
        let refuse = |SetIdentity { request, .. }| Effect::Reply { request, outcome: Err(overruled.clone()) };
        self.out.extend(self.commands.queued.drain(..).map(refuse));
        self.fail_attempt(overruled.clone());
        self.answer_takeover(Err(overruled.clone()));
        self.cancel_takeover_for(ReleaseCause::Silence, overruled);
        self.step_down(self.config.intent_deadline, End::Standby(name), ReleaseCause::Silence, &reason);
        self.follow_vote_account();
        // Nobody can vote without a vote account, but a node that is behind may not have seen it yet.
        let is_current = self.is_near_the_tip() || self.chain.candidate.vote_account.is_none();
        let (asked_at, is_recorded) = (self.now, self.identity.is_none() && is_current);
        self.commands.silence = Some(PendingSilence { key, asked_at, was_owner, is_writing: false, is_recorded });
        (self.store.facts, self.store.poll_at, self.is_starting) = (None, Some(self.now), false);
        self.commands.has_stepped_down |= was_owner;
    }

    /// Records and confirms a pending silence. Returns false if there is none.
    pub(super) fn serve_silence(&mut self) -> bool {
        let Some(silence) = self.commands.silence else { return false };
        if std::mem::replace(&mut self.standby_identity, silence.key) != silence.key {
            self.out.push(Effect::SwitchNodeIdentity(NodeIdentity::StandbyAs(silence.key)));
        }
        // No other machine can use a file store, so there the command need not wait for it.
        if silence.is_recorded || self.config.store_is_exclusive {
            self.answer(&Ok(self.report(self.store.seen.last_vote)));
        } else if self.commands.answer_by.is_some_and(|at| self.now >= at) {
            self.answer(&Err(unrecorded("the vote store has not recorded that in time")));
        }
        self.commands.silence = if silence.is_recorded { None } else { self.record_silence(silence) };
        true
    }

    /// Writes the silence if the latest read allows that. Returns what is left to do.
    fn record_silence(&mut self, silence: PendingSilence) -> Option<PendingSilence> {
        let Some((facts, _)) = self.store.facts.as_ref().filter(|_| !silence.is_writing) else { return Some(silence) };
        let mut claim = self.claim_order(facts, None);
        if let Some(owner) = self.other_owner(facts) {
            let (host, seen) = (owner.host.clone(), self.evidence(owner));
            let is_unmonitored = standby::is_unmonitored(owner) || facts.is_with_agave();
            if is_unmonitored || seen.is_some_and(|it| it.heard_at > Some(silence.asked_at)) {
                let outcome = match silence.was_owner && legacy::handover_cause(owner) != Some(ReleaseCause::Handover) {
                    true => Err(unrecorded(&format!("{host} has taken over before the vote store recorded that"))),
                    false => Ok(HandoverReport { other_owner: Some(host), ..self.report(facts.last_vote) }),
                };
                self.answer(&outcome);
                return None;
            }
            let Some(dead) = seen.filter(|seen| seen.is_dead) else { return Some(silence) };
            claim.options.last_heartbeat = Some(dead.last_heartbeat);
        }
        // Once the command has failed, this machine only ends its own term, and else waits for a living owner.
        let is_foreign = facts.owner.as_ref().is_none_or(|owner| matches!(self.identify(owner), Owner::Other(_)));
        if let Err(reason) = &facts.directives {
            self.answer(&Err(unrecorded(&format!("that cannot be recorded ({reason})"))));
            return Some(silence);
        } else if is_foreign && self.commands.waiting.is_empty() {
            return Some(silence);
        }
        claim.reason = format!("an operator set the identity to {}", silence.key);
        self.out.push(Effect::WriteSilence(claim));
        Some(PendingSilence { is_writing: true, ..silence })
    }

    pub(super) fn silence_written(&mut self, term: Option<Term>) {
        if let Some(silence) = self.commands.silence.as_mut().filter(|silence| silence.is_writing) {
            (silence.is_writing, silence.is_recorded, self.store.facts) = (false, term.is_some(), None);
            self.store.newest_owner = self.store.newest_owner.max((term.unwrap_or_default(), true));
        }
    }

    /// Ends this node's start if a silence is newer, because a start lifts only the silence that came before it.
    pub(super) fn note_silence(&mut self, facts: &StoreFacts) {
        let silence = facts.directives.as_ref().ok().and_then(|directives| directives.silence.as_ref());
        let first = *self.store.first_silence.get_or_insert(silence.map(|silence| silence.id));
        // The first read can come minutes after the start, so the wall clock decides for that time. Clocks differ a
        // little, so only a date that is far ahead comes from a wrong one.
        let (clock, skew_max) = (self.observed.wall_clock.0, self.config.store_timeout.as_millis() as u64);
        let since_start = clock.saturating_sub(self.now.as_millis()) + 1..=clock.saturating_add(skew_max);
        self.is_starting &= silence.is_none_or(|it| Some(it.id) == first && !since_start.contains(&it.at.0));
    }
}

fn unrecorded(cause: &str) -> RoleRefusal {
    let reason = format!("this machine does not vote, but {cause}, so the pair may vote again");
    let remedy = "start no other validator with this identity; see `failover status`, and repeat this command on the \
                  machine that owns the identity";
    RefusalKind::StoreUnavailable.because(reason, remedy)
}

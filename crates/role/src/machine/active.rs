//! An ACTIVE owner votes and leads, and asks the store whenever it has a reason to doubt that it still may.

use super::*;

#[derive(Debug, Default)]
pub(super) struct ActiveOwner {
    pub term: Term,
    pub last_vote: Option<Slot>,
    /// Votes up to this slot belong to earlier owners.
    pub inherited_until: Option<Slot>,
    /// Gossip shows the identity elsewhere. This node announces itself again once the store confirms its term.
    pub must_announce: bool,
    pub doubt: Option<StopCause>,
    pub alarmed_at: Option<MonoTime>,
    /// The number of decisions in a row whose vote was not sent.
    pub unsent: u32,
}

/// A reason to stop that would also be explained by another machine's claim.
#[derive(Debug)]
pub(super) enum StopCause {
    /// The voter cannot use its vote history.
    History(String),
    /// Another process has voted for this slot. The flag says whether our voter has stopped for that.
    Twin(Slot, bool),
}

impl Machine {
    pub(super) fn vote_recorded(&mut self, slot: Slot) {
        let slot = Some(slot);
        self.store.seen.last_vote = self.store.seen.last_vote.max(slot);
        if let State::Active(active) = &mut self.state {
            active.last_vote = active.last_vote.max(slot);
        }
        self.store.successor.iter_mut().for_each(|it| it.last_vote = it.last_vote.max(slot));
    }

    pub(super) fn vote_sent(&mut self) {
        if let State::Active(active) = &mut self.state {
            (active.unsent, self.store.failures) = (0, 0);
        }
    }

    /// Counts a vote that was not sent. An owner that keeps failing steps down, because another machine may do better.
    pub(super) fn vote_not_sent(&mut self, error: &str) {
        let State::Active(active) = &mut self.state else { return };
        active.unsent += 1;
        if active.unsent >= UNSENT_MAX {
            self.give_up(&format!(
                "{UNSENT_MAX} votes in a row could not be sent: {error}; see `validator authorized-voter` and \
                 `failover plan`, then `set-identity` on the machine that can vote"
            ));
        }
    }

    pub(super) fn give_up(&mut self, reason: &str) {
        let end = End::after_loss(self.config.on_identity_loss, ExitStatus::Refused, reason);
        self.step_down(self.config.intent_deadline, end, ReleaseCause::Failure, reason);
    }

    /// Handles a voter that has stopped. An owner that stayed ACTIVE would look alive and never vote again.
    pub(super) fn history_unusable(&mut self, mut reason: String, safe_from: Option<Slot>) {
        reason.extend(safe_from.map(|slot| format!(" (voting is safe again from slot {slot})")));
        self.cancel_takeover(RefusalKind::Quarantined.because(&reason, RECOVER));
        if let State::Active(active) = &mut self.state {
            active.doubt = Some(StopCause::History(reason));
            self.read_store();
        }
    }

    /// Returns true if a read confirms this owner's term, and stops the owner if it shows a later one. An answer from
    /// before the claim does neither.
    pub(super) fn confirm_term(&mut self, facts: &StoreFacts) -> bool {
        let Some(owner) = facts.owner.as_ref().filter(|owner| Some(owner.term) >= self.term()) else { return false };
        let is_ours = Some(owner.term) == self.term() && owner.instance == self.instance && !owner.released;
        if !is_ours {
            self.fenced(Some(owner), &describe_owner(Some(owner)));
        }
        is_ours
    }

    pub(super) fn active_read(&mut self, facts: &StoreFacts) {
        let is_confirmed = self.role() == RoleState::Active && self.confirm_term(facts);
        let (true, State::Active(active)) = (is_confirmed, &mut self.state) else { return };
        match active.doubt.take() {
            Some(StopCause::History(why)) => return self.stop_at_once(ExitStatus::Refused, &(why + "; " + RECOVER)),
            Some(StopCause::Twin(slot, has_voter_stopped)) if has_voter_stopped || facts.last_vote < Some(slot) => {
                return self.yield_to_twin(&twin::voted(slot));
            }
            Some(StopCause::Twin(slot, _)) => self.raise_alarm(slot),
            None => {}
        }
        let State::Active(active) = &mut self.state else { return };
        let (must_announce, last_vote) = (std::mem::take(&mut active.must_announce), active.last_vote);
        self.answer_takeover(Ok(self.report(last_vote)));
        self.out.extend(must_announce.then_some(Effect::Reannounce));
        // The watch may have missed the request, or reported it before this node was ACTIVE.
        facts.intent.iter().for_each(|intent| self.intent_seen(intent));
    }

    pub(super) fn active_unavailable(&mut self, error: &str) {
        let State::Active(active) = &mut self.state else { return };
        let doubt = match active.doubt.take() {
            Some(StopCause::History(reason)) => reason,
            Some(StopCause::Twin(slot, _)) => twin::voted(slot),
            None => {
                let reason =
                    format!("this node is ACTIVE as far as it knows, but the store does not confirm it: {error}");
                let remedy = "see `failover status`; nothing was changed";
                return self.answer_takeover(Err(RefusalKind::StoreUnavailable.because(reason, remedy)));
            }
        };
        self.stop_at_once(ExitStatus::StoreLost, &format!("{doubt}, and the store does not tell why: {error}"));
    }
}

/// The unsent votes after which an owner steps down. Beyond Tower BFT's threshold depth, their lockouts matter.
const UNSENT_MAX: u32 = 8;

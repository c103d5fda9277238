//! An ACTIVE owner votes and leads, and asks the store whenever it has a reason to doubt that it still may.

use {
    super::{Machine, State, step_down::Loss, twin},
    crate::{
        ExitStatus,
        event::{Effect, RefusalKind, RequestId, RoleState},
    },
    tandem_coordination::facts::StoreFacts,
    tandem_fence::records::{OwnerRecord, ReleaseCause, describe_owner},
    tandem_types::{MonoTime, Pubkey, Slot, Term},
};

#[derive(Debug)]
pub(super) struct ActiveOwner {
    pub term: Term,
    pub identity: Pubkey,
    pub last_vote: Option<Slot>,
    /// Votes up to this slot belong to earlier owners.
    pub inherited_until: Option<Slot>,
    /// Gossip shows the identity elsewhere. This node announces itself again once the store confirms its term.
    pub must_announce: bool,
    pub doubt: Option<StopCause>,
    pub alarmed_at: Option<MonoTime>,
    /// Counts the decisions in a row whose vote was not sent.
    unsent: u32,
    /// An operator has asked for the identity that this node believes to own.
    pub request: Option<RequestId>,
}

/// A reason to stop that would also be explained by another machine's claim.
#[derive(Debug)]
pub(super) enum StopCause {
    /// The voter cannot use its vote history.
    History(String),
    /// Another process has voted for this slot.
    Twin { slot: Slot, has_voter_stopped: bool },
}

impl ActiveOwner {
    /// Creates the state of an owner that has just become active.
    pub fn new(term: Term, identity: Pubkey, last_vote: Option<Slot>, inherited_until: Option<Slot>) -> Self {
        Self {
            term,
            identity,
            last_vote,
            inherited_until,
            must_announce: false,
            doubt: None,
            alarmed_at: None,
            unsent: 0,
            request: None,
        }
    }
}

impl Machine {
    pub(super) fn vote_recorded(&mut self, slot: Slot) {
        let slot = Some(slot);
        self.seen.last_vote = self.seen.last_vote.max(slot);
        match &mut self.state {
            State::Active(active) => active.last_vote = active.last_vote.max(slot),
            State::StepDown(down) => down.last_vote = down.last_vote.max(slot),
            _ => {}
        }
        self.successor.iter_mut().for_each(|it| it.last_vote = it.last_vote.max(slot));
    }

    pub(super) fn vote_sent(&mut self) {
        if let State::Active(active) = &mut self.state {
            active.unsent = 0;
        }
    }

    /// An owner that looks alive and cannot vote steps down, because another machine may do better.
    pub(super) fn vote_not_sent(&mut self, error: &str) {
        let State::Active(active) = &mut self.state else { return };
        active.unsent += 1;
        if active.unsent >= UNSENT_MAX {
            let reason = format!(
                "{UNSENT_MAX} votes in a row could not be sent: {error}; see `validator authorized-voter` and \
                 `failover plan`, then `set-identity` on the machine that can vote"
            );
            let end = Self::end_after_loss(self.config.on_identity_loss, ExitStatus::Refused, &reason);
            self.step_down(self.config.intent_deadline, end, ReleaseCause::Failure, &reason);
        }
    }

    /// The voter has stopped, so an owner that stayed ACTIVE would look alive and never vote again.
    pub(super) fn history_unusable(&mut self, mut reason: String, safe_from: Option<Slot>) {
        reason.extend(safe_from.map(|slot| format!(" (voting is safe again from slot {slot})")));
        self.cancel_takeover(RefusalKind::Quarantined, &reason);
        if let State::Active(active) = &mut self.state {
            active.doubt = Some(StopCause::History(reason));
            self.read_store();
        }
    }

    /// Handles a hint about the owner record. Believing a wrong one costs a moment of liveness, and never safety.
    pub(super) fn owner_changed(&mut self, owner: Option<&OwnerRecord>) {
        match owner {
            Some(record) if Some(record.term) > self.term() => self.fenced(owner, &describe_owner(owner)),
            None if matches!(self.state, State::Active(_)) => _ = self.read_store(),
            Some(_) | None => {}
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
        let (true, State::Active(active)) = (self.confirm_term(facts), &mut self.state) else { return };
        match active.doubt.take() {
            Some(StopCause::History(reason)) => return self.store_quarantined(&reason),
            Some(StopCause::Twin { slot, has_voter_stopped }) if has_voter_stopped || facts.last_vote < Some(slot) => {
                return self.stop_at_once(Loss::Twin, &twin::with_remedy(&twin::voted(slot)));
            }
            Some(StopCause::Twin { slot, .. }) => self.raise_alarm(slot),
            None => {}
        }
        let State::Active(active) = &mut self.state else { return };
        let (request, term, last_vote) = (active.request.take(), active.term, active.last_vote);
        let must_announce = std::mem::take(&mut active.must_announce);
        self.reply(request, RoleState::Active, term, last_vote);
        self.out.extend(must_announce.then_some(Effect::Reannounce));
        // The watch may have missed the request, or reported it before this node was ACTIVE.
        facts.intent.iter().for_each(|intent| self.intent_seen(intent));
    }

    pub(super) fn active_unavailable(&mut self, error: &str) {
        let State::Active(active) = &mut self.state else { return };
        let doubt = match active.doubt.take() {
            Some(StopCause::History(reason)) => reason,
            Some(StopCause::Twin { slot, .. }) => twin::voted(slot),
            None => {
                let request = active.request.take();
                let reason =
                    format!("this node is ACTIVE as far as it knows, but the store does not confirm it: {error}");
                return self.refuse(
                    request,
                    RefusalKind::StoreUnavailable,
                    &reason,
                    "see `failover status`; nothing was changed",
                );
            }
        };
        self.stop_at_once(Loss::StoreLost, &format!("{doubt}, and the store does not tell why: {error}"));
    }
}

/// This is the depth of Tower BFT's vote threshold. Beyond it, the lockouts of unseen votes begin to matter.
const UNSENT_MAX: u32 = 8;

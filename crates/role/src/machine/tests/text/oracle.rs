//! Checks the invariants that must hold after any sequence of events.

use {
    crate::event::{Effect, Event, HandoverReport, NodeIdentity, RequestId, RoleState},
    std::collections::BTreeSet,
    tandem_coordination::directives::ClaimOptions,
    tandem_fence::records::ReleaseCause,
    tandem_types::Term,
};

#[derive(Default)]
pub(super) struct Oracle {
    pub is_unlocked: bool,
    /// The term that was claimed, until the keys are locked.
    claimed: Option<Term>,
    is_claim_sent: bool,
    has_exited: bool,
    pub unanswered: BTreeSet<RequestId>,
    pub last_cause: Option<ReleaseCause>,
    pub last_claim: Option<ClaimOptions>,
    /// Whether the store has recorded a silence since the oldest unanswered command.
    is_silence_stored: bool,
    /// Whether a silence has succeeded, and no operator has asked for the identity since.
    pub is_silenced: bool,
    /// The newest request for the staked identity.
    last_takeover: Option<RequestId>,
}

impl Oracle {
    /// Notes an event before the machine handles it.
    pub fn note(&mut self, event: &Event) {
        match event {
            Event::ClaimDone(claim) if self.is_claim_sent => {
                (self.claimed, self.is_claim_sent) = (Some(claim.term), false)
            }
            Event::SetIdentity(request) => {
                self.is_silence_stored &= !self.unanswered.is_empty();
                if request.candidate.names(&request.identity) {
                    (self.is_silenced, self.last_takeover) = (false, Some(request.request));
                }
                self.unanswered.insert(request.request);
            }
            Event::Released => self.is_silence_stored |= self.last_cause == Some(ReleaseCause::Silence),
            Event::SilenceWritten(term) => self.is_silence_stored |= term.is_some(),
            _ => {}
        }
    }

    /// Checks an effect. `is_shared` says whether other machines can use the store.
    pub fn check(&mut self, effect: &Effect, is_shared: bool) {
        match effect {
            Effect::Unlock { term, .. } => {
                assert!(!self.is_unlocked && !self.has_exited && !self.is_silenced, "the keys may not be unlocked now");
                assert_eq!(self.claimed, Some(*term), "the keys are unlocked without a claim");
                self.is_unlocked = true;
            }
            Effect::Lock => (self.is_unlocked, self.claimed) = (false, None),
            Effect::Release { cause, .. } => {
                assert!(!self.is_unlocked, "the identity is released before the keys are locked");
                self.last_cause = Some(*cause);
            }
            Effect::Claim(claim) => {
                assert!(!self.is_unlocked && !self.is_silenced, "an active or silenced node claims");
                (self.is_claim_sent, self.last_claim) = (true, Some(claim.options.clone()));
            }
            Effect::WriteSilence(_)
            | Effect::SwitchNodeIdentity(NodeIdentity::Standby | NodeIdentity::StandbyAs(_)) => {
                assert!(!self.is_unlocked, "the node acts as a standby while it can sign");
            }
            Effect::Exit { .. } => {
                assert!(!self.is_unlocked && !self.has_exited, "the node exits while it can sign, or twice");
                self.has_exited = true;
            }
            Effect::Reply { request, outcome } => {
                assert!(self.unanswered.remove(request), "a request is answered twice");
                match outcome {
                    Ok(report) => self.check_success(*request, report, is_shared),
                    Err(refusal) => assert!(!refusal.reason.contains(&u64::MAX.to_string()), "{refusal}"),
                }
            }
            Effect::OpenStore { .. } => assert_eq!(self.claimed, None, "an owner leaves its store"),
            _ => {}
        }
    }

    fn check_success(&mut self, request: RequestId, report: &HandoverReport, is_shared: bool) {
        assert_eq!(report.role == RoleState::Active, self.is_unlocked, "the answer has the wrong role");
        if !self.is_unlocked && report.other_owner.is_none() && is_shared {
            assert!(self.is_silence_stored, "a silence is confirmed before it is stored");
            self.is_silenced = self.last_takeover < Some(request);
        }
    }
}

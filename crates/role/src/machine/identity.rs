//! Follows the identity that the vote account names, and keeps that identity's store open. The account can be created
//! or given to another identity (`vote-update-validator`) while the node runs.

use {
    super::{
        LastRead, Machine, State,
        objections::{Objection, vote_account_objection},
    },
    crate::{
        ExitStatus,
        config::ConfiguredRole,
        event::{Effect, Event, ReadId, RefusalKind},
    },
    tandem_fence::records::ReleaseCause,
    tandem_types::Pubkey,
};

impl Machine {
    /// Returns what the vote account says against this node's identity, for monitoring.
    pub fn account_objection(&self) -> Option<String> {
        let candidate = &self.chain.candidate;
        let identity = self.identity.or(candidate.vote_account_node).unwrap_or_default();
        candidate.vote_account.and(vote_account_objection(&identity, candidate)).map(|it| it.to_string())
    }

    /// Makes a secondary stand by for the identity that its vote account names.
    pub(super) fn follow_vote_account(&mut self) {
        let named = self.chain.candidate.vote_account_node.filter(|named| Some(*named) != self.identity);
        if let (ConfiguredRole::Secondary, Some(identity)) = (self.config.role, named) {
            self.open_store_of(identity);
        }
    }

    /// Releases an identity whose votes no longer count for the vote account.
    pub(super) fn check_vote_account(&mut self) {
        let identity = match &self.state {
            State::Takeover(takeover) => takeover.identity,
            State::Active(active) => active.identity,
            _ => return,
        };
        let candidate = &self.chain.candidate;
        let change = match candidate.vote_account_node {
            Some(node) if node == identity => return,
            Some(node) => format!("belongs to identity {node}"),
            None => "does not exist any more".into(),
        };
        let reason = format!(
            "vote account {} {change} at root {}: {identity} votes and leads for it no longer, and was given back; \
             start the machine that has the other identity's key, or correct the vote account",
            candidate.vote_account.unwrap_or_default(),
            candidate.root
        );
        let end = Self::end_after_loss(self.config.on_identity_loss, ExitStatus::Refused, &reason);
        self.step_down(self.config.intent_deadline, end, ReleaseCause::Failure, &reason);
        self.cancel_takeover(RefusalKind::WrongVoteAccount, &reason);
    }

    /// Opens an identity's store unless it is open. Only a standby may call this.
    pub(super) fn open_store_of(&mut self, identity: Pubkey) {
        if self.identity != Some(identity) {
            self.seen_in_other_stores.extend(self.identity.replace(identity).map(|previous| (previous, self.seen)));
            self.seen = self.seen_in_other_stores.remove(&identity).unwrap_or_default();
            (self.quarantine, self.logged_objection, self.open_error) = (None, None, None);
            (self.is_claim_unresolved, self.last_term, self.successor) = (false, None, None);
            self.read = LastRead { id: ReadId(self.read.id.0 + 1), ..LastRead::default() };
        } else if self.open_error.is_none() || self.opening.is_some() {
            return;
        }
        self.opening = Some(identity);
        self.out.push(Effect::OpenStore { identity });
    }

    /// Answers come in order, so those that arrive before the new store is open are about the previous one.
    pub(super) fn is_about_previous_store(&self, event: &Event) -> bool {
        use Event::{IntentSeen, OwnerChanged, StoreQuarantined, StoreRead, StoreUnavailable};
        self.opening.is_some()
            && matches!(
                event,
                StoreRead { .. } | StoreUnavailable { .. } | StoreQuarantined { .. } | OwnerChanged(_) | IntentSeen(_)
            )
    }

    pub(super) fn store_opened(&mut self, identity: Pubkey) {
        if self.opening.take_if(|opening| *opening == identity).is_some() {
            self.open_error = None;
            self.read_for_attempt();
        }
    }

    pub(super) fn store_not_opened(&mut self, identity: Pubkey, kind: RefusalKind, error: String) {
        if self.opening.take_if(|opening| *opening == identity).is_none() {
            return;
        }
        let reason = format!("the store of identity {identity} cannot be opened: {error}");
        let is_new = self.open_error.replace(error) != self.open_error;
        match self.state {
            State::Attempt(_) => self.fail_attempt(Objection::new(kind, reason, "nothing was claimed")),
            State::Standby if is_new => self.enter(State::Standby, &reason),
            _ => {}
        }
    }
}

//! Follows the identity that the vote account names, and keeps that identity's store open. The account can be created
//! or given to another identity (`vote-update-validator`) while the node runs.

use {super::*, objections::vote_account_objection};

impl Machine {
    /// Returns what the vote account says against this node's identity, for monitoring.
    pub fn account_objection(&self) -> Option<String> {
        let candidate = &self.chain.candidate;
        let identity = self.identity.or(candidate.vote_account_node).unwrap_or_default();
        candidate.vote_account.and(vote_account_objection(&identity, candidate)).map(|it| it.to_string())
    }

    /// Makes a secondary stand by for the identity that its vote account names, and an owner release any other.
    pub(super) fn follow_vote_account(&mut self) {
        let Candidate { vote_account, vote_account_node: named, root, .. } = self.chain.candidate;
        if self.is_standing_by() && self.config.role == ConfiguredRole::Secondary && named != self.identity {
            named.into_iter().for_each(|identity| self.open_store_of(identity));
        }
        let (State::Takeover(_) | State::Active(_), Some(identity)) = (&self.state, self.identity) else { return };
        let change = match named {
            Some(node) if node == identity => return,
            Some(node) => format!("belongs to identity {node}"),
            None => "does not exist any more".into(),
        };
        let reason = format!(
            "vote account {} {change} at root {root}: {identity} votes and leads for it no longer, and was given \
             back; start the machine that has the other identity's key, or correct the vote account",
            vote_account.unwrap_or_default(),
        );
        self.give_up(&reason);
        let remedy = "see `solana vote-account`; the identity was given back";
        self.cancel_takeover(RefusalKind::WrongVoteAccount.because(reason, remedy));
    }

    /// Opens an identity's store unless it is open. Only a standby may call this.
    pub(super) fn open_store_of(&mut self, identity: Pubkey) {
        if self.identity != Some(identity) {
            self.seen_in_other_stores.extend(self.identity.replace(identity).map(|other| (other, self.store.seen)));
            let seen = self.seen_in_other_stores.remove(&identity).unwrap_or_default();
            self.store = OpenStore { seen, read: (ReadId(self.store.read.0.0 + 1), None), ..OpenStore::default() };
        } else if !self.store.has_open_failed || self.store.is_opening {
            return;
        }
        (self.store.is_opening, self.store.poll_at, self.observed.owner) = (true, None, None);
        self.out.push(Effect::OpenStore { identity });
    }

    /// Returns whether an event is from the previous store, as are all answers that arrive before the new one is open.
    pub(super) fn is_about_previous_store(&self, event: &Event) -> bool {
        use Event::{IntentSeen, OwnerChanged, StoreQuarantined, StoreRead, StoreUnavailable};
        let is_answer = matches!(event, StoreRead { .. } | StoreUnavailable { .. } | StoreQuarantined { .. });
        self.store.is_opening && (is_answer || matches!(event, OwnerChanged(_) | IntentSeen(_)))
    }

    pub(super) fn store_opened(&mut self, identity: Pubkey, error: Option<(RefusalKind, String)>) {
        if !self.store.is_opening || self.identity != Some(identity) {
            return;
        }
        let error = error.map(|(kind, it)| (kind, format!("the store of identity {identity} cannot be opened: {it}")));
        (self.store.is_opening, self.store.has_open_failed) = (false, error.is_some());
        match (error, &self.state) {
            (None, State::Attempt(_)) => self.read_store(),
            (Some((kind, reason)), State::Attempt(_)) => self.fail_attempt(kind.because(reason, "nothing was claimed")),
            (Some((_, reason)), State::Standby) => self.log_once(&reason),
            _ => {}
        }
    }
}

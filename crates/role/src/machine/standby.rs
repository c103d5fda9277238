//! An idle standby reads the store from time to time, and keeps track of whether that store can be trusted.

use {
    super::{
        Machine, State,
        attempt::Trigger,
        objections::{Objection, RECOVER},
        step_down::Loss,
    },
    crate::{
        ExitStatus,
        config::ConfiguredRole,
        event::RefusalKind,
        policy::{Interruption, Reason},
    },
    tandem_fence::records::OwnerRecord,
};

impl Machine {
    pub(super) fn standby_chain(&mut self) {
        let State::Standby = self.state else { return };
        self.follow_vote_account();
        let Some(identity) = self.identity else { return };
        let reclaims = self.is_starting && self.config.role == ConfiguredRole::Primary && self.now >= self.retry_at;
        if !reclaims || !self.is_caught_up() {
            self.poll_at.get_or_insert(self.now + self.config.standby_poll);
            return;
        }
        let candidate = self.chain.candidate;
        let Some(objection) = self.node_objection(&identity, &candidate) else {
            self.logged_objection = None;
            return self.begin_attempt(identity, Trigger::Policy(Reason::Restart, None), None);
        };
        self.log_objection(&objection);
        // An account that does not exist can still be created. One that belongs to another identity is a mistake.
        if [candidate.vote_account_node, candidate.node_at_tip].iter().all(|node| node.is_some_and(|it| it != identity))
        {
            self.exit_now(ExitStatus::Refused, objection.to_string());
        }
    }

    pub(super) fn standby_timer(&mut self) {
        if self.is_standing_by() && self.poll_at.is_some_and(|at| self.now >= at) {
            self.poll_at = Some(self.now + self.config.standby_poll);
            match self.identity.filter(|_| self.opening.is_none()) {
                Some(identity) if self.open_error.is_some() => self.open_store_of(identity),
                Some(_) => _ = self.read_store(),
                None => {}
            }
        }
    }

    pub(super) fn standby_owner_changed(&mut self, owner: Option<&OwnerRecord>) {
        self.seen.term = owner.map_or(self.seen.term, |owner| owner.term.max(self.seen.term));
        let may_resume = self.is_claim_unresolved || matches!(self.last_term, Some((_, Interruption::StoreLost, _)));
        if self.is_standing_by() && may_resume {
            self.poll_at = Some(self.now);
        }
        self.attempt_owner_changed();
    }

    /// Logs why this node does not claim by itself, once for each cause.
    pub(super) fn log_objection(&mut self, objection: &Objection) {
        let cause = Some((objection.kind, self.chain.candidate.vote_account_node));
        if objection.kind != RefusalKind::NotCaughtUp && self.logged_objection != cause {
            self.logged_objection = cause;
            self.enter(State::Standby, &objection.to_string());
        }
    }

    /// Returns why the store is not trusted.
    pub fn quarantine(&self) -> Option<&str> {
        self.quarantine.as_deref()
    }

    /// Returns the quarantine that an operator must hear of. A hot spare's own store is always behind the chain while
    /// the other machine votes, and that is no fault: the vote history arrives with the switch.
    pub fn reported_quarantine(&self) -> Option<&str> {
        let is_spare = self.config.role == ConfiguredRole::Secondary || self.has_stepped_down;
        self.quarantine().filter(|_| !(is_spare && self.config.store_is_exclusive && self.is_behind_chain))
    }

    /// Stops whatever relies on a store that contradicts what this node has seen.
    pub(super) fn store_quarantined(&mut self, reason: &str) {
        match self.state {
            State::Attempt(_) => self.fail_attempt(Objection::new(RefusalKind::Quarantined, reason, RECOVER)),
            State::Takeover(_) => self.cancel_takeover(RefusalKind::Quarantined, reason),
            _ => self.stop_at_once(Loss::Quarantined, &format!("{reason}; {RECOVER}")),
        }
    }

    /// Notes where the cluster was when the quarantine began. A node that is far behind cannot tell that yet.
    pub(super) fn track_quarantine(&mut self) {
        if self.quarantine.is_none() {
            self.quarantined_at = None;
        } else if self.chain.tip > 0 && self.is_near_the_tip() {
            self.quarantined_at.get_or_insert(self.highest_tip.max(self.chain.tip + self.chain.slots_behind));
        }
    }

    /// Ends the quarantine because an operator has accepted the store. A primary then waits for `set-identity`.
    pub(super) fn end_quarantine(&mut self, is_loss_accepted: bool) {
        (self.quarantine, self.read.answer) = (None, None);
        if is_loss_accepted {
            (self.seen.last_vote, self.seen.is_loss_accepted) = (None, true);
        }
        if self.is_standing_by() {
            self.poll_at = Some(self.now);
        }
    }
}

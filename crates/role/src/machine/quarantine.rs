//! Keeps track of whether the store can be trusted (I6), and of the votes that it must contain.

use {super::*, tandem_coordination::recovery::Recovery};

#[derive(Debug)]
pub(super) struct Quarantine {
    reason: String,
    /// Whether it comes from comparing the store with the chain, and not from the store itself.
    is_behind_chain: bool,
    /// The cluster's tip when it began. Any vote that the store has lost is older.
    began_at: Option<Slot>,
}

impl Machine {
    /// Returns why the store is not trusted.
    pub fn quarantine(&self) -> Option<&str> {
        self.store.quarantine.as_ref().map(|quarantine| quarantine.reason.as_str())
    }

    /// Returns the quarantine that an operator must hear of. A hot spare's own store is always behind the chain while
    /// the other machine votes, and that is no fault: the vote history arrives with the switch.
    pub fn reported_quarantine(&self) -> Option<&str> {
        let is_expected = self.is_spare() && self.store.quarantine.as_ref()?.is_behind_chain;
        self.quarantine().filter(|_| !is_expected)
    }

    /// Returns true if this node has a file store, and stands by under an unstaked key while another machine votes.
    pub(super) fn is_spare(&self) -> bool {
        let is_secondary = self.config.role == ConfiguredRole::Secondary;
        self.config.store_is_exclusive && (is_secondary || self.commands.has_stepped_down)
    }

    /// Judges each read, so that a standby finds a damaged store before anybody needs it.
    pub(super) fn check_history(&mut self, facts: &StoreFacts) {
        let reason = self.history_objection(facts, self.store.read.1).map(|objection| objection.reason);
        self.set_quarantine(reason, !facts.is_sealed);
    }

    fn set_quarantine(&mut self, reason: Option<String>, is_behind_chain: bool) {
        let began_at = self.store.quarantine.take().and_then(|earlier| earlier.began_at);
        self.store.quarantine = reason.map(|reason| Quarantine { reason, is_behind_chain, began_at });
    }

    /// Stops whatever relies on a store that contradicts what this node has seen.
    pub(super) fn distrust_store(&mut self, reason: &str) {
        self.set_quarantine(Some(reason.into()), false);
        (self.store.is_reading, self.store.facts) = (false, None);
        self.fail_attempt(RefusalKind::Quarantined.because(reason, RECOVER));
        self.cancel_takeover(RefusalKind::Quarantined.because(reason, RECOVER));
        self.stop_at_once(ExitStatus::Refused, &format!("{reason}; {RECOVER}"));
    }

    /// Notes where the cluster was when the quarantine began. A node that is far behind cannot tell that yet.
    pub(super) fn date_quarantine(&mut self) {
        if let (true, Some(quarantine)) = (self.chain.tip > 0 && self.is_near_the_tip(), &mut self.store.quarantine) {
            quarantine.began_at.get_or_insert(self.highest_tip.max(self.chain.tip + self.chain.slots_behind));
        }
    }

    /// Ends the quarantine because an operator has accepted the store. A primary then waits for `set-identity`.
    pub(super) fn end_quarantine(&mut self, is_loss_accepted: bool) {
        (self.store.quarantine, self.store.poll_at, self.store.newest_owner) = (None, Some(self.now), (Term(0), false));
        if is_loss_accepted {
            (self.store.seen.last_vote, self.store.seen.is_loss_accepted) = (None, true);
        }
    }

    /// Returns the identity's newest vote in a replayed block or in gossip.
    pub(super) fn newest_public_vote(&self) -> Option<Slot> {
        self.chain.own_vote_on_chain.max(self.chain.own_vote_in_gossip)
    }

    pub(super) fn newest_known_vote(&self) -> Option<Slot> {
        self.store.seen.last_vote.max(self.newest_public_vote())
    }

    /// Returns what `failover recover` shows. A vote that never landed is no older than the newest one seen anywhere,
    /// and `chain_tower_hold_slots` outlast its lockout.
    pub fn recovery(&self) -> Recovery {
        // Votes after the quarantine began belong to a later owner, which has a store.
        let began_at = self.store.quarantine.as_ref().and_then(|it| it.began_at).unwrap_or(Slot::MAX);
        let lost = self.newest_known_vote().map(|slot| slot.min(began_at));
        let safe_from = lost.map(|slot| slot.saturating_add(self.config.chain_tower_hold_slots));
        Recovery {
            seen_in_store: self.store.seen.last_vote,
            chain: self.chain.own_vote_on_chain,
            gossip: self.chain.own_vote_in_gossip,
            tip: self.chain.tip,
            quarantine: self.quarantine().map(str::to_owned),
            unrecorded: self.unknown_history(),
            is_indispensable: self.chain.is_indispensable,
            stands_still: self.chain.under_alpenglow && self.chain.stands_still,
            // The next owner's own hold covers votes that this node has not heard of.
            safe_from: safe_from.or(self.quarantine().map(|_| 0)),
            voted_since: self.newest_public_vote().filter(|slot| *slot > began_at),
        }
    }
}

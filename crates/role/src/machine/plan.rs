//! Describes what a takeover would do, and what is known about the identity's newest vote. Nothing here changes state.

use {
    super::{
        Machine, State,
        objections::{Objection, RECOVER},
    },
    crate::event::{Candidate, RefusalKind},
    std::time::Duration,
    tandem_coordination::facts::StoreFacts,
    tandem_types::{Pubkey, Slot},
};

/// The result of `failover plan`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Plan {
    pub steps: Vec<PlanStep>,
    /// Lists each refusal with its reason and remedy. It is empty if the takeover would succeed.
    pub refused: Vec<(RefusalKind, String, &'static str)>,
}

/// One step of a takeover, with its time limit if it has one.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PlanStep {
    pub what: String,
    pub at_most_ms: Option<u64>,
}

/// The identity's newest vote by source, and the slot from which voting is safe whatever was lost.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Recovery {
    /// The newest vote that the store has ever shown to this process.
    pub seen_in_store: Option<Slot>,
    pub chain: Option<Slot>,
    pub gossip: Option<Slot>,
    pub tip: Slot,
    /// Says why the store is not trusted.
    pub quarantine: Option<String>,
    /// Is `None` if the identity has never voted and the store is trusted.
    pub safe_from: Option<Slot>,
    /// Says why the identity could not vote without a vote history.
    pub unrecorded: Option<&'static str>,
    /// Is true if an Alpenglow cluster finalizes nothing, and so may be waiting for this identity.
    pub stands_still: bool,
    /// Is true if an Alpenglow cluster cannot finalize without this identity.
    pub is_indispensable: bool,
    /// A vote that was cast after the quarantine began, which shows that the identity has an owner again.
    pub voted_since: Option<Slot>,
}

impl Recovery {
    /// Returns the newest vote that the store, the chain or gossip has shown to this node.
    pub fn newest_vote(&self) -> Option<Slot> {
        self.seen_in_store.max(self.chain).max(self.gossip)
    }

    /// Checks `--accept-slot`, and returns the last slot in which a lost vote may exist. Tower lockouts have ended by
    /// then. An Alpenglow vote binds its slot for ever, and an earlier owner may have voted up to the cluster's tip.
    pub fn accepts(&self, slot: Slot) -> Result<Slot, String> {
        if self.is_indispensable {
            return Err("the cluster finalizes no block without this identity, and would wait for ever in the \
                 closed slots; give the last slot that the identity has voted for (--last-vote)"
                .into());
        }
        let Some(safe_from) = self.safe_from else {
            return Err(
                "the store is trusted, and no vote of this identity is known: there is nothing to accept".into()
            );
        };
        if slot < safe_from {
            return Err(format!("slot {slot} is before {safe_from}: the lockout of a lost vote may still apply"));
        }
        if self.tip < slot {
            let left = slot - self.tip;
            return Err(format!("the chain is at slot {} only: {left} slots to go until {slot}", self.tip));
        }
        Ok(self.tip.saturating_add(VOTED_AHEAD_MAX))
    }

    /// Checks `--last-vote`. A cluster that waits for this identity waits in the slots that `accepts` would close.
    pub fn check_last_vote(&self, slot: Slot) -> Result<(), String> {
        if !self.stands_still {
            return Err("--last-vote is only for a stalled Alpenglow cluster; this one is advancing or runs Tower BFT, or this node has not watched it for long enough (15 s)".into());
        }
        if let Some(known) = self.newest_vote().filter(|known| slot < *known) {
            return Err(format!("slot {slot} was not the last: the identity has voted for {known}"));
        }
        // A typing error would keep the identity silent up to there.
        if slot > self.tip.saturating_add(STATED_AHEAD_MAX) {
            return Err(format!("the chain is at slot {}: nobody has voted for {slot}", self.tip));
        }
        Ok(())
    }
}

/// A voter skips the rest of a window at once, and another window may have begun that this node has not seen.
const VOTED_AHEAD_MAX: Slot = 8;

/// The most slots that an operator's stated last vote may be ahead of this node. Voters in a stalled cluster skip
/// further slots, and this node may lack some blocks.
const STATED_AHEAD_MAX: Slot = 4_096;

impl Machine {
    /// Returns why `set-identity` would be refused here, without reading the store.
    pub fn local_objection(&self, candidate: &Candidate) -> Option<String> {
        let Some(identity) = self.identity else {
            return Some("this node does not know the identity: it has no vote account of this cluster".into());
        };
        self.node_objection(&identity, candidate).or_else(|| self.quarantine_objection()).map(|it| it.to_string())
    }

    /// Returns what a takeover of `identity` would do. `known_vote` is the newest vote that this node knew of before
    /// `facts` were read. A vote that the owner has cast since then does not make the store look outdated.
    pub fn plan(&self, identity: &Pubkey, candidate: &Candidate, facts: &StoreFacts, known_vote: Option<Slot>) -> Plan {
        let in_store = self.store_objection(facts, candidate, self.config.require_tower, known_vote);
        let is_listed = in_store.as_ref().is_some_and(|objection| objection.kind == RefusalKind::Quarantined);
        let quarantine = self.quarantine_objection().filter(|_| !is_listed);
        let objections = [self.busy_objection(), self.node_objection(identity, candidate), quarantine, in_store];
        let refused = objections.into_iter().flatten().map(|it| (it.kind, it.reason, it.remedy)).collect();
        Plan { steps: self.steps(facts), refused }
    }

    fn quarantine_objection(&self) -> Option<Objection> {
        self.quarantine.as_ref().map(|reason| Objection::new(RefusalKind::Quarantined, reason, RECOVER))
    }

    fn busy_objection(&self) -> Option<Objection> {
        let reason = match self.state {
            State::Standby => return None,
            State::Attempt(_) => "a takeover is under way on this node already".to_owned(),
            State::Active(_) => "this node is ACTIVE: it owns the identity already".to_owned(),
            _ => format!("this node is in the middle of a change of role ({})", self.role()),
        };
        Some(Objection::new(RefusalKind::Busy, reason, "run it on the machine that stands by"))
    }

    fn steps(&self, facts: &StoreFacts) -> Vec<PlanStep> {
        let (tip, is_alpenglow, has_voted) =
            (self.chain.tip, self.chain.under_alpenglow, self.newest_known_vote().is_some());
        let first = match facts.owner.as_ref().map(|owner| (owner, &owner.host, owner.term)) {
            None => ("nobody owns the identity: no handover is needed".into(), None),
            Some((owner, host, term)) if owner.released => {
                (format!("{host} gave the identity back at term {term}: no handover is needed"), None)
            }
            Some((owner, host, term)) if owner.accepts_handover_claim() => (
                format!(
                    "let {host} (term {term}) vote until the claim, and finish the leader slots that it has claimed"
                ),
                Some(self.config.intent_deadline),
            ),
            Some((_, host, term)) => (
                format!("ask {host} (term {term}) to finish its slot and release the identity; go on if it is silent"),
                Some(self.config.intent_deadline),
            ),
        };
        let term = facts.owner.as_ref().map_or(1, |owner| owner.term.0 + 1);
        let claim = (format!("claim term {term} in one transaction that only one machine can win"), None);
        let hold = self.hold_slots();
        let adopt = match (facts.has_record, facts.last_vote) {
            (true, Some(slot)) if slot > tip && !is_alpenglow => (
                format!("adopt the tower up to the vote for slot {slot}, and replay to it from {tip}"),
                Some(self.config.replay_deadline),
            ),
            (true, Some(slot)) => (format!("adopt the vote history, up to the vote for slot {slot}"), None),
            (true, None) => ("adopt the vote history, which is empty".into(), None),
            (false, _) if has_voted && is_alpenglow => (
                format!(
                    "no vote history: begin one after every slot that may have a vote, and listen for {hold} slots"
                ),
                None,
            ),
            (false, _) if has_voted => (
                format!(
                    "the store has no tower: take the vote account's from the chain, and wait {hold} slots before voting"
                ),
                None,
            ),
            (false, _) => ("begin a new vote history: this identity has never voted".into(), None),
        };
        let vote = ("announce this node in gossip under the identity, unlock its keys, vote and lead".into(), None);
        let millis = |span: Duration| u64::try_from(span.as_millis()).unwrap_or(u64::MAX);
        [first, claim, adopt, vote].map(|(what, limit)| PlanStep { what, at_most_ms: limit.map(millis) }).into()
    }

    /// Returns what `failover recover` shows. A vote that never landed is no older than the newest one seen anywhere,
    /// and `chain_tower_hold_slots` outlast its lockout.
    pub fn recovery(&self) -> Recovery {
        // Votes after the quarantine began belong to a later owner, which has a store.
        let lost = self.newest_known_vote().map(|slot| self.quarantined_at.map_or(slot, |began| slot.min(began)));
        let safe_from = lost.map(|slot| slot.saturating_add(self.config.chain_tower_hold_slots));
        Recovery {
            seen_in_store: self.seen.last_vote,
            chain: self.chain.own_vote_on_chain,
            gossip: self.chain.own_vote_in_gossip,
            tip: self.chain.tip,
            quarantine: self.quarantine.clone(),
            unrecorded: self.unknown_history(),
            is_indispensable: self.chain.is_indispensable,
            stands_still: self.chain.under_alpenglow && self.chain.stands_still,
            // The next owner's own hold covers votes that this node has not heard of.
            safe_from: safe_from.or(self.quarantine.as_ref().map(|_| 0)),
            voted_since: self
                .newest_public_vote()
                .filter(|slot| self.quarantined_at.is_some_and(|began| *slot > began)),
        }
    }
}

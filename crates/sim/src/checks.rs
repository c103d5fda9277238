//! What the world holds against a node while it runs; what needs the whole history is in `oracle.rs`.

use {
    crate::{
        alpenglow::Votes,
        node,
        world::{SECOND, Time, What, World},
    },
    tandem_fence::kv::{KvError, TxnReply},
    tandem_role::event::{
        ChainStatus, HandoverReport, OwnerSign, Refused, RefusedKind, RequestId, RoleState, StoreFacts, TowerSource,
    },
    tandem_tower_storage::StoredTower,
    tandem_types::{BlockKey, Slot, Term},
};

impl World {
    /// The last slot at which a vote in the store keeps its voter from the cluster's fork.
    pub fn bound_until(&self) -> Slot {
        let towers = self.oracle.towers().zip(&self.towers).filter_map(|((identity, key), memo)| {
            let (bytes, _) = self.etcd.memory.entries.get(key)?;
            // One that was taken over has the signature of the identity before.
            let signers = [*identity, node::identity()];
            memo.decode(bytes, || signers.iter().find_map(|by| StoredTower::decode(bytes.clone(), by).ok()))
        });
        let stored = towers.max_by_key(|tower| tower.last_slot());
        let Some((stored, last)) = stored.as_ref().and_then(|stored| Some((stored, stored.last_vote()?))) else {
            return 0;
        };
        let place = self.chain.find(&BlockKey::new(last.slot, last.hash));
        let common = self.chain.common_slot(place, Some(self.chain.tip()));
        let votes = stored.tower().votes.iter().filter(|(slot, _)| *slot > common);
        votes.map(|(slot, count)| slot.saturating_add(1 << count)).max().unwrap_or(0)
    }

    /// A vote was signed, or could not be: an owner that goes on for long without one keeps the identity from others.
    pub fn vote_signed(&mut self, node: usize, signed: bool) {
        let Some(life) = self.life(node) else { return };
        life.seen.unsigned = if signed { 0 } else { life.seen.unsigned + 1 };
        let term = life.role.machine().term().filter(|_| life.seen.unsigned == UNSIGNED_MAX);
        if let Some(term) = term {
            self.count("owners that cannot sign");
            self.node_after(JUDGED_WITHIN, node, What::OverBy(term, "its votes cannot be signed", self.now));
        }
    }

    /// Each request is answered once, and truly.
    pub fn answered(
        &mut self,
        node: usize,
        request: RequestId,
        outcome: Result<HandoverReport, Refused>,
        unlocked: bool,
    ) {
        let what = match &outcome {
            Ok(report) => format!("answered: {}", report.role),
            Err(refused) => format!("refused: {}", refused.reason),
        };
        self.note(node, &what, request.0);
        let owner = self.oracle.owner();
        let Some(life) = self.life(node) else { return };
        let claims = std::mem::take(&mut life.seen.claim_out) && owner == Some(life.instance);
        if claims && outcome.as_ref().is_err_and(|refused| refused.kind == RefusedKind::StoreUnavailable) {
            self.oracle.violate("order", format!("node {node} says that nothing was claimed, and the store names it"));
            return;
        }
        if !life.requests.remove(&request) {
            self.oracle.violate("one answer", format!("node {node} answered {request:?} twice, or unasked"));
            return;
        }
        match outcome {
            Ok(report) if report.role == RoleState::Active => {
                let no_tower = life.role.claim().is_none_or(|claim| !claim.facts().has_record);
                if life.seen.insists == Some(request) && no_tower {
                    let what = format!("node {node} became active without a tower, which was required");
                    self.oracle.violate("order", what);
                }
                if !unlocked {
                    self.oracle.violate("order", format!("node {node} said it was active before it was unlocked"));
                }
                self.count("set-identity done");
            }
            Ok(_) => self.count("stepped down on request"),
            Err(refused) => {
                self.count("set-identity refused");
                if refused.kind == RefusedKind::NotCaughtUp {
                    self.repeat_set_identity(node);
                }
            }
        }
    }

    /// "Keys first, store second": who gave the identity back in the store cannot sign any more.
    pub fn check_let_go(&mut self) {
        for instance in std::mem::take(&mut self.oracle.let_go) {
            let unlocked = self
                .hosts
                .iter()
                .filter_map(|host| host.life.as_ref())
                .any(|life| life.instance == instance && life.vault.is_unlocked());
            if unlocked {
                self.oracle
                    .violate("locked first", format!("{instance} gave the identity back with its keys unlocked"));
            }
        }
    }

    /// Somebody else has voted for this slot: by now the store has it, or the node is not the owner any more.
    pub fn check_behind(&mut self, node: usize, term: Term, slot: Slot) {
        if self.oracle.last_stored() < Some(slot) {
            let since = self.now.saturating_sub(JUDGED_WITHIN);
            self.check_over(node, term, "somebody else votes past its store", since);
        }
    }

    /// The node had time enough to stop being the owner under this term.
    pub fn check_over(&mut self, node: usize, term: Term, why: &'static str, since: Time) {
        // Time in which it was stopped does not count.
        if self.hosts[node].woke_at > since {
            return self.node_after(JUDGED_WITHIN, node, What::OverBy(term, why, self.now));
        }
        let Some(life) = self.hosts[node].life.as_ref() else { return };
        // A store from a backup gives a term twice.
        if self.oracle.active_from(life.instance, term) > since {
            return;
        }
        let machine = life.role.machine();
        if machine.role() == RoleState::Active && machine.term() == Some(term) {
            self.oracle.violate("I7", format!("node {node} stays active under {term}, though {why}"));
        }
    }

    /// Nothing is claimed that could not be used, as far as the node can tell.
    pub fn check_claim(&mut self, node: usize) {
        let Some(life) = self.hosts[node].life.as_ref() else { return };
        let look = life.role.chain_status();
        let near = life.role.machine().caught_up_slots_max();
        let is_behind = !is_near(&look, near) || !is_final(&look);
        // Who owns the identity has beaten in the store just now, and is in touch with the cluster where this node is not.
        let knows_better = |owner: OwnerSign| owner.tip > look.tip + near || owner.finalizes && !look.root_advancing;
        if is_behind {
            self.oracle.violate("order", format!("node {node} claims and has not caught up: {look:?}"));
        } else if !self.chain.needs_us()
            && life.sight.others(&self.chain) == 0
            && !self.begins_now(look.begins)
            && !self.has_halted(&look)
        {
            self.oracle.violate("order", format!("node {node} claims and has heard nothing of the cluster: {look:?}"));
        } else if look.owner.is_some_and(knows_better) {
            self.oracle
                .violate("order", format!("node {node} claims from an owner that follows the cluster: {look:?}"));
        } else if !look.candidate.authorized_voter_held
            && !life.sight.candidate(&self.chain, None).authorized_voter_held
        {
            self.oracle.violate("order", format!("node {node} claims without the key that signs its votes"));
        }
    }

    /// Returns true if the node says that the cluster has halted, and the simulation has halted it.
    fn has_halted(&self, look: &ChainStatus) -> bool {
        look.is_halted && self.unattended.as_ref().is_some_and(|run| self.now < run.halted_until + SECOND)
    }

    /// "From the claim to the first signature there are 30 s, waits that are there for safety not counted."
    pub fn check_patience(&mut self, node: usize) {
        let (now, hold) = (self.now, self.hosts[node].spec.config.chain_tower_hold_slots);
        let Some(life) = self.life(node) else { return };
        let role = life.role.machine().role();
        let (tip, seen) = (life.role.chain_status().tip, &mut life.seen);
        // A newer vote moves the hold a little further.
        let held = seen.source == Some(TowerSource::Chain) && tip < seen.tip_at_claim + hold + 32;
        let waits = matches!(role, RoleState::Acquired | RoleState::Recovered) && !held && tip >= seen.free_from;
        seen.idle_since = seen.idle_since.filter(|_| waits).or(waits.then_some(now));
        if seen.idle_since.is_some_and(|since| now - since > PATIENCE) {
            self.oracle.violate("liveness", format!("node {node} keeps the identity in {role} and does not sign"));
        }
    }

    /// Once its root names another identity for the vote account, an owner votes for nobody.
    pub fn check_named(&mut self, node: usize) {
        let Some(life) = self.hosts[node].life.as_mut() else { return };
        let machine = life.role.machine();
        let named = life.sight.candidate(&self.chain, None).vote_account_node;
        let term = machine.term().filter(|term| named != machine.identity() && life.seen.misnamed != Some(*term));
        if let Some(term) = term {
            life.seen.misnamed = Some(term);
            self.node_after(JUDGED_WITHIN, node, What::OverBy(term, "its vote account is another's", self.now));
        }
    }

    /// A machine that does not believe its store cannot take over: `failover plan` says so, and before somebody needs it.
    pub fn check_told(&mut self, node: usize) {
        let now = self.now;
        let host = &mut self.hosts[node];
        let Some(life) = host.life.as_mut().filter(|_| host.doubts) else { return };
        let machine = life.role.machine();
        let identity = machine.identity().filter(|identity| machine.is_standing_by() && host.memory.doubts(identity));
        let Some(identity) = identity else {
            life.seen.silent_since = None;
            return;
        };
        let known_vote = machine.recovery().newest_vote();
        let plan = machine.plan(&identity, &life.sight.candidate(&self.chain, None), &nothing_wrong(), known_vote);
        if plan.refused.iter().any(|(kind, ..)| *kind == RefusedKind::Quarantined) {
            life.seen.silent_since = None;
        } else if now - *life.seen.silent_since.get_or_insert(now) > TOLD_AFTER {
            let what = format!("node {node} does not believe its store, and its plan does not say so: {plan:?}");
            self.oracle.violate("told", what);
        }
    }

    /// When the keys were unlocked: a claim of this term, a tower that was adopted, and nothing older than was seen (I6).
    pub fn check_unlock(&mut self, node: usize, term: Term) {
        let Some(life) = self.hosts[node].life.as_ref() else { return };
        let (seen, adopted_vote) = (life.seen, life.role.adopted_vote());
        // Votes build on no block: it is the record that binds.
        let bound_by = self.oracle.votes.as_ref().and_then(Votes::bound_until).max(seen.opened);
        let adopted = adopted_vote.map(|block| block.slot).max(bound_by);
        if seen.claimed != Some(term) {
            self.oracle.violate("order", format!("node {node} unlocked {term} and had claimed {:?}", seen.claimed));
        }
        if !seen.prepared {
            self.oracle.violate("order", format!("node {node} unlocked before the tower was adopted"));
        }
        if Some(life.vault.node().pubkey()) != life.role.machine().identity() {
            self.oracle.violate("names", format!("node {node} unlocked under another name"));
        }
        let look = life.role.chain_status();
        let is_heir = life.role.machine().identity() == Some(node::heir());
        self.oracle.unlocked(life.instance, term, self.now);
        let told = seen.vote_at_claim.max(look.own_vote_on_chain).max(look.own_vote_in_gossip).max(seen.in_store);
        let config = &self.hosts[node].spec.config;
        let hold = config.chain_tower_hold_slots;
        // The chain's tower may lack votes that never landed, once they bind no more.
        let outlived = seen.source == Some(TowerSource::Chain) && told.is_some_and(|slot| look.tip >= slot + hold);
        if told > adopted && !outlived {
            self.oracle.violate("I6", format!("node {node} adopted {adopted:?}, and was told of a vote for {told:?}"));
        }
        let after_claim = told.filter(|slot| *slot > seen.tip_at_answer + 2 * config.caught_up_slots_max);
        if let Some(slot) = after_claim.filter(|_| seen.source == Some(TowerSource::Chain)) {
            self.oracle
                .violate("I7", format!("node {node} unlocked, though somebody voted for {slot} after its claim"));
        }
        let on_block =
            adopted_vote.is_none_or(|block| life.sight.bank_hash(block.slot, &self.chain) == Some(block.hash));
        if !on_block && look.tip < seen.free_from {
            let what = format!("node {node} unlocked at {} without the block of {adopted:?}", look.tip);
            self.oracle.violate("order", what);
        }
        if !is_near(&look, config.caught_up_slots_max) || !is_final(&look) {
            self.oracle.violate("order", format!("node {node} unlocked and had not caught up: {look:?}"));
        }
        let held = seen.tip_at_claim + hold;
        if seen.source == Some(TowerSource::Chain) && look.tip < held {
            self.oracle.violate("order", format!("node {node} did not hold the chain's tower: {} < {held}", look.tip));
        }
        if is_heir {
            self.count("takeovers from another identity");
        }
        if self.hosts[node].doubts {
            self.oracle.violate("I6", format!("node {node} unlocked on the word of a store that it does not believe"));
        }
        if seen.went_back {
            self.oracle.violate("I6", format!("node {node} unlocked on the word of a store that went back"));
        }
    }

    /// What a reply has shown to this process (I6).
    pub fn learn_from(&mut self, node: usize, answer: &Result<TxnReply, KvError>) {
        let doubts = self.hosts[node].doubts;
        let Some(life) = self.hosts[node].life.as_mut() else { return };
        let Ok(reply) = answer else { return };
        let shown = (reply.store_id, reply.revision);
        // A read may be stale, so only its repetition through etcd's log can show a rollback.
        if life.seen.is_reading && life.seen.store.is_some_and(|(id, revision)| id == shown.0 && revision > shown.1) {
            return;
        }
        if let Some((id, revision)) = life.seen.store
            && (id != shown.0 || revision > shown.1)
        {
            life.seen.went_back = true;
        }
        life.seen.store = Some(shown);
        life.seen.in_store_before = life.seen.in_store;
        for last_vote in reply.reads.iter().flatten().filter_map(|entry| self.oracle.last_vote_in(entry)) {
            life.saw_vote(last_vote);
            // What a store shows that is not believed may be anybody's.
            if !life.seen.went_back && !doubts {
                life.seen.in_store = life.seen.in_store.max(last_vote);
            }
        }
    }

    /// A person has spoken for the store. That it has lost nothing is believed only where nothing newer was seen, or a tower was forgotten.
    pub fn vouched(&mut self, node: usize, done: Option<bool>, as_it_is: bool) {
        self.count(match done {
            Some(false) => "towers given up",
            Some(true) if as_it_is => "stores vouched for",
            Some(true) => "stores that another owner went on with",
            None => "persons not believed",
        });
        let (went_on, done) = (done == Some(true) && !as_it_is, done.is_some());
        self.hosts[node].doubts &= !done;
        let last_stored = self.oracle.last_stored();
        let Some(life) = self.life(node).filter(|_| done) else { return };
        (life.seen.store, life.seen.went_back) = (None, false);
        // Nothing marks it in the store.
        if went_on {
            (life.seen.in_store, life.seen.in_store_before) = (None, None);
        }
        let seen = life.seen.in_store;
        if as_it_is && last_stored.is_some() && last_stored < seen {
            let what =
                format!("node {node} believes a store that ends with {last_stored:?}, and was shown {seen:?} before");
            self.oracle.violate("I6", what);
        }
    }

    /// Who owns the identity, with the tower of all who owned it before, never meets a vote of theirs that it cannot place.
    pub fn check_doubt(&mut self, node: usize, reason: &str) {
        let owns = self.hosts[node].life.as_ref().is_some_and(|life| Some(life.instance) == self.oracle.owner());
        if owns && !self.oracle.has_broken() && !self.profile.twin {
            self.oracle
                .violate("no false alarm", format!("node {node} owns the identity, and its voter stops: {reason}"));
        }
        self.voter_stopped(node);
    }

    /// It votes no more, so this must not go on.
    pub fn voter_stopped(&mut self, node: usize) {
        let term = self.life(node).and_then(|life| life.role.machine().term());
        if let Some(term) = term {
            self.node_after(JUDGED_WITHIN, node, What::OverBy(term, "its voter has stopped", self.now));
        }
    }

    /// Somebody else has voted past what the store holds (I7). An owner that catches up in time may go on.
    pub fn must_yield(&mut self, node: usize, slot: Slot) {
        let term = self.life(node).and_then(|life| life.role.machine().term());
        if let Some(term) = term.filter(|_| self.oracle.last_stored() < Some(slot)) {
            self.node_after(JUDGED_WITHIN, node, What::Behind(term, slot));
        }
    }
}

/// Or nobody says where the cluster is, and it is waited for this identity.
fn is_near(look: &ChainStatus, near: Slot) -> bool {
    look.slots_behind <= near || look.is_silent && (look.root_needs_us || look.is_halted)
}

/// Blocks become final, or need the identity's votes for it.
fn is_final(look: &ChainStatus) -> bool {
    look.root_advancing || look.root_needs_us || look.is_halted
}

/// What a look at a store shows that can be believed.
fn nothing_wrong() -> StoreFacts {
    StoreFacts {
        owner: None,
        owner_revision: 0,
        has_record: true,
        has_earlier_chain: false,
        last_vote: Some(Slot::MAX / 2),
        builds_on: None,
        watermark: None,
        intent: None,
        beat: 0,
        accepted: false,
        is_sealed: false,
        file: tandem_role::event::FileFacts::Nothing,
    }
}

/// An owner asks the store before it gives up, and the store may take as long as a write may.
const JUDGED_WITHIN: Time = 8 * SECOND;
/// 30 s by the slowest of the clocks, and the stops that nobody counts.
const PATIENCE: Time = 60 * SECOND;
/// Several looks of a standby at its store, and the longest that one takes.
const TOLD_AFTER: Time = 10 * SECOND;
/// As many votes as fill the threshold's depth.
const UNSIGNED_MAX: u32 = 8;

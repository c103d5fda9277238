//! Runs a simulated node's role driver, implements its I/O, and passes its effects to the oracles.

use {
    crate::{
        chain::{self, Chain},
        node::{ERRANDS, Host, Spec, wall},
        profile::Weight,
        promise::{Inbox, lane_of},
        sight::Sight,
        wire::{ProducerInput, RoleInput},
        world::{MS, SECOND, SLOT, What, World},
    },
    std::time::Duration,
    tandem_env::exit::Failure,
    tandem_failover::{
        AutoSetup, Errand, Hint, RolePort, RoleShell, VoterInput,
        orders::{PromiseInput, StoreCommand},
    },
    tandem_fence::kv::WatchEvent,
    tandem_identity::Permit,
    tandem_role::{
        ExitStatus,
        event::{
            Candidate, ChainStatus, Event, HandoverReport, LeaderSchedule, Refused, RequestId, RoleState, TowerSource,
            Transition,
        },
        vote_log::BlockSample,
    },
    tandem_tower_storage::{StoredTower, Tower},
    tandem_types::{Keypair, Pubkey, Signer, Slot, Term, Tick, UnixMillis},
    tandem_vote::Adopted,
};

/// The simulated I/O of the role driver. It collects effects, which are performed after the driver returns.
pub struct Wires<'a> {
    chain: &'a Chain,
    sight: &'a Sight,
    wall: UnixMillis,
    spec: &'a Spec,
    met: &'a mut Option<Pubkey>,
    /// The number of background requests that wait in each lane.
    waiting: [usize; 5],
    said: Vec<Said>,
}

const ERRANDS_WAITING_MAX: usize = 4;

enum Said {
    Post(What),
    Adopted(TowerSource),
    /// The node sends a claim, which compares the owner record of this term. So does the next variant's request.
    Claims(Term),
    Asks(Term),
    Unlocked(Permit),
    SpeaksAs(Pubkey),
    Transition(Transition),
    Alarm,
    Count(&'static str),
    /// The answer to an operator's request, and whether the keys were unlocked at that moment.
    Answer(RequestId, Result<HandoverReport, Refused>, bool),
    End(ExitStatus),
}

impl Wires<'_> {
    fn post(&mut self, what: What) -> Result<(), Failure> {
        self.said.push(Said::Post(what));
        Ok(())
    }
}

impl RolePort for Wires<'_> {
    fn wall_clock(&self) -> UnixMillis {
        self.wall
    }

    fn tip(&self) -> Slot {
        self.sight.tip(self.chain)
    }

    fn candidate(&self, with: Option<&Keypair>) -> Candidate {
        self.sight.candidate(self.chain, with.map(Signer::pubkey).as_ref())
    }

    fn adopted(&self, stored: &StoredTower) -> Adopted {
        self.sight.adopted(stored, self.chain)
    }

    fn chain_tower(&self) -> Result<(Adopted, Tower), String> {
        self.sight.chain_tower(self.chain)
    }

    /// Starts watching the vote store of `identity`, as `wiring/failover.rs` in `crates/node` does.
    fn meet(&mut self, identity: Pubkey) -> Result<Option<AutoSetup>, Failure> {
        let vault = &self.sight.vault;
        if self.spec.auto.is_some() {
            vault.take_up_identity(&identity);
        }
        *self.met = Some(identity);
        Ok(Some(self.spec.auto_setup()))
    }

    fn store(&mut self, command: StoreCommand) -> Result<(), Failure> {
        match &command {
            StoreCommand::Claim { term_seen, .. } => self.said.push(Said::Claims(*term_seen)),
            StoreCommand::WriteIntent { term_seen, .. } => self.said.push(Said::Asks(*term_seen)),
            StoreCommand::AdoptChainTower { .. } => self.said.push(Said::Adopted(TowerSource::Chain)),
            _other => {}
        }
        self.post(What::Promise(Inbox::Order(PromiseInput::Store(command))))
    }

    fn errand(&mut self, errand: Errand) -> bool {
        let lane = lane_of(&errand);
        let room = if lane == ERRANDS { ERRANDS_WAITING_MAX } else { 1 };
        let whose = self.met.filter(|_| self.waiting[lane] < room);
        if let Some(identity) = whose {
            self.waiting[lane] += 1;
            self.said.push(Said::Post(What::Promise(Inbox::Errand(Box::new(errand), identity))));
        }
        whose.is_some()
    }

    fn tell_voter(&mut self, input: VoterInput) -> Result<(), Failure> {
        self.post(What::Voter(input))
    }

    fn allow_lead(&mut self, identity: Pubkey, permit: Permit, after: Option<Slot>) -> Result<(), Failure> {
        self.said.push(Said::Unlocked(permit.clone()));
        self.post(What::Producer(ProducerInput::Allow { identity, permit, after }))
    }

    fn halt_lead(&mut self, abandon: bool) -> Result<(), Failure> {
        self.post(What::Producer(ProducerInput::Halt { abandon }))
    }

    fn speaks_as(&mut self, node: Pubkey) -> Result<(), Failure> {
        self.said.push(Said::SpeaksAs(node));
        Ok(())
    }

    fn announce(&mut self) -> Result<(), Failure> {
        Ok(())
    }

    fn phase(&mut self, _name: &'static str) {}

    fn transition(&mut self, transition: Transition) {
        self.said.push(Said::Transition(transition));
    }

    fn alarm(&mut self, _now: Tick, _reason: String) {
        self.said.push(Said::Alarm);
    }

    fn count(&mut self, what: &'static str) {
        self.said.push(Said::Count(what));
    }

    fn answer(&mut self, request: RequestId, outcome: Result<HandoverReport, Refused>) {
        self.said.push(Said::Answer(request, outcome, self.sight.vault.is_unlocked()));
    }

    fn end(&mut self, status: ExitStatus, _reason: String) {
        self.said.push(Said::End(status));
    }
}

impl World {
    /// Calls `act` on a node's role driver, and performs the resulting effects.
    pub fn role(&mut self, node: usize, act: impl FnOnce(&mut RoleShell, Tick, &mut Wires<'_>) -> Result<(), Failure>) {
        let (now, skew) = (self.now, self.hosts[node].wall_skew_ms);
        let Host { life: Some(life), spec, .. } = &mut self.hosts[node] else { return };
        let tick = life.tick(now);
        let mut wires = Wires {
            chain: &self.chain,
            sight: &life.sight,
            wall: wall(now, skew),
            spec,
            met: &mut life.met,
            waiting: life.lanes.each_ref().map(|lane| lane.inbox.len()),
            said: Vec::new(),
        };
        let done = act(&mut life.role, tick, &mut wires);
        let forgotten = !life.role.is_asked() && life.role.keys_in_hand() > 0;
        for said in wires.said {
            self.role_said(node, said);
        }
        if forgotten {
            self.oracle.violate("keys", format!("node {node} keeps a key that came with an answered request"));
        }
        if let Err(failure) = done {
            self.oracle.violate("names", format!("node {node}: the role driver failed: {failure}"));
        }
        self.arm_role(node);
    }

    /// Gives a node's role driver an input from another stage.
    pub fn role_take(&mut self, node: usize, input: RoleInput) {
        match input {
            RoleInput::Event(event) => self.role_event(node, event),
            RoleInput::Claimed(claim) => {
                if let Some(life) = self.life(node) {
                    (life.seen.claimed, life.seen.prepared, life.seen.source) = (Some(claim.term), false, None);
                    life.seen.tip_at_answer = life.role.chain_status().tip;
                }
                self.role(node, |shell, now, port| shell.claimed(now, *claim, port));
            }
            RoleInput::Prepared(prepared) => {
                if let Some(life) = self.life(node) {
                    life.seen.free_from = prepared.free_from;
                }
                self.role(node, |shell, now, port| shell.prepared(now, prepared, port));
            }
            RoleInput::ProducerHalted => self.role_event(node, Event::LeaderSlotDone),
            RoleInput::Failover(input) => self.role(node, |shell, now, port| shell.hint(now, input, port)),
        }
    }

    /// Notes an event for the oracles, and gives it to a node's role driver.
    pub fn role_event(&mut self, node: usize, event: Event) {
        if let Event::VoteReleased | Event::VoteUnreleased { .. } = &event {
            self.vote_signed(node, matches!(event, Event::VoteReleased));
        }
        if let Event::StoreQuarantined { .. } = &event {
            self.count("quarantines");
            self.hosts[node].doubts = true;
            if let Some(life) = self.life(node) {
                life.seen.in_store = life.seen.in_store_before;
            }
            if !self.oracle.has_broken() {
                self.oracle.violate("no false alarm", format!("node {node} doubts a store that is sound: {event:?}"));
            }
        }
        self.role(node, |shell, now, port| shell.event(now, event, port));
    }

    fn arm_role(&mut self, node: usize) {
        let now = self.now;
        let Some(life) = self.life(node) else { return };
        let tick = life.tick(now);
        let Some(deadline) = life.role.next_deadline(tick) else { return };
        let at = life.time_of(deadline).max(now + MS);
        if life.timers[0].is_none_or(|armed| at < armed) {
            life.timers[0] = Some(at);
            self.node_after(at - now, node, What::RoleTimer);
        }
    }

    /// Fires the timer of a node's role driver, if it is due.
    pub fn role_timer(&mut self, node: usize) {
        let now = self.now;
        if !self.life(node).is_some_and(|life| life.takes_timer(0, now)) {
            return;
        }
        self.role(node, |shell, now, port| {
            shell.keep_watch(now, port)?;
            shell.timer(now, port)
        });
    }

    /// Reports a node's chain status to its role driver, and schedules the next poll in 100 ms.
    pub fn look(&mut self, node: usize) {
        self.node_after(100 * MS, node, What::Look);
        self.ask_for_more(node);
        let (now, is_cut) = (self.now, self.hosts[node].cluster_cut);
        let Some(life) = self.hosts[node].life.as_mut() else { return };
        let tick = life.tick(now);
        let (adopted, owner) = (life.role.adopted_vote(), life.role.owner_sign(tick));
        let status = match &self.alpenglow {
            None => {
                let is_heard = life.sight.others(&self.chain) > 0;
                life.sight.status(tick, &self.chain, adopted, owner, (is_heard, is_heard), false)
            }
            Some(cluster) => {
                let is_answered = life.asks_since.is_some_and(|since| now - since >= SECOND);
                let status = life.sight.status(tick, &self.chain, adopted, owner, (!is_cut, is_answered), true);
                ChainStatus {
                    is_indispensable: self.profile.weight == Weight::Needed,
                    own_vote_on_chain: cluster.own_paid(status.tip),
                    ..status
                }
            }
        };
        let own_block = status.begins.then(|| life.sight.newest_block(|slot| self.profile.leads(slot))).flatten();
        let own_slots = (0..64).filter(|bit| self.profile.leads(status.tip + 1 + bit)).map(|bit| 1 << bit).sum();
        let schedule = LeaderSchedule { own_slots, slot_time: Duration::from_nanos(SLOT) };
        let status = ChainStatus { own_block, schedule, ..status };
        life.saw_vote(status.own_vote_on_chain);
        self.sample_votes(node);
        self.check_patience(node);
        self.check_told(node);
        self.check_named(node);
        self.role(node, |shell, now, port| {
            shell.look(now, status, port)?;
            shell.keep_watch(now, port)
        });
    }

    /// Reports whether the newest confirmed block has our vote, as `stages/role/health.rs` in `crates/node` does.
    fn sample_votes(&mut self, node: usize) {
        let Some(life) = self.hosts[node].life.as_mut().filter(|life| life.sight.confirmed > life.sampled.0) else {
            return;
        };
        let slot = life.sight.confirmed;
        let (has_vote, last_vote) = match &self.alpenglow {
            Some(cluster) => (cluster.rewards_own_vote(slot), cluster.own_paid(slot)),
            None => {
                let block = self.chain.find(&chain::key(slot));
                let landed = block.and_then(|block| self.chain.own_landed(block).last_voted_slot());
                (Some(landed > life.sampled.1), landed)
            }
        };
        life.sampled = (slot, last_vote);
        let (is_own, is_alpenglow) = (self.profile.leads(slot), self.alpenglow.is_some());
        if let Some(has_vote) = has_vote {
            life.role.note_block(BlockSample { slot, is_own, has_vote, last_vote, is_alpenglow, can_count: true });
        }
    }

    /// Delivers an etcd watch event to a node's role driver.
    pub fn watch_event(&mut self, node: usize, event: WatchEvent) {
        // A secondary watches nothing until it knows the staked identity.
        let Some(identity) = self.life(node).and_then(|life| life.met) else { return };
        let Some(watched) = self.oracle.watched(&identity) else { return };
        for hint in watched.hints(event) {
            match hint {
                Hint::Failover(input) => self.role(node, |shell, now, port| shell.hint(now, input, port)),
                Hint::Event(event) => self.role_event(node, *event),
            }
        }
    }

    fn role_said(&mut self, node: usize, said: Said) {
        match said {
            Said::Post(what) => {
                if let What::Voter(VoterInput::Prepare(_)) = &what
                    && let Some(life) = self.life(node)
                {
                    life.seen.prepared = true;
                }
                self.post(node, what);
            }
            Said::Adopted(source) => {
                self.count("towers from the chain");
                if let Some(life) = self.life(node) {
                    life.seen.source = Some(source);
                }
            }
            Said::Asks(term) => self.check_takeover(node, term),
            Said::Claims(term) => {
                self.check_takeover(node, term);
                // Votes that the node sees after this are checked when it unlocks its keys.
                let Some(life) = self.life(node) else { return };
                let look = life.role.chain_status();
                life.seen.vote_at_claim = look.own_vote_on_chain.max(look.own_vote_in_gossip);
                life.seen.tip_at_claim = look.tip;
                life.seen.claim_out = true;
                self.check_claim(node);
                // An operator who migrates stops the old validator first.
                self.before = None;
            }
            Said::Unlocked(permit) => self.check_unlock(node, permit.term()),
            Said::SpeaksAs(name) => {
                let Some(life) = self.life(node) else { return };
                if Some(name) != life.role.machine().identity() && life.vault.is_unlocked() {
                    self.oracle.violate("locked first", format!("node {node} speaks as another while unlocked"));
                }
            }
            Said::Alarm => {
                self.count("alarms");
                if !self.oracle.has_broken() && !self.profile.twin {
                    self.oracle
                        .violate("no false alarm", format!("node {node} takes its own identity's votes for a twin's"));
                }
            }
            Said::Count("automatic_promotions") => self.count("automatic promotions begun"),
            // The other events are counted where they arrive.
            Said::Count(_) => {}
            Said::Answer(request, outcome, unlocked) => self.answered(node, request, outcome, unlocked),
            Said::End(status) => {
                self.note(node, "exit", u64::from(status.code()));
                self.count("exits");
                if self.hosts[node].life.as_ref().is_some_and(|life| life.vault.is_unlocked()) {
                    self.oracle.violate("locked first", format!("node {node} ended with its keys unlocked"));
                }
                self.end(node);
            }
            Said::Transition(transition) => {
                self.note(node, &transition.to_string(), transition.term.map_or(0, |term| term.0));
                match (transition.from, transition.to) {
                    (RoleState::CaughtUp, RoleState::Active) => self.count("takeovers"),
                    (RoleState::Active, RoleState::Locked) => self.count("stopped at once (fenced, store lost)"),
                    (RoleState::Active, RoleState::HaltLead) => self.count("polite step-downs"),
                    _other => {}
                }
            }
        }
    }
}

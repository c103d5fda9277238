//! Runs a simulated node's role driver, which decides whether the node votes or stands by, and checks its effects.

mod effects;

use {
    crate::{
        chain,
        chain::Chain,
        event::NodeEvent,
        messages::{BACKGROUND, FiberInput, ProducerInput, RoleInput, lane_of},
        node::{Host, Spec, wall},
        profile::Weight,
        time::{MS, SECOND},
        view::NodeView,
        world::World,
    },
    std::time::Duration,
    tandem_env::exit::Failure,
    tandem_failover::{
        AutoSetup, BackgroundRequest, Hint, RoleCounter, RoleDriver, RoleIo, VoterInput,
        inputs::{StoreCommand, VotingInput},
    },
    tandem_fence::{
        kv::WatchEvent,
        tower::{StoredTower, decision::Tower},
    },
    tandem_identity::{Key, Permit},
    tandem_monitor::{
        chain::{Candidate, ChainStatus, LeaderSchedule},
        vote_log::BlockSample,
    },
    tandem_role::{
        ExitStatus,
        event::{Event, HandoverReport, RequestId, RoleRefusal, TowerSource, Transition},
    },
    tandem_types::{MonoTime, Pubkey, Slot, Term, UnixMillis},
    tandem_vote::AdoptedTower,
};

/// The simulated I/O of a node's failover logic (the role driver). Effects are queued until the driver returns.
pub struct SimIo<'a> {
    chain: &'a Chain,
    view: &'a NodeView,
    wall: UnixMillis,
    spec: &'a Spec,
    watched: &'a mut Option<Pubkey>,
    /// The number of background requests that are queued for each of the node's fibers.
    waiting: [usize; 5],
    output: Vec<Output>,
}

const BACKGROUND_WAITING_MAX: usize = 4;

enum Output {
    Post(NodeEvent),
    Adopted(TowerSource),
    /// The node tries to take the identity from the machine that owns it in this term, without asking for a handover.
    Claims(Term),
    Asks(Term),
    Unlocked(Permit),
    GossipsAs(Pubkey),
    Transition(Transition),
    Alarm,
    Count(RoleCounter),
    /// The answer to an operator's request, and whether the node could sign for the identity at that moment.
    Answer(RequestId, Result<HandoverReport, RoleRefusal>, bool),
    End(ExitStatus),
}

impl SimIo<'_> {
    fn post(&mut self, what: NodeEvent) -> Result<(), Failure> {
        self.output.push(Output::Post(what));
        Ok(())
    }
}

impl RoleIo for SimIo<'_> {
    fn wall_clock(&self) -> UnixMillis {
        self.wall
    }

    fn tip(&self) -> Slot {
        self.view.tip(self.chain)
    }

    fn candidate(&self, with: Option<&Key>) -> Candidate {
        self.view.candidate(self.chain, with.map(Key::pubkey).as_ref())
    }

    fn adopted(&self, stored: &StoredTower) -> AdoptedTower {
        self.view.adopted(stored, self.chain)
    }

    fn chain_tower(&self) -> Result<(AdoptedTower, Tower), String> {
        self.view.chain_tower(self.chain)
    }

    /// Starts watching the vote store of `identity`, as `wiring/failover.rs` in `crates/node` does.
    fn watch_identity(&mut self, identity: Pubkey) -> Result<Option<AutoSetup>, Failure> {
        let keyring = &self.view.keyring;
        if self.spec.auto.is_some() {
            keyring.select_identity(&identity);
        }
        *self.watched = Some(identity);
        Ok(Some(self.spec.auto_setup()))
    }

    fn store(&mut self, command: StoreCommand) -> Result<(), Failure> {
        match &command {
            StoreCommand::Claim { claim, .. } => self.output.push(Output::Claims(claim.term_seen)),
            StoreCommand::WriteIntent { claim, .. } => self.output.push(Output::Asks(claim.term_seen)),
            StoreCommand::AdoptChainTower { .. } => self.output.push(Output::Adopted(TowerSource::Chain)),
            _other => {}
        }
        self.post(NodeEvent::Voting(FiberInput::Order(VotingInput::Store(command))))
    }

    fn request(&mut self, request: BackgroundRequest) -> bool {
        let lane = lane_of(&request);
        let room = if lane == BACKGROUND { BACKGROUND_WAITING_MAX } else { 1 };
        let key_owner = self.watched.filter(|_| self.waiting[lane] < room);
        if let Some(identity) = key_owner {
            self.waiting[lane] += 1;
            self.output
                .push(Output::Post(NodeEvent::Voting(FiberInput::BackgroundRequest(Box::new(request), identity))));
        }
        key_owner.is_some()
    }

    fn send_to_voter(&mut self, input: VoterInput) -> Result<(), Failure> {
        self.post(NodeEvent::Voter(input))
    }

    fn allow_lead(&mut self, identity: Pubkey, permit: Permit, after: Option<Slot>) -> Result<(), Failure> {
        self.output.push(Output::Unlocked(permit.clone()));
        self.post(NodeEvent::Producer(ProducerInput::Allow { identity, permit, after }))
    }

    fn halt_lead(&mut self, abandon: bool) -> Result<(), Failure> {
        self.post(NodeEvent::Producer(ProducerInput::Halt { abandon }))
    }

    fn set_gossip_identity(&mut self, node: Pubkey) -> Result<(), Failure> {
        self.output.push(Output::GossipsAs(node));
        Ok(())
    }

    fn announce(&mut self) -> Result<(), Failure> {
        Ok(())
    }

    fn phase(&mut self, _name: &'static str) {}

    fn transition(&mut self, transition: Transition) {
        self.output.push(Output::Transition(transition));
    }

    fn alarm(&mut self, _now: MonoTime, _reason: String) {
        self.output.push(Output::Alarm);
    }

    fn count(&mut self, counter: RoleCounter) {
        self.output.push(Output::Count(counter));
    }

    fn answer(&mut self, request: RequestId, outcome: Result<HandoverReport, RoleRefusal>) {
        self.output.push(Output::Answer(request, outcome, self.view.keyring.is_unlocked()));
    }

    fn end(&mut self, status: ExitStatus, _reason: String) {
        self.output.push(Output::End(status));
    }
}

impl World {
    /// Calls `act` on a node's failover logic (the role driver), and performs the resulting effects.
    pub fn role(
        &mut self,
        node: usize,
        act: impl FnOnce(&mut RoleDriver, MonoTime, &mut SimIo<'_>) -> Result<(), Failure>,
    ) {
        let (now, skew) = (self.now, self.hosts[node].wall_skew_ms);
        let Host { process: Some(process), spec, .. } = &mut self.hosts[node] else { return };
        let mono = process.mono(now);
        let mut io = SimIo {
            chain: &self.chain,
            view: &process.view,
            wall: wall(now, skew),
            spec,
            watched: &mut process.watched,
            waiting: process.lanes.each_ref().map(|lane| lane.inbox.len()),
            output: Vec::new(),
        };
        let done = act(&mut process.role, mono, &mut io);
        let forgotten = !process.role.has_pending_request() && process.role.pending_key_count() > 0;
        for output in io.output {
            self.perform_role(node, output);
        }
        if forgotten {
            self.oracle.violate("keys", format!("node {node} keeps a key that came with an answered request"));
        }
        if let Err(failure) = done {
            self.oracle.violate("names", format!("node {node}: the role driver failed: {failure}"));
        }
        self.arm_role(node);
    }

    /// Passes a message from another stage of a node to its failover logic (the role driver).
    pub fn role_take(&mut self, node: usize, input: RoleInput) {
        match input {
            RoleInput::Event(event) => self.role_event(node, event),
            RoleInput::Claimed(claim) => {
                if let Some(process) = self.process(node) {
                    (process.seen.claimed, process.seen.prepared, process.seen.source) =
                        (Some(claim.term), false, None);
                    process.seen.is_silenced &= process.role.machine().is_standing_by();
                    process.seen.tip_at_answer = process.role.chain_status().tip;
                }
                self.role(node, |driver, now, io| driver.claimed(now, *claim, io));
            }
            RoleInput::Prepared(prepared) => {
                if let Some(process) = self.process(node) {
                    process.seen.free_from = prepared.free_from;
                }
                self.role(node, |driver, now, io| driver.prepared(now, prepared, io));
            }
            RoleInput::ProducerHalted => self.role_event(node, Event::LeaderSlotDone),
            RoleInput::Failover(input) => self.role(node, |driver, now, io| driver.hint(now, input, io)),
        }
    }

    /// Passes an event to a node's failover logic (the role driver), and notes it for the invariant checks.
    pub fn role_event(&mut self, node: usize, event: Event) {
        if let Event::VoteReleased | Event::VoteUnreleased { .. } = &event {
            self.vote_signed(node, matches!(event, Event::VoteReleased));
        }
        if let Event::StoreQuarantined { .. } = &event {
            self.count("quarantines");
            self.hosts[node].doubts = true;
            if let Some(process) = self.process(node) {
                process.seen.in_store = process.seen.in_store_before;
            }
            if !self.oracle.has_lost_history() {
                self.oracle.violate("no false alarm", format!("node {node} doubts a store that is sound: {event:?}"));
            }
        }
        self.role(node, |driver, now, io| driver.event(now, event, io));
    }

    fn arm_role(&mut self, node: usize) {
        let now = self.now;
        let Some(process) = self.process(node) else { return };
        let mono = process.mono(now);
        let Some(deadline) = process.role.next_deadline(mono) else { return };
        let at = process.time_of(deadline).max(now + MS);
        if process.timers[0].is_none_or(|armed| at < armed) {
            process.timers[0] = Some(at);
            self.node_after(at - now, node, NodeEvent::RoleTimer);
        }
    }

    /// Fires the timer of a node's failover logic (the role driver), if it is due.
    pub fn role_timer(&mut self, node: usize) {
        let now = self.now;
        if !self.process(node).is_some_and(|process| process.takes_timer(0, now)) {
            return;
        }
        self.role(node, |driver, now, io| {
            driver.poll_failover(now, io)?;
            driver.timer(now, io)
        });
    }

    /// Reports a node's view of the chain to its failover logic, and schedules the next report in 100 ms.
    pub fn poll(&mut self, node: usize) {
        self.node_after(100 * MS, node, NodeEvent::Poll);
        self.ask_for_more(node);
        let (now, is_cut) = (self.now, self.hosts[node].cluster_cut);
        let Some(process) = self.hosts[node].process.as_mut() else { return };
        let mono = process.mono(now);
        let (adopted, owner) = (process.role.adopted_vote(), process.role.owner_heartbeat(mono));
        let status = match &self.alpenglow {
            None => {
                let is_heard = process.view.others(&self.chain) > 0;
                process.view.status(mono, &self.chain, adopted, owner, (is_heard, is_heard), false)
            }
            Some(cluster) => {
                let is_answered = process.asks_since.is_some_and(|since| now - since >= SECOND);
                let status = process.view.status(mono, &self.chain, adopted, owner, (!is_cut, is_answered), true);
                ChainStatus {
                    is_indispensable: self.profile.weight == Weight::Needed,
                    own_vote_on_chain: cluster.own_paid(status.tip),
                    ..status
                }
            }
        };
        let own_block = status.begins.then(|| process.view.newest_block(|slot| self.profile.leads(slot))).flatten();
        let own_slots = (0..64).filter(|bit| self.profile.leads(status.tip + 1 + bit)).map(|bit| 1 << bit).sum();
        let schedule = LeaderSchedule { own_slots, slot_time: Duration::from_nanos(self.chain.slot_time) };
        let status = ChainStatus { own_block, schedule, ..status };
        process.saw_vote(status.own_vote_on_chain);
        self.sample_votes(node);
        self.check_signs_in_time(node);
        self.check_reported(node);
        self.check_named(node);
        self.role(node, |driver, now, io| {
            driver.poll(now, status, io)?;
            driver.poll_failover(now, io)
        });
    }

    /// Reports whether the newest confirmed block has our vote, as `stages/role/health.rs` in `crates/node` does.
    fn sample_votes(&mut self, node: usize) {
        let Some(process) =
            self.hosts[node].process.as_mut().filter(|process| process.view.confirmed > process.sampled.0)
        else {
            return;
        };
        let slot = process.view.confirmed;
        let losses = self.overlapping.as_ref().map(|run| &run.losses);
        let is_omitted = losses.is_some_and(|losses| losses.omits(slot));
        let (has_vote, last_vote) = match &self.alpenglow {
            Some(cluster) => {
                (cluster.rewards_own_vote(slot).map(|is_sent| is_sent && !is_omitted), cluster.own_paid(slot))
            }
            None => {
                let block = self.chain.find(&chain::key(slot));
                let landed = block.and_then(|block| self.chain.own_landed(block).last_voted_slot());
                (Some(landed > process.sampled.1), landed)
            }
        };
        process.sampled = (slot, last_vote);
        let (is_own, is_alpenglow) = (self.profile.leads(slot), self.alpenglow.is_some());
        if let Some(has_vote) = has_vote {
            let leader = losses.map_or(slot / 4 % chain::OTHERS as u64, |losses| losses.leader(slot));
            let (leader, is_rewarded) = ([leader as u8; 32].into(), is_alpenglow.then_some(has_vote));
            process.role.note_block(BlockSample {
                slot,
                leader,
                is_rewarded,
                is_own,
                has_vote,
                last_vote,
                is_alpenglow,
                can_count: true,
            });
        }
    }

    /// Delivers an etcd watch event to a node's failover logic (the role driver).
    pub fn watch_event(&mut self, node: usize, event: WatchEvent) {
        // A secondary watches nothing until it knows the staked identity.
        let Some(identity) = self.process(node).and_then(|process| process.watched) else { return };
        let Some(watched) = self.oracle.watched(&identity) else { return };
        for hint in watched.hints(event) {
            match hint {
                Hint::Failover(input) => self.role(node, |driver, now, io| driver.hint(now, input, io)),
                Hint::Event(event) => self.role_event(node, *event),
            }
        }
    }
}

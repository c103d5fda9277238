//! The simulator's scheduler: one queue of events in true time, from which each node's clock is derived. Every message
//! has a delay, every change is an event, and all randomness comes from the seed.

mod event;
mod setup;
mod store;

pub use event::{Event, What};

use {
    self::event::Queued,
    crate::{
        alpenglow::Cluster,
        chain::Chain,
        etcd::{Etcd, Space},
        fiber::{Answer, Ask, Out},
        loner::{LONER, Loner},
        memo::Memo,
        node::{self, FiberState, Host, Lane, Life, RECORDS},
        oracle::Oracle,
        profile::Profile,
        rng::Rng,
        unattended::Unattended,
        wire::{ProducerInput, TowerInput},
    },
    std::collections::{BTreeMap, BinaryHeap},
    tandem_fence::{kv::KvError, records::OwnerRecord},
    tandem_tower_storage::StoredTower,
    tandem_types::Slot,
};

/// The true time in nanoseconds since the start of the simulation.
pub type Time = u64;

pub const MS: Time = 1_000_000;
pub const SECOND: Time = 1_000 * MS;
pub const SLOT: Time = 400 * MS;

pub struct World {
    pub now: Time,
    queue: BinaryHeap<Queued>,
    order: u64,
    pub rng: Rng,
    pub profile: Profile,
    pub hosts: Vec<Host>,
    pub etcd: Etcd,
    pub chain: Chain,
    /// The other validators, if the cluster runs Alpenglow.
    pub alpenglow: Option<Cluster>,
    /// The pre-migration validator, which votes on a private fork until the first machine claims the identity.
    pub before: Option<Loner>,
    /// A process with a store of its own that votes while the machines do.
    pub twin: Option<Loner>,
    /// The state of a run in which no operator helps, if this is one.
    pub unattended: Option<Unattended>,
    pub oracle: Oracle,
    pub owner_record: Memo<OwnerRecord>,
    /// The decoded stored towers of the vote account's first and next identity.
    pub towers: [Memo<StoredTower>; 2],
    pub counts: BTreeMap<&'static str, u64>,
    /// The time at which the fault phase ended, if it has.
    pub healed_at: Option<Time>,
    pub gossip_cut: bool,
    /// Whether etcd's replies, requests and watch events are being lost or delayed, until `Event::Calm`.
    pub storm: bool,
    /// Two etcd members are gone for good, and the pair has not been rescued yet.
    pub is_quorum_lost: bool,
    pub done: bool,
    pub votes_at_heal: usize,
    /// The cluster's root at the last check, and the time at which it last advanced.
    pub rooted: (Slot, Time),
    /// The time from which the liveness deadline counts, because the faults are over and the cluster roots again.
    pub sound_since: Time,
    next_call: u64,
    last_post: Vec<Time>,
    hash: u64,
    pub log: Option<Vec<String>>,
}

impl World {
    /// Runs the simulation to its end, or to the first violation.
    pub fn run(&mut self) {
        while !self.done && self.oracle.found.is_empty() {
            let Some(Queued { at, event, .. }) = self.queue.pop() else { break };
            self.now = self.now.max(at);
            self.take(*event);
        }
        self.oracle.judge(&self.chain);
        let blocks = self.oracle.slots_led.len() as u64;
        *self.counts.entry("own blocks").or_default() += blocks;
        *self.counts.entry("forks").or_default() += self.chain.forks;
        *self.counts.entry("reorgs").or_default() += self.chain.reorgs;
    }

    /// Returns the hash of the trace so far, which is the same in every run of a seed.
    pub fn fingerprint(&self) -> u64 {
        self.hash
    }

    /// Increments the named event counter.
    pub fn count(&mut self, what: &'static str) {
        *self.counts.entry(what).or_default() += 1;
    }

    /// Adds an event to the trace, whose hash shows that a seed always gives the same run.
    pub fn note(&mut self, node: usize, what: &str, number: u64) {
        let mut hash = self.hash;
        let numbers = [self.now, node as u64, number];
        for byte in what.bytes().chain(numbers.iter().flat_map(|number| number.to_le_bytes())) {
            hash = (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3);
        }
        self.hash = hash;
        let millis = self.now as f64 / MS as f64;
        if let Some(log) = &mut self.log {
            log.push(format!("{millis:11.3} node {node} {what} {number}"));
        }
    }

    /// Schedules an event at a true time. Events of the same time keep their order.
    pub fn at(&mut self, at: Time, event: Event) {
        self.order += 1;
        self.queue.push(Queued { at, order: self.order, event: Box::new(event) });
    }

    /// Schedules an event `span` nanoseconds from now.
    pub fn after(&mut self, span: Time, event: Event) {
        self.at(self.now + span, event);
    }

    /// Schedules an event for a node's current process. It is dropped if that process exits first.
    pub fn node_after(&mut self, span: Time, node: usize, what: What) {
        let life = self.hosts[node].lives;
        self.after(span, Event::Node { node, life, what });
    }

    /// Sends a message between two stages of a node, in order and with a short random delay.
    pub fn post(&mut self, node: usize, what: What) {
        let mut delay = self.rng.between(5_000, 120_000);
        if self.rng.permille(3) {
            delay += self.rng.below(30 * MS);
        }
        let at = (self.now + delay).max(self.last_post[node]);
        self.last_post[node] = at;
        let life = self.hosts[node].lives;
        self.at(at, Event::Node { node, life, what });
    }

    /// Returns a node's running process, if it has one.
    pub fn life(&mut self, node: usize) -> Option<&mut Life> {
        self.hosts[node].life.as_mut()
    }

    fn take(&mut self, event: Event) {
        match event {
            Event::Node { node, life, what } => {
                if self.hosts[node].stopped_until.is_some() {
                    self.hosts[node].deferred.push(Event::Node { node, life, what });
                } else if self.hosts[node].lives == life && self.hosts[node].life.is_some() {
                    self.step(node, what);
                }
            }
            Event::Arrives { node, life, call, store, txn } => self.arrives(node, life, call, store, txn),
            Event::Other { other, news } => match self.unattended.as_ref().map(|run| run.halted_until) {
                Some(until) if until > self.now => self.at(until, Event::Other { other, news }),
                Some(_) | None => self.other(other, news),
            },
            Event::Act(action) => self.act(action),
            Event::Maintain(job) => self.maintain(job),
            Event::Slot(slot) => self.slot(slot),
            Event::VoteAtCluster(key, tower, by) => {
                self.chain.take_vote(key, *tower);
                self.gossip(None, key, by);
            }
            Event::Twin => self.begin_twin(),
            Event::LoseAll => self.lose_all(),
            Event::Hears { node, block } => {
                self.node_after(0, node, What::Vote(TowerInput::Seen { block, by: LONER }));
            }
            Event::Boot { node } => self.boot(node),
            Event::Continue { node } => self.carry_on(node),
            Event::EtcdLink { node } => {
                self.hosts[node].etcd_cut = None;
                self.gap(node);
            }
            Event::ClusterLink { node } => self.hosts[node].cluster_cut = false,
            Event::GossipLink => self.gossip_cut = false,
            Event::Space => self.etcd.space = Space::Enough,
            Event::Calm => self.storm = false,
            Event::Chaos => self.chaos(),
            Event::Operator => self.operator(),
            Event::Backup => self.backup(),
            Event::Lease => {
                self.after(SECOND, Event::Lease);
                while let Some(event) = self.etcd.expire(self.now) {
                    self.watched(event);
                }
            }
            Event::Heal => self.heal(),
            Event::Monitor => self.monitor(),
        }
    }

    fn step(&mut self, node: usize, what: What) {
        match what {
            What::Role(input) => self.role_take(node, input),
            What::Vote(input) => self.vote_take(node, input),
            What::Heard(heard) => self.hear(node, heard),
            What::Voter(input) => self.voter_take(node, input),
            What::Producer(input) => self.producer_take(node, input),
            What::Promise(input) => {
                let Some(life) = self.life(node) else { return };
                let lane = input.lane();
                let Lane { state, inbox, .. } = &mut life.lanes[lane];
                inbox.push_back(input);
                if *state == FiberState::Idle
                    && let Some(input) = inbox.pop_front()
                {
                    self.drive(node, lane, Answer::Input(input));
                }
            }
            What::Answer { call, answer } => {
                let Some(lane) = self.waiting_for(node, call) else { return };
                // Replies to heartbeats and background reads decide nothing, so I6 does not cover them.
                if lane == RECORDS {
                    self.learn_from(node, &answer);
                }
                if matches!(answer, Err(KvError::Unknown { .. })) {
                    self.count("unresolved answers");
                }
                self.drive(node, lane, Answer::Txn(answer));
            }
            What::Go { call } => {
                if let Some(lane) = self.waiting_for(node, call) {
                    self.drive(node, lane, Answer::Go);
                }
            }
            What::Look => self.look(node),
            What::RoleTimer => self.role_timer(node),
            What::VoteTimer => self.vote_timer(node),
            What::Watch(event) => self.watch_event(node, event),
            What::Block(block) => self.block_arrives(node, block),
            What::Fetched(block) => self.fetched(node, block),
            What::SetIdentity { contested, require_tower } => self.set_identity(node, contested, require_tower),
            What::Shutdown => self.role_event(node, tandem_role::event::Event::Shutdown),
            What::LeadTimer => self.lead_timer(node),
            What::LeadSet { slot, set } => self.lead_set(node, slot, set),
            What::OverBy(term, why, since) => self.check_over(node, term, why, since),
            What::Behind(term, slot) => self.check_behind(node, term, slot),
        }
    }

    fn waiting_for(&self, node: usize, call: u64) -> Option<usize> {
        let life = self.hosts[node].life.as_ref()?;
        life.lanes.iter().position(|lane| lane.state == FiberState::Waiting(call))
    }

    /// Runs a node's fiber with an answer until it waits for something again.
    pub fn drive(&mut self, node: usize, lane: usize, answer: Answer) {
        let mut answer = answer;
        loop {
            let (now, skew) = (self.now, self.hosts[node].wall_skew_ms);
            let Some(life) = self.life(node) else { return };
            let Some(mut fiber) = life.lanes[lane].fiber.take() else { return };
            let (ask, outs) = fiber.resume(node::pace(life.tick(now)), node::wall(now, skew), answer);
            life.lanes[lane].fiber = Some(fiber);
            for out in outs {
                self.fiber_said(node, out);
            }
            let call = self.next_call + 1;
            match ask {
                Ask::Input => {
                    let Some(life) = self.life(node) else { return };
                    life.lanes[lane].state = FiberState::Idle;
                    let Some(input) = life.lanes[lane].inbox.pop_front() else { return };
                    answer = Answer::Input(input);
                    continue;
                }
                Ask::Txn { store, txn, deadline } => self.call(node, lane, store, txn, deadline),
                Ask::Pause(span) => {
                    self.wait(node, lane);
                    let span = u64::try_from(span.as_nanos()).unwrap_or(u64::MAX);
                    self.node_after(span, node, What::Go { call });
                }
                Ask::Point(name) => {
                    if let Some(delay) = self.sharp(node, name) {
                        self.wait(node, lane);
                        self.node_after(delay, node, What::Go { call });
                    } else if self.hosts[node].life.is_some() {
                        answer = Answer::Go;
                        continue;
                    }
                }
                Ask::Ended => {
                    if let Some(life) = self.life(node) {
                        life.lanes[lane].state = FiberState::Dead;
                    }
                }
            }
            return;
        }
    }

    fn wait(&mut self, node: usize, lane: usize) -> u64 {
        self.next_call += 1;
        let call = self.next_call;
        if let Some(life) = self.life(node) {
            life.lanes[lane].state = FiberState::Waiting(call);
        }
        call
    }

    fn fiber_said(&mut self, node: usize, out: Out) {
        match out {
            Out::Role(input) => self.post(node, What::Role(input)),
            Out::Voter(input) => self.post(node, What::Voter(input)),
            Out::Lane(input) => self.post(node, What::Promise(input)),
            Out::SlotClaimed(claim) => self.post(node, What::Producer(ProducerInput::Claimed(claim))),
            Out::SlotRefused(slot) => self.post(node, What::Producer(ProducerInput::Refused(slot))),
            Out::Release(vote) => self.release_vote(node, &vote),
            Out::ReleaseVotes(votes) => self.release_votes(node, &votes),
            Out::Over(why) => {
                let term = self.life(node).and_then(|life| life.role.machine().term());
                if let Some(term) = term {
                    self.node_after(TOLD_WITHIN, node, What::OverBy(term, why, self.now));
                }
            }
            Out::Vouched { done, as_it_is } => self.vouched(node, done, as_it_is),
            Out::Failed(why) => {
                self.note(node, &why, 0);
                self.count("processes that could not go on");
                self.end(node);
            }
            Out::Broken(what) => self.oracle.violate("assertions agree", format!("node {node}: {what}")),
        }
    }
}

/// The time within which news from one stage of a node reaches its other stages.
const TOLD_WITHIN: Time = 100 * MS;

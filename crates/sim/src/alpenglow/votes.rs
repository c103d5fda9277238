//! Runs a simulated node's Votor driver, implements its I/O, and delivers its votes.

use {
    super::{OWN_RANK, SIGNATURE, block_of, key_of},
    crate::{
        chain,
        promise::Inbox,
        votor::{signers, votes_in},
        wire::{Heard, ProducerInput, RoleInput},
        world::{MS, SECOND, Time, What, World},
    },
    std::sync::Arc,
    tandem_bls::{AggregateSignature, Certified, Vote},
    tandem_env::exit::Failure,
    tandem_failover::{
        VoterInput, VotorPort, VotorShell,
        orders::{Prepared, PromiseInput},
    },
    tandem_follow::certified,
    tandem_identity::SignedVotes,
    tandem_role::event::Event as RoleEvent,
    tandem_types::{Slot, Tick},
    tandem_votor::{Block, Certificate, Event, Ignored},
};

/// The simulated I/O of the Votor driver. It collects effects, which are performed after the driver returns.
#[derive(Default)]
struct Wires(Vec<Said>);

enum Said {
    Promise(PromiseInput),
    Role(RoleInput),
    PassOn(Certified, Arc<[u8]>),
    Finalized(Block),
    ParentReady(Slot, Block),
    Fetch(Block),
    Ignored(Ignored),
}

impl Wires {
    fn say(&mut self, said: Said) -> Result<(), Failure> {
        self.0.push(said);
        Ok(())
    }
}

impl VotorPort for Wires {
    fn tell_promise(&mut self, input: PromiseInput) -> Result<(), Failure> {
        self.say(Said::Promise(input))
    }

    fn prepared(&mut self, prepared: Prepared) -> Result<(), Failure> {
        self.say(Said::Role(RoleInput::Prepared(prepared)))
    }

    fn tell_role(&mut self, event: RoleEvent) -> Result<(), Failure> {
        self.say(Said::Role(RoleInput::Event(event)))
    }

    fn pass_on(&mut self, certificate: &Certificate<AggregateSignature>) -> Result<(), Failure> {
        self.say(Said::PassOn(certificate.proves, certificate.signers.clone()))
    }

    fn finalized(&mut self, block: Block) -> Result<(), Failure> {
        self.say(Said::Finalized(block))
    }

    fn fetch(&mut self, block: Block) -> Result<(), Failure> {
        self.say(Said::Fetch(block))
    }

    fn parent_ready(&mut self, first: Slot, parent: Block) -> Result<(), Failure> {
        self.say(Said::ParentReady(first, parent))
    }

    fn ignored(&mut self, what: &Ignored) {
        self.0.push(Said::Ignored(*what));
    }
}

impl World {
    /// Calls `act` on a node's Votor driver, and performs the resulting effects.
    fn votes(&mut self, node: usize, act: impl FnOnce(&mut VotorShell, Tick, &mut Wires) -> Result<(), Failure>) {
        let now = self.now;
        let Some(life) = self.hosts[node].life.as_mut() else { return };
        let tick = life.tick(now);
        let Some(shell) = &mut life.votes else { return };
        let mut wires = Wires::default();
        let done = act(shell, tick, &mut wires);
        wires.0.into_iter().for_each(|said| self.votor_said(node, said));
        if let Err(failure) = done {
            self.oracle.violate("order", format!("node {node}: the Votor driver failed: {failure}"));
        }
        self.arm_votor(node);
    }

    fn arm_votor(&mut self, node: usize) {
        let now = self.now;
        let Some(life) = self.life(node) else { return };
        let Some(deadline) = life.votes.as_ref().map(VotorShell::next_deadline) else { return };
        let at = life.time_of(deadline).max(now + MS);
        if life.timers[1].is_none_or(|armed| at < armed) {
            life.timers[1] = Some(at);
            self.node_after(at - now, node, What::VoteTimer);
        }
    }

    /// Fires the timer of a node's Votor.
    pub fn votor_timer(&mut self, node: usize) {
        self.votes(node, |shell, now, port| shell.event(now, Event::Timer, port));
    }

    /// Gives a node's Votor a vote or a certificate of the cluster.
    pub fn hear(&mut self, node: usize, heard: Heard) {
        self.heard(node, &heard);
        self.votes(node, |shell, now, port| shell.event(now, heard.event(*SIGNATURE), port));
    }

    /// Gives a node's Votor an input from the role driver or the voting driver, as the node's Votor stage does.
    pub fn votor_take(&mut self, node: usize, input: VoterInput) {
        if let (VoterInput::HistoryOpened { recorded, .. }, Some(life)) = (&input, self.life(node)) {
            life.seen.opened = recorded.newest.max(Some(recorded.closed));
        }
        let VoterInput::Signed(votes) = input else {
            return self.votes(node, |shell, now, port| shell.take(now, input, port));
        };
        for (vote, _) in votes.votes() {
            let own = Heard::Vote { voter: OWN_RANK, vote: *vote };
            self.votes(node, |shell, now, port| shell.event(now, own.event(*SIGNATURE), port));
        }
    }

    /// Tracks the cluster's tip and our own votes in a received message (`stages/votor/intake.rs` in `crates/node`).
    fn heard(&mut self, node: usize, heard: &Heard) {
        let now = self.now;
        let Some(life) = self.life(node) else { return };
        let tick = life.tick(now);
        match heard {
            Heard::Vote { voter: OWN_RANK, vote } => self.own_elsewhere(node, *vote),
            Heard::Vote { .. } => {}
            Heard::Certificate { proves, signers: bitmap } => {
                life.sight.has_certificate = true;
                if !matches!(proves, Certified::Skipped { .. } | Certified::NotarizedFallback { .. }) {
                    for (rank, _) in signers(bitmap) {
                        life.sight.reach.note(tick, chain::account(rank), proves.slot());
                    }
                }
                let (first, fallback) = votes_in(*proves);
                for (_, is_fallback) in signers(bitmap).into_iter().filter(|(rank, _)| *rank == OWN_RANK) {
                    self.own_elsewhere(node, fallback.filter(|_| is_fallback).unwrap_or(first));
                }
            }
        }
    }

    /// Handles a received vote of our own vote account, which another machine may have cast.
    fn own_elsewhere(&mut self, node: usize, vote: Vote) {
        let (now, slot) = (self.now, vote.slot());
        let Some(life) = self.life(node) else { return };
        if !life.own_votes.insert(vote) {
            return;
        }
        life.saw_vote(Some(slot));
        life.sight.own_vote_seen = life.sight.own_vote_seen.max(slot);
        let (process, is_unlocked) = (life.instance, life.vault.is_unlocked());
        self.oracle.votes.iter_mut().for_each(|votes| votes.heard(process, vote, now));
        let event = RoleEvent::VoteElsewhere { slot, voter_stopped: false };
        if is_unlocked {
            self.must_yield(node, slot);
        }
        self.post(node, What::Role(RoleInput::Event(event)));
    }

    fn votor_said(&mut self, node: usize, said: Said) {
        match said {
            Said::Promise(order) => self.post(node, What::Promise(Inbox::Order(order))),
            Said::Role(input) => {
                if let RoleInput::Event(event) = &input {
                    self.count("voter quarantined");
                    self.note(node, &format!("{event:?}"), 0);
                    self.voter_stopped(node);
                }
                self.post(node, What::Role(input));
            }
            Said::PassOn(proves, signers) => {
                self.oracle.certified(node, proves, &signers);
                if !self.hosts[node].cluster_cut {
                    self.oracle.votes.iter_mut().for_each(|votes| votes.arrived_in(proves, &signers));
                    self.send_others(None, &Heard::Certificate { proves, signers });
                }
            }
            Said::Finalized(block) => self.follow(node, certified::Event::Final(block)),
            Said::ParentReady(first, parent) => {
                self.follow(node, certified::Event::ParentReady { first, parent });
                self.post(node, What::Producer(ProducerInput::ParentReady { first, parent }));
            }
            Said::Fetch(block) => {
                if let Some(block) = self.chain.find(&key_of(block)) {
                    let delay = self.rng.between(30 * MS, 400 * MS);
                    self.node_after(delay, node, What::Fetched(block));
                }
            }
            Said::Ignored(Ignored::Contradiction { rank, vote }) => {
                self.contradicted(rank, &format!("node {node} refuses {vote:?}"));
            }
            Said::Ignored(_) => {}
        }
    }

    /// Delivers a repaired block, or retries later if the node is cut off.
    pub fn fetched(&mut self, node: usize, block: usize) {
        if self.hosts[node].cluster_cut {
            self.node_after(RETRY, node, What::Fetched(block));
        } else {
            self.block_arrives(node, block);
        }
    }

    /// Reports a replayed block and its footer to a node's Votor. The parent must have been replayed before.
    pub fn votor_block(&mut self, node: usize, block: usize) {
        let (key, parent) = self.chain.with_parent(block);
        let footer =
            self.alpenglow.as_ref().and_then(|cluster| cluster.footers.get(&block).cloned()).unwrap_or_default();
        let Some(life) = self.life(node) else { return };
        life.sight.replayed.insert(key.slot, key);
        let (block, parent) = (block_of(key), block_of(parent));
        // The footer's certificates are delivered below.
        self.follow(node, certified::Event::Frozen { block, parent, finalizes: None });
        self.votes(node, |shell, now, port| shell.frozen(now, (block, parent), now, port));
        for proof in footer {
            self.hear(node, proof);
        }
        self.lead_block(node, block);
    }

    /// Updates a node's commitment levels, as `stages/follow.rs` in `crates/node` does.
    fn follow(&mut self, node: usize, event: certified::Event) {
        let host = &mut self.hosts[node];
        let Some(life) = &mut host.life else { return };
        let mut effects = Vec::new();
        life.follower.iter_mut().for_each(|follower| follower.handle(event, &mut effects));
        let number = |block| self.chain.find(&key_of(block)).expect("invariant: the follower names what was executed");
        for effect in effects {
            match effect {
                certified::Effect::Tip(tip) => life.sight.processed = number(tip),
                certified::Effect::Root(root) => {
                    (life.sight.root, life.sight.confirmed, host.ledger_root) = (root.slot, root.slot, number(root));
                }
            }
        }
    }

    /// Checks a node's signed votes, and sends them to every validator that it can reach.
    pub fn release_votes(&mut self, node: usize, signed: &SignedVotes) {
        let Some(life) = self.hosts[node].life.as_ref() else { return };
        self.oracle.votes_released(node, life.instance, signed);
        self.check_alone(node);
        for (vote, _) in signed.votes() {
            self.note(node, "ballot", vote.slot());
            self.count(match vote {
                Vote::Notarize { .. } => "notarize",
                Vote::Finalize { .. } => "finalize",
                Vote::Skip { .. } => "skip",
                Vote::NotarizeFallback { .. } => "notarize fallback",
                Vote::SkipFallback { .. } => "skip fallback",
            });
            if let Some(life) = self.life(node) {
                life.own_votes.insert(*vote);
            }
            if !self.passes_firewall(node, vote.slot()) || self.hosts[node].cluster_cut {
                continue;
            }
            self.oracle.votes.iter_mut().for_each(|votes| votes.arrived(*vote));
            let heard = Heard::Vote { voter: OWN_RANK, vote: *vote };
            self.send_others(None, &heard);
            if !self.gossip_cut {
                self.send_machines(&heard);
            }
        }
    }
}

const RETRY: Time = SECOND / 2;

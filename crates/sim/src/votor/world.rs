//! The event queue of the Votor simulation. All randomness comes from the seed.

mod blocks;
mod machine;

use {
    super::{
        faults::{Fault, Plan},
        net::{Cluster, EPOCH, Net},
        node::Node,
        oracle::VotorOracle,
        token::Token,
    },
    crate::rng::Rng,
    std::{collections::BTreeMap, time::Duration},
    tandem_bls::Vote,
    tandem_types::{BlockId, Hash, MonoTime, Slot},
    tandem_votor::{Block, Certificate, Event, RecordId, Start, Voter},
};

pub struct World {
    now: MonoTime,
    queue: BTreeMap<(MonoTime, u64), SimEvent>,
    order: u64,
    rng: Rng,
    cluster: Cluster,
    net: Net,
    plan: Plan,
    nodes: Vec<Node>,
    is_healed: bool,
    /// The time since which the network has had no partition.
    whole_since: Option<MonoTime>,
    /// The highest slot with a block when the faults ended.
    healed_at: Slot,
    pub oracle: VotorOracle,
    pub counts: BTreeMap<&'static str, u64>,
    pub trace: u64,
    pub log: Option<Vec<String>>,
}

enum SimEvent {
    Message {
        to: usize,
        message: Message,
    },
    /// A local event of one process, which is dropped if that process has exited.
    LocalEvent {
        node: usize,
        process: u32,
        what: LocalEvent,
    },
    Start(usize),
    Fault(Fault),
    Join,
    Heal,
}

#[derive(Clone, Debug)]
enum Message {
    Vote { voter: usize, vote: Vote, token: Token },
    Certificate(Certificate<Token>),
    Block { block: Block, parent: Block, was_asked_for: bool },
}

#[derive(Clone, Debug)]
enum LocalEvent {
    Timer,
    Adopt,
    Execute(Block),
    Write(RecordId),
    Answer(RecordId),
    Lead { slot: Slot, tries: u8 },
    Publish { block: Block, parent: Block },
    Ask(Block),
}

const GENESIS: Block = Block { slot: 0, id: BlockId(Hash::new_from_array([0; 32])) };

impl World {
    /// Draws the cluster and the faults of a seed. With `verbose`, the run keeps an event log.
    pub fn new(seed: u64, verbose: bool) -> Self {
        let mut rng = Rng::new(seed);
        let cluster = Cluster::draw(&mut rng);
        let plan = Plan::draw(&mut rng, &cluster.stakes);
        let nodes: Vec<Node> =
            (0..cluster.stakes.len()).chain(plan.twin).map(|voter| Node::new(voter, GENESIS)).collect();
        Self {
            now: MonoTime::ZERO,
            queue: BTreeMap::new(),
            order: 0,
            rng,
            net: Net::new(nodes.len(), &plan),
            oracle: VotorOracle::new(cluster.clone(), plan.twin, GENESIS),
            cluster,
            plan,
            nodes,
            is_healed: false,
            whole_since: Some(MonoTime::ZERO),
            healed_at: 0,
            counts: BTreeMap::new(),
            trace: seed,
            log: verbose.then(Vec::new),
        }
    }

    /// Runs the simulation to its end, or to the first violation.
    pub fn run(&mut self) {
        for node in 0..self.nodes.len() {
            let late = Duration::from_millis(self.rng.below(300));
            self.after(late, SimEvent::Start(node));
        }
        for (at, fault) in std::mem::take(&mut self.plan.faults) {
            self.at(at, SimEvent::Fault(fault));
        }
        self.at(self.plan.heals_at, SimEvent::Heal);
        let end = self.plan.heals_at + SOUND;
        while let Some(((at, _), what)) = self.queue.pop_first() {
            if at > end || !self.oracle.found.is_empty() {
                break;
            }
            self.now = at;
            self.happen(what);
        }
        if self.oracle.found.is_empty() {
            self.judge_liveness();
        }
    }

    fn happen(&mut self, what: SimEvent) {
        match what {
            SimEvent::Message { to, message } => self.receive(to, message),
            SimEvent::LocalEvent { node, process, what } => {
                if self.nodes[node].process == process && self.nodes[node].machine.is_some() {
                    self.own(node, what);
                }
            }
            SimEvent::Start(node) => self.start(node),
            SimEvent::Fault(Fault::Crash { node, lasts, record_is_lost }) => {
                self.count("crashes");
                self.crash(node);
                if record_is_lost {
                    self.count("records lost");
                    self.nodes[node].disk.record = None;
                }
                self.after(lasts, SimEvent::Start(node));
            }
            SimEvent::Fault(Fault::Cut { side, lasts }) => {
                self.count("cuts");
                self.net.side = side;
                self.whole_since = None;
                self.after(lasts, SimEvent::Join);
            }
            SimEvent::Join => {
                self.net.side.fill(0);
                self.whole_since = Some(self.now);
            }
            SimEvent::Heal => {
                self.is_healed = true;
                self.whole_since.get_or_insert(self.now);
                self.healed_at = self.oracle.highest_block();
                self.net.heal();
                (0..self.nodes.len()).for_each(|node| self.start(node));
            }
        }
    }

    fn crash(&mut self, at: usize) {
        let writes = self.nodes[at].end();
        // The store applies writes in order, so a random prefix of them survives.
        let happened = self.rng.index(writes.len() + 1);
        writes.into_iter().take(happened).for_each(|votes| self.write(at, votes));
    }

    fn start(&mut self, at: usize) {
        if self.nodes[at].machine.is_some() {
            return;
        }
        let root = self.nodes[at].disk.root;
        let epoch = root.slot / EPOCH + 1;
        let epochs = vec![self.cluster.epoch(epoch - 1), self.cluster.epoch(epoch)];
        let mut out = vec![];
        let machine = Voter::new(self.now, Start { root, epochs }, &mut out);
        let node = &mut self.nodes[at];
        node.machine = Some(machine);
        node.epoch = epoch;
        node.executed.insert(root);
        let blocks: Vec<_> = node.disk.blocks.iter().map(|(block, parent)| (*block, *parent)).collect();
        self.perform(at, out);
        for (block, parent) in blocks.into_iter().filter(|(block, _)| block.slot > root.slot) {
            self.send_to_votor(at, Event::Received { block, parent });
            self.have(at, block, parent);
        }
        let is_lost = self.nodes[at].disk.record.is_none();
        let claim = if is_lost { SILENCE } else { Duration::from_millis(self.rng.between(5, 400)) };
        self.own_after(at, claim, LocalEvent::Adopt);
        self.wake(at);
    }

    /// Delivers a network message to a node, unless it is down.
    fn receive(&mut self, at: usize, message: Message) {
        if self.nodes[at].machine.is_none() {
            return;
        }
        match message {
            Message::Vote { voter, vote, token } => {
                let rank = self.cluster.rank(voter, vote.slot());
                self.send_to_votor(at, Event::Vote { rank, vote, signature: token });
            }
            Message::Certificate(certificate) => {
                // A certificate cannot be verified without the ranks of its epoch.
                if certificate.proves.slot() / EPOCH <= self.nodes[at].epoch {
                    self.send_to_votor(at, Event::Certificate(certificate));
                }
            }
            Message::Block { block, parent, was_asked_for } => {
                let disk = &mut self.nodes[at].disk;
                let has_version = disk.blocks.keys().any(|other| other.slot == block.slot);
                // Only the first version of a slot is accepted from Turbine.
                if disk.blocks.contains_key(&block) || has_version && !was_asked_for || block.slot <= disk.root.slot {
                    return;
                }
                disk.blocks.insert(block, parent);
                self.nodes[at].wanted.remove(&block);
                self.send_to_votor(at, Event::Received { block, parent });
                self.have(at, block, parent);
            }
        }
    }

    fn own(&mut self, at: usize, what: LocalEvent) {
        match what {
            LocalEvent::Timer => {
                self.nodes[at].wake = None;
                self.send_to_votor(at, Event::Timer);
            }
            LocalEvent::Adopt => self.adopt(at),
            LocalEvent::Execute(block) => self.execute(at, block),
            LocalEvent::Write(id) => {
                let Some(votes) = self.nodes[at].writes.remove(&id) else { return };
                if !self.is_healed && self.rng.permille(self.plan.refused_permille) {
                    self.refuse(at, id);
                    return;
                }
                self.write(at, votes.clone());
                self.nodes[at].written.insert(id, votes);
                let answer = Duration::from_micros(self.rng.between(100, 3_000));
                self.own_after(at, answer, LocalEvent::Answer(id));
            }
            LocalEvent::Answer(id) => {
                let Some(votes) = self.nodes[at].written.remove(&id) else { return };
                self.send_to_votor(at, Event::Recorded(id));
                votes.into_iter().for_each(|vote| self.release(at, vote));
            }
            LocalEvent::Lead { slot, tries } => self.lead(at, slot, tries),
            LocalEvent::Publish { block, parent } => {
                self.oracle.produced(self.nodes[at].voter, block, parent);
                self.count("blocks");
                self.broadcast(at, &Message::Block { block, parent, was_asked_for: false });
            }
            LocalEvent::Ask(block) => self.ask(at, block),
        }
    }

    /// Sends a message to all other nodes, and without delay to the sender itself.
    fn broadcast(&mut self, from: usize, message: &Message) {
        self.at(self.now, SimEvent::Message { to: from, message: message.clone() });
        for to in (0..self.nodes.len()).filter(|to| *to != from) {
            self.send(from, to, message.clone());
        }
    }

    fn send(&mut self, from: usize, to: usize, message: Message) {
        if let Some(travel) = self.net.travel(&mut self.rng, from, to) {
            self.after(travel, SimEvent::Message { to, message });
        }
    }

    fn own_after(&mut self, node: usize, span: Duration, what: LocalEvent) {
        let process = self.nodes[node].process;
        self.after(span, SimEvent::LocalEvent { node, process, what });
    }

    fn after(&mut self, span: Duration, what: SimEvent) {
        self.at(self.now + span, what);
    }

    fn at(&mut self, at: MonoTime, what: SimEvent) {
        self.order += 1;
        self.queue.insert((at, self.order), what);
    }

    fn count(&mut self, what: &'static str) {
        *self.counts.entry(what).or_default() += 1;
    }

    /// Checks that all nodes vote and root again after the faults, if less than 20 % of the stake is faulty. A
    /// validator that lost its vote history counts as faulty, because it abstains in slots where it may have voted.
    fn judge_liveness(&mut self) {
        let is_faulty = |voter: &usize| {
            let gave_up = |node: &Node| node.voter == *voter && (node.disk.record.is_none() || node.disk.floor > 0);
            self.plan.twin == Some(*voter) || self.nodes.iter().any(gave_up)
        };
        let faulty = (0..self.cluster.stakes.len()).filter(is_faulty).map(|voter| self.cluster.stakes[voter]);
        if faulty.sum::<u64>() * 5 >= self.cluster.total() {
            return;
        }
        self.count("live after the faults");
        let goal = self.healed_at + 8;
        for at in 0..self.nodes.len() {
            let (root, vote) = (self.nodes[at].disk.root.slot, self.oracle.last_vote(self.nodes[at].voter));
            if root <= goal || vote <= goal {
                self.oracle
                    .fail("V8", format!("node {at} has rooted {root} and voted for {vote}, but not past {goal}"));
            }
        }
    }
}

/// The time for which a validator that lost its vote history only listens before it votes again.
const SILENCE: Duration = Duration::from_secs(10);
/// How long the simulation continues after the last fault. Resending lost votes and catching up take 10 s each.
const SOUND: Duration = Duration::from_secs(30);

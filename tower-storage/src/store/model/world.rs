//! Defines the model that `stateright` explores: one store, a network that loses and delays messages, and crashes.

use {
    super::{
        agave::Agave,
        bound::{Bound, Wishes},
        judge::{Judge, RECORDS, Sender, keys},
        process::{Answer, Deed, Place, Process, Progress, Runs, Who},
    },
    crate::known::Known,
    stateright::{Model, Property},
    std::sync::Arc,
    tandem_fence::{
        keys::Keys,
        kv::{KvError, Op, Txn, TxnReply},
        memory::Memory,
    },
    tandem_types::InstanceId,
};

/// A planted bug, which shows that the properties can fail.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Plant {
    Nothing,
    /// Transactions omit the compares of these keys.
    Ignores(&'static [&'static str]),
    /// All nodes are clones of one machine, with the same instance id and the same nonces.
    Clones,
}

pub struct Protocol {
    bound: Bound,
    plant: Plant,
    /// Whether an owner may be cloned, as by a snapshot of a running virtual machine.
    copies: bool,
    /// The store keys, if all nodes have the same identity.
    keys: Option<Keys>,
    runs: Runs,
}

#[derive(Clone, PartialEq, Eq, Hash)]
pub struct World {
    pub store: Arc<Memory>,
    pub nodes: Vec<Node>,
    pub agave: Agave,
    /// Requests that may still arrive, in whatever order.
    late: Vec<Late>,
    faults: u8,
    crashes: u8,
    pub judge: Judge,
}

#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Node {
    pub who: Who,
    /// Whether this node is a clone of another. The store can tell them apart only by their nonces.
    is_copy: bool,
    pub process: Arc<Process>,
    doing: Option<Doing>,
    left: Wishes,
}

#[derive(Clone, PartialEq, Eq, Hash)]
struct Late {
    sender: Sender,
    txn: Arc<Txn>,
    /// The value that agave's instance key must have for the request to be applied.
    only_at: Option<[u8; 8]>,
}

/// A command that a node has begun and not finished.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct Doing {
    deed: Deed,
    /// The first nonce of this command.
    nonces: u64,
    answers: Vec<Arc<Answer>>,
    asks: Arc<Txn>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Action {
    /// The node sends its next transaction, starting a new command if necessary. A pause needs no action, because other
    /// nodes can act between any two steps. The reply is handled at once, as that affects no other node.
    Step { node: usize, deed: Deed, fate: Fate },
    /// The agave node sends its next request, or the first one of a new process.
    Agave { begins: bool, fate: Fate },
    /// A delayed request arrives.
    Arrives { nth: usize },
    /// The node is cloned. That happens only between commands, because within one both would have the same nonce.
    Copy { node: usize },
    /// The node's process restarts, with or without its saved last-seen state.
    Crash { node: usize, remembers: bool },
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Fate {
    Answered,
    /// The transaction is not applied, and the sender knows that.
    NotSent,
    /// The transaction is applied, but its reply is lost.
    AnswerLost,
    /// The transaction may be applied at any later time, or never.
    Delayed,
}

impl Protocol {
    /// Creates the model within `bound`, with an optional planted bug.
    pub fn new(bound: Bound, plant: Plant) -> Self {
        let is_alone = bound.nodes.iter().all(|wishes| wishes.identity == 0);
        let keys = is_alone.then(|| keys(0, bound.agaves > 0));
        Self { bound, plant, copies: false, keys, runs: Runs::default() }
    }

    /// Allows one owner to be cloned.
    pub fn with_a_copy(self) -> Self {
        Self { copies: true, ..self }
    }

    /// Applies the planted bug to a transaction that the vote store sends.
    fn port(&self, txn: Arc<Txn>) -> Arc<Txn> {
        let Plant::Ignores(keys) = self.plant else { return txn };
        let mut txn = Txn::clone(&txn);
        txn.compares.retain(|compare| !keys.iter().any(|key| compare.key.contains(key)));
        Arc::new(txn)
    }

    fn instance(&self, who: Who) -> InstanceId {
        match self.plant {
            Plant::Clones => InstanceId([1; 16]),
            Plant::Nothing | Plant::Ignores(_) => InstanceId([who.node * 16 + who.life; 16]),
        }
    }

    /// Returns the start of a nonce range that is distinct for each command of each process.
    fn nonces(&self, node: &Node) -> u64 {
        let Wishes { claims, votes, slots, releases, seals, .. } = node.left;
        let deeds_left = u64::from(claims + votes + slots + releases + seals);
        match self.plant {
            Plant::Clones => 0,
            Plant::Nothing | Plant::Ignores(_) => {
                let drawn_by = (u64::from(node.is_copy) << 40) + (u64::from(node.who.node) << 32);
                drawn_by + (u64::from(node.who.life) << 24) + (deeds_left << 8)
            }
        }
    }

    /// Returns the node's next request as it continues or begins this command.
    fn next(&self, node: &Node, deed: Deed) -> Option<Doing> {
        if let Some(doing) = &node.doing {
            return (doing.deed == deed).then(|| doing.clone());
        }
        let nonces = self.nonces(node);
        match self.runs.run(&Place { who: node.who, process: &node.process, deed, nonces, answers: &[] }) {
            Progress::Asks(txn) => Some(Doing { deed, nonces, answers: Vec::new(), asks: self.port(txn) }),
            Progress::Did(_, _) => None,
        }
    }

    fn step(&self, world: &mut World, at: usize, deed: Deed, fate: Fate) -> Option<()> {
        let node = world.nodes.get(at)?.clone();
        let mut doing = self.next(&node, deed)?;
        let sender = Sender { who: node.who, term: node.process.term() };
        if deed == Deed::GiveBackAndRelease && node.doing.is_none() {
            world.judge.gives_back(&node.process);
        }
        let unknown = || KvError::Unknown { endpoint: String::new(), reason: String::new() };
        let answer = match fate {
            Fate::Answered => Ok(self.apply(world, sender, &doing.asks)),
            Fate::NotSent => Err(KvError::Unavailable { endpoint: String::new(), reason: String::new() }),
            Fate::AnswerLost => {
                self.apply(world, sender, &doing.asks);
                Err(unknown())
            }
            Fate::Delayed => {
                world.late.push(Late { sender, txn: doing.asks.clone(), only_at: None });
                Err(unknown())
            }
        };
        world.faults -= u8::from(fate != Fate::Answered);
        doing.answers.push(Arc::new(answer));
        let left = if node.doing.is_none() { node.left.less(deed) } else { node.left };
        let Doing { nonces, answers, .. } = &doing;
        let (process, doing) =
            match self.runs.run(&Place { who: node.who, process: &node.process, deed, nonces: *nonces, answers }) {
                Progress::Asks(txn) => (node.process, Some(Doing { asks: self.port(txn), ..doing })),
                Progress::Did(process, outcome) => {
                    world.judge.outcome(node.who, &outcome, &process, &world.store);
                    (process, None)
                }
            };
        world.nodes[at] = Node { process, doing, left, ..node };
        Some(())
    }

    fn agave_step(&self, world: &mut World, begins: bool, fate: Fate) -> Option<()> {
        let request = if begins { world.agave.begin() } else { world.agave.next()? };
        let sender = Sender { who: world.agave.who(), term: None };
        let is_allowed = world.allows(request.only_at);
        let reply = match fate {
            Fate::Answered | Fate::AnswerLost if is_allowed => Some(self.apply(world, sender, &request.txn)),
            Fate::Delayed => {
                world.late.push(Late { sender, txn: Arc::new(request.txn.clone()), only_at: request.only_at });
                None
            }
            Fate::Answered | Fate::AnswerLost | Fate::NotSent => None,
        };
        // Any failure ends the agave process.
        let reply = reply.filter(|_| fate == Fate::Answered);
        world.agave.take(&request, reply.as_ref());
        if let Some(slot) = request.votes.filter(|_| reply.is_some()) {
            world.judge.agave_voted(slot);
        }
        world.faults -= u8::from(fate != Fate::Answered);
        Some(())
    }

    fn apply(&self, world: &mut World, sender: Sender, txn: &Txn) -> TxnReply {
        let before = world.store.clone();
        let mut after = Memory::clone(&before);
        let reply = after.apply(txn);
        if after.revision != before.revision {
            world.judge.write(sender, &before, &after, self.keys.as_ref());
            world.store = Arc::new(after);
        }
        reply
    }

    fn start(&self, who: Who, identity: usize, known: Option<&Known>) -> Arc<Process> {
        Arc::new(Process::start(self.instance(who), identity, known, self.bound.agaves > 0))
    }

    fn restart(&self, node: &mut Node, remembers: bool) {
        node.who.life += 1;
        let known: Option<Known> = remembers.then(|| node.process.known());
        node.process = self.start(node.who, node.process.identity, known.as_ref());
        node.doing = None;
    }
}

impl Model for Protocol {
    type State = World;
    type Action = Action;

    fn init_states(&self) -> Vec<World> {
        let node = |(node, left): (u8, &Wishes)| {
            let who = Who { node, life: 0 };
            Node { who, is_copy: false, process: self.start(who, left.identity, None), doing: None, left: *left }
        };
        let Bound { nodes, agaves, faults, crashes } = &self.bound;
        vec![World {
            store: Arc::new(Memory::new(1)),
            nodes: (1..).zip(nodes).map(node).collect(),
            agave: Agave::new(*agaves),
            late: Vec::new(),
            faults: *faults,
            crashes: *crashes,
            judge: Judge::default(),
        }]
    }

    fn actions(&self, world: &World, actions: &mut Vec<Action>) {
        if world.judge.has_found_something() {
            return;
        }
        for (at, node) in world.nodes.iter().enumerate() {
            let may_be_copied = self.copies && world.nodes.len() == self.bound.nodes.len() && node.doing.is_none();
            if may_be_copied && node.process.term().is_some() {
                actions.push(Action::Copy { node: at });
            }
            let deeds = match &node.doing {
                Some(doing) => vec![doing.deed],
                None => node.left.possible(node.process.term().is_some()),
            };
            for deed in deeds {
                // The first transaction of a takeover only reads.
                let writes = match &node.doing {
                    Some(doing) => writes(&doing.asks),
                    None => !matches!(deed, Deed::TakeOver | Deed::HandOver | Deed::Seal),
                };
                let fates = fates(world.faults, writes);
                actions.extend(fates.iter().map(|fate| Action::Step { node: at, deed, fate: *fate }));
            }
            if world.crashes > 0 {
                actions.extend([true, false].map(|remembers| Action::Crash { node: at, remembers }));
            }
        }
        let agave = [(true, world.agave.can_begin()), (false, world.agave.next().is_some())];
        for (begins, _) in agave.into_iter().filter(|(_, can)| *can) {
            actions.extend(fates(world.faults, true).iter().map(|fate| Action::Agave { begins, fate: *fate }));
        }
        actions.extend((0..world.late.len()).map(|nth| Action::Arrives { nth }));
    }

    fn next_state(&self, world: &World, action: Action) -> Option<World> {
        let mut next = world.clone();
        match action {
            Action::Step { node, deed, fate } => self.step(&mut next, node, deed, fate)?,
            Action::Agave { begins, fate } => self.agave_step(&mut next, begins, fate)?,
            Action::Arrives { nth } => {
                let Late { sender, txn, only_at } = next.late.remove(nth);
                if next.allows(only_at) {
                    self.apply(&mut next, sender, &txn);
                }
            }
            Action::Copy { node } => {
                let copy = Node { is_copy: true, ..next.nodes[node].clone() };
                next.nodes.push(copy);
                next.judge.has_copies = true;
            }
            Action::Crash { node, remembers } => {
                next.crashes -= 1;
                self.restart(&mut next.nodes[node], remembers);
            }
        }
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        super::properties::of(&self.bound, self.copies, self.keys.is_some())
    }
}

impl World {
    fn allows(&self, only_at: Option<[u8; 8]>) -> bool {
        let instance = self.store.entries.get(&RECORDS.instance).map(|(value, _)| value.as_slice());
        only_at.is_none_or(|only_at| instance == Some(&only_at))
    }
}

fn fates(faults_left: u8, writes: bool) -> &'static [Fate] {
    match (faults_left, writes) {
        (0, _) => &[Fate::Answered],
        (_, false) => &[Fate::Answered, Fate::NotSent],
        (_, true) => &[Fate::Answered, Fate::NotSent, Fate::AnswerLost, Fate::Delayed],
    }
}

fn writes(txn: &Txn) -> bool {
    txn.then.iter().any(|op| !matches!(op, Op::Get { .. } | Op::GetPrefix { .. }))
}

impl std::fmt::Debug for Node {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let deed = self.doing.as_ref().map(|doing| doing.deed);
        write!(f, "{:?} owns {:?}, does {deed:?}", self.who, self.process.term())
    }
}

impl std::fmt::Debug for World {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:?}, {:?}", self.nodes, self.judge)
    }
}

//! Sending shreds: those of others on to our children, our own each to its one first receiver.
//!
//! Our place in the tree is a matter of up to thousands of draws for each shred, and a node with much stake sends each to dozens. In a large cluster that is
//! the workers' job, while the stage stores; what they have no room for it does itself. When nothing comes they draw ahead.

use {
    super::{admission::is_in_force, ahead::Ahead},
    crate::workers::{Crew, Workers, cores},
    agave_feature_set::switch_to_chacha8_turbine,
    std::{cell::RefCell, collections::BTreeMap, io, net::SocketAddr, sync::Arc},
    tandem_bank::Bank,
    tandem_env::Doorbell,
    tandem_net::UdpPort,
    tandem_shred::{Shred, ShredId},
    tandem_turbine::{AddressRule, Cipher, ClusterNodes, FANOUT, Room},
    tandem_types::{Epoch, Hash, Pubkey, Signature, Slot},
    tandem_views::Views,
    tandem_wire::contact_info::{ContactInfo, SocketTag},
};

pub(super) struct Turbine {
    port: UdpPort,
    rule: AddressRule,
    clusters: BTreeMap<Epoch, Arc<ClusterNodes>>,
    /// What they were made of.
    me: Pubkey,
    peers: Arc<Vec<ContactInfo>>,
    contact: Arc<ContactInfo>,
    /// How often that has changed: what was drawn before is of no use.
    changes: u64,
    workers: Workers<Job, Option<Drawn>>,
    /// So many may draw ahead.
    spare: usize,
    ahead: Ahead,
    /// Our signature of the last set that wanted one: its shreds come together.
    resigned: Option<(Pubkey, Hash, Signature)>,
}

enum Job {
    Send { shreds: Vec<(Shred, Children)>, port: UdpPort, views: Arc<Views> },
    DrawAhead { ids: Vec<ShredId>, tree: Tree, changes: u64 },
}

enum Children {
    Drawn(Vec<SocketAddr>),
    In(Tree),
}

/// What the places for a slot's shreds are drawn from.
struct Tree {
    leader: Pubkey,
    cluster: Arc<ClusterNodes>,
}

struct Drawn {
    children: Vec<(ShredId, Vec<SocketAddr>)>,
    changes: u64,
}

impl Turbine {
    /// With threads of its own.
    pub fn new(port: UdpPort, rule: AddressRule, bell: &Doorbell) -> io::Result<Self> {
        let nobody = ContactInfo::new(Pubkey::default(), 0, 0, Default::default());
        let threads = (cores() / 2).clamp(1, WORKERS_MAX);
        let crew = Crew { name: "turbine", threads, room: JOBS_A_WORKER * threads };
        let workers = Workers::start(crew, bell, Job::run)?;
        Ok(Self {
            port,
            rule,
            clusters: BTreeMap::new(),
            me: Pubkey::default(),
            peers: Arc::default(),
            contact: Arc::new(nobody),
            changes: 0,
            workers,
            spare: (threads - 1).max(1),
            ahead: Ahead::default(),
            resigned: None,
        })
    }

    /// Takes note of who is there now.
    pub fn look(&mut self, views: &Views) {
        let (me, peers, contact) = (views.speaker.key().pubkey(), views.peers.load_full(), views.contact.load_full());
        if me != self.me || !Arc::ptr_eq(&peers, &self.peers) || !Arc::ptr_eq(&contact, &self.contact) {
            self.clusters.clear();
            self.ahead.forget();
            self.changes += 1;
            (self.me, self.peers, self.contact) = (me, peers, contact);
        }
    }

    /// `shreds` are verified. Those of our own slots stay here.
    pub fn retransmit(&mut self, views: &Arc<Views>, bank: &Bank, shreds: &[Shred]) {
        self.take_back();
        let prepared: Vec<_> = shreds.iter().filter_map(|shred| self.prepare(views, bank, shred)).collect();
        let ahead = prepared.iter().filter(|(_, children)| matches!(children, Children::Drawn(_))).count();
        views.counters.add("shreds_drawn_ahead", ahead as u64);
        let mut prepared = prepared.into_iter().peekable();
        while prepared.peek().is_some() {
            let shreds: Vec<_> = prepared.by_ref().take(SHREDS_A_JOB).collect();
            let work: usize = shreds.iter().map(|(_, children)| children.work()).sum();
            let job = Job::Send { shreds, port: self.port.clone(), views: views.clone() };
            self.take_back();
            if work >= WORK_MIN && self.workers.has_room() { self.workers.give(job) } else { drop(job.run()) }
        }
    }

    /// For workers that have nothing to do; in a small cluster there is nothing to gain.
    pub fn draw_ahead(&mut self, bank: &Bank) {
        self.take_back();
        while self.workers.out() < self.spare
            && let Some((slot, ids)) = self.ahead.next()
        {
            if let Some(tree) = self.tree(bank, slot).filter(|tree| tree.cluster.nodes().len() >= AHEAD_NODES_MIN) {
                self.workers.give(Job::DrawAhead { ids, tree, changes: self.changes });
            }
        }
    }

    /// Our own block's, durable and logged.
    pub fn broadcast(&mut self, views: &Views, bank: &Bank, shreds: &[Shred]) {
        let mut out: Vec<(SocketAddr, &Shred)> = Vec::new();
        for shred in shreds {
            let seed = bank.leader_at(shred.slot()).map(|leader| shred.id().seed(&leader.identity));
            let cluster = self.cluster(bank, shred.slot());
            let peer = seed.zip(cluster).and_then(|(seed, cluster)| cluster.broadcast_peer(seed)?.tvu);
            out.extend(peer.map(|to| (to, shred)));
        }
        views.counters.add("shreds_broadcast", send(&self.port, out.iter().copied()));
    }

    #[cfg(test)]
    pub(super) fn is_at_rest(&self) -> bool {
        self.workers.out() == 0
    }

    fn take_back(&mut self) {
        let done = std::iter::from_fn(|| self.workers.take()).flatten();
        for (id, children) in done.filter(|drawn| drawn.changes == self.changes).flat_map(|drawn| drawn.children) {
            self.ahead.keep(id, children);
        }
    }

    fn prepare(&mut self, views: &Views, bank: &Bank, shred: &Shred) -> Option<(Shred, Children)> {
        let (tree, mut shred) = (self.tree(bank, shred.slot())?, shred.clone());
        if shred.resigned() {
            shred.resign(&self.signature(views, &tree.leader, shred.merkle_root())?);
        }
        let children = self.ahead.take(&shred).map_or(Children::In(tree), Children::Drawn);
        Some((shred, children))
    }

    /// `None` for a slot of our own.
    fn tree(&mut self, bank: &Bank, slot: Slot) -> Option<Tree> {
        let leader = bank.leader_at(slot).map(|leader| leader.identity).filter(|leader| *leader != self.me)?;
        Some(Tree { leader, cluster: self.cluster(bank, slot)?.clone() })
    }

    fn cluster(&mut self, bank: &Bank, slot: Slot) -> Option<&Arc<ClusterNodes>> {
        let epoch = bank.epoch_schedule().get_epoch(slot);
        if !self.clusters.contains_key(&epoch) {
            let stakes = bank.epoch_stakes(epoch)?;
            let stakes = stakes.staked_nodes().iter().map(|(node, stake)| (*node, *stake)).collect();
            let is_new = is_in_force(bank, &switch_to_chacha8_turbine::id(), slot);
            let cipher = if is_new { Cipher::ChaCha8 } else { Cipher::ChaCha20 };
            let contacts = self.peers.iter().filter_map(|peer| Some((peer.pubkey, peer.socket(SocketTag::Tvu)?)));
            let tvu = self.contact.socket(SocketTag::Tvu);
            let cluster = ClusterNodes::new(self.me, tvu, &stakes, contacts, cipher, self.rule);
            if self.clusters.len() >= EPOCHS_MAX {
                self.clusters.pop_first();
            }
            self.clusters.insert(epoch, Arc::new(cluster));
        }
        self.clusters.get(&epoch)
    }

    fn signature(&mut self, views: &Views, leader: &Pubkey, root: Hash) -> Option<Signature> {
        if let Some((by, of, signature)) = self.resigned
            && by == self.me
            && of == root
        {
            return Some(signature);
        }
        let key = views.speaker.key();
        let signature = key.sign_sent_on(leader, &root).ok()?;
        self.resigned = Some((key.pubkey(), root, signature));
        Some(signature)
    }
}

impl Job {
    fn run(self) -> Option<Drawn> {
        match self {
            Self::Send { shreds, port, views } => {
                let mut out = Vec::new();
                for (shred, children) in &shreds {
                    let children = match children {
                        Children::Drawn(children) => children,
                        Children::In(tree) => &tree.children(shred.id()),
                    };
                    out.extend(children.iter().map(|to| (*to, shred)));
                }
                views.counters.add("shreds_retransmitted", send(&port, out.into_iter()));
                views.counters.add("shreds_through_turbine", shreds.len() as u64);
                None
            }
            Self::DrawAhead { ids, tree, changes } => {
                Some(Drawn { children: ids.into_iter().map(|id| (id, tree.children(id))).collect(), changes })
            }
        }
    }
}

impl Children {
    /// In draws, at most.
    fn work(&self) -> usize {
        match self {
            Self::Drawn(children) => children.len() * DRAWS_A_DATAGRAM,
            Self::In(tree) => tree.cluster.nodes().len(),
        }
    }
}

impl Tree {
    fn children(&self, id: ShredId) -> Vec<SocketAddr> {
        thread_local!(static ROOM: RefCell<Room> = RefCell::default());
        let Self { leader, cluster } = self;
        ROOM.with_borrow_mut(|room| cluster.retransmit_children(room, id.seed(leader), leader, FANOUT))
            .unwrap_or_default()
    }
}

/// Returns how many were sent.
fn send<'a>(port: &UdpPort, shreds: impl Iterator<Item = (SocketAddr, &'a Shred)>) -> u64 {
    let datagrams: Vec<(SocketAddr, &[u8])> = shreds.map(|(to, shred)| (to, shred.payload().as_ref())).collect();
    port.send_many(&datagrams).packets as u64
}

const EPOCHS_MAX: usize = 4;
const WORKERS_MAX: usize = 8;
/// A few milliseconds of work at most: a shred that waits for a worker is late for all behind us.
const SHREDS_A_JOB: usize = 8;
const JOBS_A_WORKER: usize = 4;
/// For less no other thread is woken.
const WORK_MIN: usize = 4_000;
const DRAWS_A_DATAGRAM: usize = 150;
/// With fewer the tree has one layer, whose root is found by the first draw.
const AHEAD_NODES_MIN: usize = FANOUT + 3;

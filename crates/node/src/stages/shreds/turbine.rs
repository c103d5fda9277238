//! Retransmits other leaders' shreds to our Turbine children, and broadcasts ours to the root of each shred's tree.
//!
//! A shred's tree can take thousands of weighted shuffle steps to compute, and a high-stake node has dozens of
//! children. In a large cluster, worker threads therefore retransmit, and precompute children when idle. The shred
//! stage retransmits itself only when their queue is full. Workers do not send from the TVU port, which is safe because
//! no receiver checks a shred's source address.

use {
    super::children_cache::ChildrenCache,
    crate::{
        leader_context::LeaderContext,
        multicast,
        workers::{PoolConfig, Workers},
    },
    agave_feature_set::switch_to_chacha8_turbine,
    std::{
        cell::{OnceCell, RefCell},
        collections::BTreeMap,
        io,
        net::SocketAddr,
        sync::Arc,
        time::Duration,
    },
    tandem_bank::Bank,
    tandem_env::Doorbell,
    tandem_epoch::PubkeyMap,
    tandem_net::UdpPort,
    tandem_node_state::NodeState,
    tandem_producer::block_source::Service,
    tandem_shred::{Shred, ShredId},
    tandem_telemetry::Counter,
    tandem_turbine::{AddressRule, Cipher, ClusterNodes, FANOUT, Scratch},
    tandem_types::{Epoch, MonoTime, NUM_CONSECUTIVE_LEADER_SLOTS, Pubkey, Signature, Slot},
    tandem_wire::contact_info::{ContactInfo, SocketTag},
};

#[doc(alias("RetransmitStage", "BroadcastStage"))]
pub(super) struct Turbine {
    port: UdpPort,
    /// The socket from which each retransmit worker derives its own sending socket.
    worker_port: UdpPort,
    /// The socket that sends shreds to multicast groups. It is opened on first use.
    multicast_port: Option<UdpPort>,
    rule: AddressRule,
    clusters: BTreeMap<Epoch, Arc<ClusterNodes>>,
    /// Our identity at the time when the Turbine node lists (`clusters`) were built.
    me: Pubkey,
    peers: Arc<PubkeyMap<ContactInfo>>,
    own_tvu: Option<SocketAddr>,
    /// When to rebuild the Turbine node lists, because unstaked nodes have joined or left.
    rebuild_at: Option<MonoTime>,
    /// The number of rebuilds of the Turbine node lists. Each one invalidates the precomputed children.
    changes: u64,
    workers: Workers<Job, Option<ChildrenBatch>>,
    /// The number of workers that may precompute Turbine children at once.
    spare: usize,
    ahead: ChildrenCache,
}

/// A retransmit worker's job, which covers shreds of a single slot.
enum Job {
    Send(RetransmitJob, UdpPort),
    Precompute { ids: Vec<ShredId>, tree: Tree, changes: u64 },
}

struct RetransmitJob {
    /// The shreds, each with its Turbine children if those were precomputed.
    shreds: Vec<(Shred, Option<Vec<usize>>)>,
    tree: Tree,
    node_state: Arc<NodeState>,
}

/// The inputs from which the Turbine trees of a slot's shreds are computed.
struct Tree {
    leader: Pubkey,
    cluster: Arc<ClusterNodes>,
}

struct ChildrenBatch {
    children: Vec<(ShredId, Vec<usize>)>,
    changes: u64,
}

impl Turbine {
    /// Creates the sender and starts `threads` retransmit workers, which ring `bell` after each job.
    pub fn new(
        (port, worker_port): (UdpPort, UdpPort),
        rule: AddressRule,
        bell: &Doorbell,
        threads: usize,
    ) -> io::Result<Self> {
        let pool_config = PoolConfig { name: "turbine", threads, room: JOBS_A_WORKER * threads };
        let workers = Workers::start(pool_config, bell, Job::run)?;
        Ok(Self {
            port,
            worker_port,
            multicast_port: None,
            rule,
            clusters: BTreeMap::new(),
            me: Pubkey::default(),
            peers: Arc::default(),
            own_tvu: None,
            rebuild_at: None,
            changes: 0,
            workers,
            spare: (threads - 1).max(1),
            ahead: ChildrenCache::default(),
        })
    }

    /// Applies changed gossip contacts to Turbine. A new address counts at once. Unstaked nodes that join or leave
    /// reorder all trees, so in a large cluster those changes are batched, as in agave.
    pub fn poll(&mut self, now: MonoTime, node_state: &NodeState) {
        let (me, own_tvu) =
            (node_state.gossip_identity.key().pubkey(), node_state.contact.load().socket(SocketTag::Tvu));
        let before = std::mem::replace(&mut self.peers, node_state.peers.load_full());
        if !Arc::ptr_eq(&before, &self.peers) {
            for node in self.peers.changed_since(&before).filter(|node| **node != me) {
                let tvu = self.peers.get(node).and_then(|peer| peer.socket(SocketTag::Tvu));
                for cluster in self.clusters.values_mut().map(Arc::make_mut) {
                    if !cluster.set_address(node, tvu) {
                        let is_large = cluster.nodes().len() >= AHEAD_NODES_MIN;
                        self.rebuild_at.get_or_insert(if is_large { now + REBUILD_AFTER } else { now });
                    }
                }
            }
        }
        if (me, own_tvu) != (self.me, self.own_tvu) || self.rebuild_at.is_some_and(|at| at <= now) {
            self.clusters.clear();
            self.ahead.forget();
            (self.me, self.own_tvu, self.rebuild_at, self.changes) = (me, own_tvu, None, self.changes + 1);
        }
    }

    /// Sends verified shreds to our Turbine children. Shreds of our own leader slots are skipped.
    pub fn retransmit(&mut self, node_state: &Arc<NodeState>, bank: &Bank, shreds: &[Shred]) {
        for some in shreds.chunk_by(|one, next| one.slot() == next.slot()).flat_map(|all| all.chunks(SHREDS_A_JOB)) {
            let Some(tree) = self.tree(bank, some[0].slot()) else { continue };
            self.take_back();
            let shreds = some.iter().map(|shred| self.prepare(shred)).collect();
            let job = RetransmitJob { shreds, tree, node_state: node_state.clone() };
            if job.work() >= WORK_MIN && self.workers.has_room() {
                self.workers.submit(Job::Send(job, self.worker_port.clone()))
            } else {
                job.run(&self.port)
            }
        }
    }

    /// Lets idle workers precompute the Turbine children of upcoming shreds. A small cluster gains nothing from it.
    pub fn precompute(&mut self, bank: &Bank) {
        self.take_back();
        while self.workers.out() < self.spare
            && let Some((slot, ids)) = self.ahead.next()
        {
            if let Some(tree) = self.tree(bank, slot).filter(|tree| tree.cluster.nodes().len() >= AHEAD_NODES_MIN) {
                self.workers.submit(Job::Precompute { ids, tree, changes: self.changes });
            }
        }
    }

    /// Broadcasts each shred of our block to the root of its Turbine tree. The shreds must already be stored and
    /// logged. Copies go to the next leader, the operator's shred receivers, the block engine or BAM, and DoubleZero.
    pub fn broadcast(&mut self, node_state: &NodeState, leading: &LeaderContext, bank: &Bank, shreds: &[Shred]) {
        let mut out: Vec<(SocketAddr, &Shred)> = Vec::new();
        let mut copies = Vec::new();
        let next_leader = shreds.first().and_then(|shred| self.next_leader(bank, shred.slot()));
        let mut receivers = leading.own_shred_receivers.load().to_vec();
        receivers
            .extend(next_leader.into_iter().chain(leading.multicast.load().as_ref().and_then(|groups| groups.own)));
        receivers.extend(leading.supplier.load().iter().flat_map(|supplier| &supplier.terms.shred_receivers));
        receivers.sort_unstable();
        receivers.dedup();
        for shred in shreds {
            let seed = bank.leader_at(shred.slot()).map(|leader| shred.id().seed(&leader.identity));
            let cluster = self.cluster(bank, shred.slot());
            let peer = seed.zip(cluster).and_then(|(seed, cluster)| cluster.broadcast_peer(seed)?.tvu);
            out.extend(peer.map(|to| (to, shred)));
            copies.extend(receivers.iter().filter(|to| Some(**to) != peer).map(|to| (*to, shred)));
        }
        node_state.counters.add(Counter::ShredsBroadcast, send(&self.port, out.into_iter()));
        self.send_copies(node_state, copies);
    }

    /// Sends other leaders' verified shreds to the operator's shred receivers. The block engine and DoubleZero get
    /// those for which we are the Turbine root, and BAM gets those of the leader window before ours.
    pub fn copy_retransmitted(
        &mut self,
        node_state: &NodeState,
        leading: &LeaderContext,
        bank: &Bank,
        shreds: &[Shred],
    ) {
        let (receivers, supplier) = (leading.retransmit_shred_receivers.load(), leading.supplier.load());
        let of =
            |service| supplier.iter().filter(move |it| it.service == service).flat_map(|it| &it.terms.shred_receivers);
        let group = leading.multicast.load().as_ref().and_then(|groups| groups.root);
        let (as_root, bam) = (Vec::from_iter(of(Service::Engine).chain(&group)), Vec::from_iter(of(Service::Bam)));
        if receivers.is_empty() && as_root.is_empty() && bam.is_empty() {
            return;
        }
        let (mut copies, mut room) = (Vec::new(), Scratch::default());
        for shred in shreds {
            let Some(Tree { leader, cluster }) = self.tree(bank, shred.slot()) else { continue };
            let is_root = !as_root.is_empty() && cluster.is_root(&mut room, shred.id().seed(&leader), &leader);
            let next_window = shred.slot().saturating_add(NUM_CONSECUTIVE_LEADER_SLOTS);
            let precedes_ours =
                !bam.is_empty() && bank.leader_at(next_window).is_some_and(|next| next.identity == self.me);
            let more = as_root.iter().filter(|_| is_root).chain(bam.iter().filter(|_| precedes_ours)).copied();
            copies.extend(receivers.iter().chain(more.filter(|to| !receivers.contains(to))).map(|to| (*to, shred)));
        }
        self.send_copies(node_state, copies);
    }

    fn send_copies(&mut self, node_state: &NodeState, copies: Vec<(SocketAddr, &Shred)>) {
        let (groups, hosts): (Vec<_>, Vec<_>) = copies.into_iter().partition(|(to, _)| to.ip().is_multicast());
        if !groups.is_empty() && self.multicast_port.is_none() {
            self.multicast_port = multicast::sender().ok();
        }
        let to_groups = self.multicast_port.as_ref().map_or(0, |port| send(port, groups.into_iter()));
        node_state.counters.add(Counter::ShredsCopied, to_groups + send(&self.port, hosts.into_iter()));
    }

    /// Returns the Turbine address of the leader of the window after that of `slot`, unless that is this node.
    fn next_leader(&mut self, bank: &Bank, slot: Slot) -> Option<SocketAddr> {
        let leader = bank.leader_at((slot | (NUM_CONSECUTIVE_LEADER_SLOTS - 1)) + 1)?.identity;
        let me = self.me;
        self.cluster(bank, slot)?.find(&leader).filter(|_| leader != me)?.tvu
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

    /// Returns the shred to retransmit, and its Turbine children if precomputed. The retransmitter's signature is
    /// zeroed, as in agave 4.5, so that only a leader signs a Merkle root.
    fn prepare(&mut self, shred: &Shred) -> (Shred, Option<Vec<usize>>) {
        let mut shred = shred.clone();
        if shred.retransmitter_signature().is_some_and(|signature| signature != Signature::default()) {
            shred.resign(&Signature::default());
        }
        let children = self.ahead.take(&shred);
        (shred, children)
    }

    /// Returns the inputs of a slot's Turbine trees, or `None` if we lead the slot or its epoch is unknown.
    fn tree(&mut self, bank: &Bank, slot: Slot) -> Option<Tree> {
        let leader = bank.leader_at(slot).map(|leader| leader.identity).filter(|leader| *leader != self.me)?;
        Some(Tree { leader, cluster: self.cluster(bank, slot)?.clone() })
    }

    fn cluster(&mut self, bank: &Bank, slot: Slot) -> Option<&Arc<ClusterNodes>> {
        let epoch = bank.epoch_schedule().get_epoch(slot);
        if !self.clusters.contains_key(&epoch) {
            let stakes = bank.epoch_stakes(epoch)?;
            let stakes = stakes.staked_nodes().iter().map(|(node, stake)| (*node, *stake)).collect();
            let is_new = bank.is_in_force_for_shreds(&switch_to_chacha8_turbine::id(), slot);
            let cipher = if is_new { Cipher::ChaCha8 } else { Cipher::ChaCha20 };
            let contacts = self.peers.values().filter_map(|peer| Some((peer.pubkey, peer.socket(SocketTag::Tvu)?)));
            let cluster = ClusterNodes::new(self.me, self.own_tvu, &stakes, contacts, cipher, self.rule);
            if self.clusters.len() >= EPOCHS_MAX {
                self.clusters.pop_first();
                self.ahead.forget();
                self.changes += 1;
            }
            self.clusters.insert(epoch, Arc::new(cluster));
        }
        self.clusters.get(&epoch)
    }
}

impl Job {
    fn run(self) -> Option<ChildrenBatch> {
        match self {
            Self::Send(sending, port) => {
                thread_local!(static OWN_PORT: OnceCell<UdpPort> = const { OnceCell::new() });
                OWN_PORT.with(|own| sending.run(own.get_or_init(|| port.sibling().unwrap_or(port))));
                None
            }
            Self::Precompute { ids, tree, changes } => {
                let children = tree.children(ids.iter().copied());
                Some(ChildrenBatch { children: ids.into_iter().zip(children).collect(), changes })
            }
        }
    }
}

impl RetransmitJob {
    fn run(self, port: &UdpPort) {
        let Self { shreds, tree, node_state } = self;
        let send = |shreds: &mut dyn Iterator<Item = (&Shred, &Vec<usize>)>| {
            let mut datagrams: Vec<(SocketAddr, &[u8])> = Vec::new();
            for (shred, children) in shreds {
                datagrams.extend(tree.cluster.addresses(children).map(|to| (to, shred.payload().as_ref())));
            }
            port.send_grouped(&mut datagrams).packets as u64
        };
        // The shreds whose children are known do not wait while those of the others are drawn.
        let (ahead, late): (Vec<_>, Vec<_>) = shreds.iter().partition(|(_, children)| children.is_some());
        let mut sent = send(&mut ahead.iter().filter_map(|(shred, children)| Some((shred, children.as_ref()?))));
        let drawn = tree.children(late.iter().map(|(shred, _)| shred.id()));
        sent += send(&mut late.iter().map(|(shred, _)| shred).zip(&drawn));
        node_state.counters.add(Counter::ShredsRetransmitted, sent);
        node_state.counters.add(Counter::ShredsDrawnAhead, ahead.len() as u64);
        node_state.counters.add(Counter::ShredsThroughTurbine, shreds.len() as u64);
    }

    /// Returns an upper bound on the job's cost, in steps of the weighted shuffle.
    fn work(&self) -> usize {
        let of = |children: &Option<Vec<_>>| {
            children.as_ref().map_or(self.tree.cluster.nodes().len(), |children| children.len() * DRAWS_A_DATAGRAM)
        };
        self.shreds.iter().map(|(_, children)| of(children)).sum()
    }
}

impl Tree {
    fn children(&self, ids: impl Iterator<Item = ShredId>) -> Vec<Vec<usize>> {
        thread_local!(static ROOM: RefCell<Scratch> = RefCell::default());
        let Self { leader, cluster } = self;
        let seeds: Vec<_> = ids.map(|id| id.seed(leader)).collect();
        ROOM.with_borrow_mut(|room| cluster.retransmit_children(room, &seeds, leader, FANOUT)).unwrap_or_default()
    }
}

/// Sends each shred to its address, and returns the number of packets sent.
fn send<'a>(port: &UdpPort, shreds: impl Iterator<Item = (SocketAddr, &'a Shred)>) -> u64 {
    let datagrams: Vec<(SocketAddr, &[u8])> = shreds.map(|(to, shred)| (to, shred.payload().as_ref())).collect();
    port.send_many(&datagrams).packets as u64
}

const EPOCHS_MAX: usize = 4;
const REBUILD_AFTER: Duration = Duration::from_secs(5);
/// The most shreds in one retransmit job (a few milliseconds). A longer job would delay them for all nodes downstream.
const SHREDS_A_JOB: usize = 16;
const JOBS_A_WORKER: usize = 2;
/// The least retransmit work, in steps of Turbine's weighted shuffle, that is worth waking a worker thread for.
const WORK_MIN: usize = 4_000;
const DRAWS_A_DATAGRAM: usize = 150;
/// The fewest nodes for which Turbine children are precomputed. With fewer, the tree has one layer and is cheap.
const AHEAD_NODES_MIN: usize = FANOUT + 3;

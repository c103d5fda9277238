//! Sending shreds: those of others on to our children, our own each to its one first receiver.
//!
//! Our place in the tree is a matter of up to thousands of draws for each shred, and a node with much stake sends each to dozens. In a large cluster that is
//! the workers' job, while the stage stores; what they have no room for it does itself.

use {
    super::admission::is_in_force,
    crate::workers::{Crew, Workers, cores},
    agave_feature_set::switch_to_chacha8_turbine,
    std::{collections::BTreeMap, io, net::SocketAddr, sync::Arc},
    tandem_bank::Bank,
    tandem_env::Doorbell,
    tandem_net::UdpPort,
    tandem_shred::Shred,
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
    workers: Workers<Job, ()>,
    /// Our signature of the last set that wanted one: its shreds come together.
    resigned: Option<(Pubkey, Hash, Signature)>,
}

/// Shreds to be sent on, each with its leader and the cluster of its epoch.
struct Job {
    shreds: Vec<(Shred, Pubkey, Arc<ClusterNodes>)>,
    port: UdpPort,
    views: Arc<Views>,
}

impl Turbine {
    /// With threads of its own.
    pub fn new(port: UdpPort, rule: AddressRule) -> io::Result<Self> {
        let nobody = ContactInfo::new(Pubkey::default(), 0, 0, Default::default());
        let threads = (cores() / 2).clamp(1, WORKERS_MAX);
        // The stage needs nothing back, and is not woken.
        let crew = Crew { name: "turbine", threads, room: JOBS_A_WORKER * threads };
        let workers = Workers::start(crew, &Doorbell::default(), Job::run)?;
        Ok(Self {
            port,
            rule,
            clusters: BTreeMap::new(),
            me: Pubkey::default(),
            peers: Arc::default(),
            contact: Arc::new(nobody),
            workers,
            resigned: None,
        })
    }

    /// Takes note of who is there now.
    pub fn look(&mut self, views: &Views) {
        let (me, peers, contact) = (views.speaker.key().pubkey(), views.peers.load_full(), views.contact.load_full());
        if me != self.me || !Arc::ptr_eq(&peers, &self.peers) || !Arc::ptr_eq(&contact, &self.contact) {
            self.clusters.clear();
            (self.me, self.peers, self.contact) = (me, peers, contact);
        }
    }

    /// `shreds` are verified. Those of our own slots stay here.
    pub fn retransmit(&mut self, views: &Arc<Views>, bank: &Bank, shreds: &[Shred]) {
        for some in shreds.chunks(SHREDS_A_JOB) {
            let shreds: Vec<_> = some.iter().filter_map(|shred| self.prepare(views, bank, shred)).collect();
            let draws: usize = shreds.iter().map(|(.., cluster)| cluster.nodes().len()).sum();
            let job = Job { shreds, port: self.port.clone(), views: views.clone() };
            while self.workers.take().is_some() {}
            if draws >= DRAWS_MIN && self.workers.has_room() { self.workers.give(job) } else { job.run() }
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

    fn prepare(&mut self, views: &Views, bank: &Bank, shred: &Shred) -> Option<(Shred, Pubkey, Arc<ClusterNodes>)> {
        let leader = bank.leader_at(shred.slot()).map(|leader| leader.identity).filter(|leader| *leader != self.me)?;
        let (cluster, mut shred) = (self.cluster(bank, shred.slot())?.clone(), shred.clone());
        if shred.resigned() {
            shred.resign(&self.signature(views, &leader, shred.merkle_root())?);
        }
        Some((shred, leader, cluster))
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
    fn run(self) {
        let (mut room, mut out) = (Room::default(), Vec::new());
        for (shred, leader, cluster) in &self.shreds {
            let children = cluster.retransmit_children(&mut room, shred.id().seed(leader), leader, FANOUT);
            out.extend(children.into_iter().flatten().map(|to| (to, shred)));
        }
        self.views.counters.add("shreds_retransmitted", send(&self.port, out.into_iter()));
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
const DRAWS_MIN: usize = 4_000;

//! The cluster as turbine sees it in one epoch (turbine/src/cluster_nodes.rs).

use {
    crate::{
        rng::{Cipher, TurbineRng},
        shuffle::{IN_STEP, Order, WeightedShuffle},
        tree,
    },
    std::{
        cmp::Reverse,
        collections::{HashMap, HashSet},
        net::{IpAddr, SocketAddr, SocketAddrV4},
        sync::Arc,
    },
    tandem_types::Pubkey,
};

/// How many nodes each node sends a shred on to.
pub const FANOUT: usize = 200;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Node {
    pub pubkey: Pubkey,
    /// In the epoch of the shreds in question.
    pub stake: u64,
    /// Where it takes shreds; unknown for staked nodes that gossip does not know. They keep their place in the order.
    pub tvu: Option<SocketAddr>,
}

/// How many nodes may share an address.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AddressRule {
    /// Clusters for development, where all nodes may be one machine.
    Any,
    /// All others: the node with most stake of each IP address.
    OnePerIp,
}

/// Turbine does not use IPv6.
fn ipv4(tvu: Option<SocketAddr>) -> Option<SocketAddrV4> {
    match tvu? {
        SocketAddr::V4(tvu) => Some(tvu),
        SocketAddr::V6(_) => None,
    }
}

/// Room to draw orders in: whoever keeps it does not ask for a hundred kilobytes for each shred.
#[derive(Default)]
pub struct Room([[Order; IN_STEP]; 2]);

/// A shred of our own came back.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("we lead this slot ourselves")]
pub struct Loopback;

/// All nodes with stake or with a known address and ourselves, in the order every node agrees on.
/// A clone shares everything but the addresses.
#[derive(Clone)]
pub struct ClusterNodes {
    me: Pubkey,
    cipher: Cipher,
    rule: AddressRule,
    /// Holds each node's identity and stake.
    nodes: Arc<Vec<(Pubkey, u64)>>,
    addresses: Vec<Option<SocketAddrV4>>,
    /// So many of them have stake.
    staked: usize,
    places: Arc<HashMap<Pubkey, usize>>,
    shuffle: Arc<WeightedShuffle>,
    /// Without us: a leader does not send to itself.
    broadcast: Arc<WeightedShuffle>,
}

impl ClusterNodes {
    /// `stakes`: by node, of the epoch of the shreds' slots. `contacts`: the nodes gossip knows, of our shred version,
    /// with their TVU socket.
    pub fn new(
        me: Pubkey,
        my_tvu: Option<SocketAddr>,
        stakes: &HashMap<Pubkey, u64>,
        contacts: impl IntoIterator<Item = (Pubkey, SocketAddr)>,
        cipher: Cipher,
        rule: AddressRule,
    ) -> Self {
        let stake = |pubkey: &Pubkey| stakes.get(pubkey).copied().unwrap_or(0);
        let with_stake = |pubkey, tvu| Node { pubkey, stake: stake(&pubkey), tvu };
        let others = contacts.into_iter().filter(|(pubkey, _)| *pubkey != me);
        let mut known: HashMap<Pubkey, Node> =
            others.map(|(pubkey, tvu)| (pubkey, with_stake(pubkey, Some(tvu)))).collect();
        known.insert(me, with_stake(me, my_tvu));
        for (pubkey, stake) in stakes.iter().filter(|(_, stake)| **stake > 0) {
            known.entry(*pubkey).or_insert(Node { pubkey: *pubkey, stake: *stake, tvu: None });
        }
        let mut nodes: Vec<Node> = known.into_values().collect();
        nodes.sort_unstable_by_key(|node| Reverse((node.stake, node.pubkey)));
        match rule {
            AddressRule::Any => {}
            AddressRule::OnePerIp => keep_one_per_ip(&mut nodes),
        }

        let places: HashMap<Pubkey, usize> = nodes.iter().enumerate().map(|(i, node)| (node.pubkey, i)).collect();
        let shuffle = WeightedShuffle::new(nodes.iter().map(|node| node.stake));
        let mut broadcast = shuffle.clone();
        if let Some(place) = places.get(&me) {
            broadcast.remove(*place);
        }
        let staked = nodes.partition_point(|node| node.stake > 0);
        let (nodes, addresses) = nodes.iter().map(|node| ((node.pubkey, node.stake), ipv4(node.tvu))).unzip();
        let (nodes, places) = (Arc::new(nodes), Arc::new(places));
        let [shuffle, broadcast] = [shuffle, broadcast].map(Arc::new);
        Self { me, cipher, rule, nodes, addresses, staked, places, shuffle, broadcast }
    }

    /// Returns the nodes in the order of their indexes.
    pub fn nodes(&self) -> impl ExactSizeIterator<Item = Node> {
        (0..self.nodes.len()).map(|index| self.node(index))
    }

    /// Returns the node with this identity.
    pub fn find(&self, pubkey: &Pubkey) -> Option<Node> {
        self.places.get(pubkey).map(|index| self.node(*index))
    }

    /// Returns the current TVU addresses of the nodes that `retransmit_children` has named.
    pub fn addresses<'a>(&'a self, children: &'a [usize]) -> impl Iterator<Item = SocketAddr> {
        children.iter().filter_map(|index| self.addresses[*index]).map(SocketAddr::V4)
    }

    /// Changes a node's TVU address, also for the trees that are already drawn.
    ///
    /// Returns false if a cluster that is built anew could differ from this one: a node without stake has come or
    /// gone, or another node may now have or lose an IP address.
    pub fn set_address(&mut self, pubkey: &Pubkey, tvu: Option<SocketAddr>) -> bool {
        let Some(&index) = self.places.get(pubkey) else { return tvu.is_none() };
        let ip_of = |address: &Option<SocketAddrV4>| address.map(|tvu| IpAddr::V4(*tvu.ip()));
        let ip = tvu.map(|tvu| tvu.ip());
        if self.rule == AddressRule::Any || ip == ip_of(&self.addresses[index]) {
            self.addresses[index] = ipv4(tvu);
            return tvu.is_some() || index < self.staked;
        }
        // Of the nodes with one IP address, only the first one is sent to.
        let holder = ip.and_then(|ip| self.addresses.iter().position(|address| ip_of(address) == Some(ip)));
        self.addresses[index] = ipv4(tvu).filter(|_| holder.is_none_or(|holder| holder > index));
        holder.filter(|holder| *holder > index).into_iter().for_each(|holder| self.addresses[holder] = None);
        false
    }

    fn node(&self, index: usize) -> Node {
        let (pubkey, stake) = self.nodes[index];
        Node { pubkey, stake, tvu: self.addresses[index].map(SocketAddr::V4) }
    }

    /// As leader: the one node a shred of ours goes to. It may have no address, then the shred goes to nobody.
    pub fn broadcast_peer(&self, seed: [u8; 32]) -> Option<Node> {
        let index = self.broadcast.first(&mut TurbineRng::new(self.cipher, seed))?;
        Some(self.node(index))
    }

    /// Returns whether this node is the root of the tree of a shred of `leader`'s.
    pub fn is_root(&self, Room([[order, ..], _]): &mut Room, seed: [u8; 32], leader: &Pubkey) -> bool {
        self.begin(order, seed, leader);
        order.draw_to(1);
        order.drawn.first().is_some_and(|root| self.nodes[*root].0 == self.me)
    }

    /// Returns for each of these shreds of `leader` the indexes of our children. Several at once take less time.
    ///
    /// Each place that is looked at is a draw, and most nodes have no child: nothing is drawn behind the last node that has one, unless it is for children of ours.
    pub fn retransmit_children(
        &self,
        Room([waiting, fresh]): &mut Room,
        seeds: &[[u8; 32]],
        leader: &Pubkey,
        fanout: usize,
    ) -> Result<Vec<Vec<usize>>, Loopback> {
        if *leader == self.me {
            return Err(Loopback);
        }
        let count = self.nodes.len() - usize::from(self.places.contains_key(leader));
        let parents = (0..count).take_while(|place| tree::has_children(fanout, *place, count)).count();
        let mut all = vec![Vec::new(); seeds.len()];
        // Those without stake come last, and one of the others may be the leader.
        let can_be_parent = |me: &&usize| **me < self.staked || self.staked <= parents;
        let Some(me) = self.places.get(&self.me).filter(can_be_parent) else { return Ok(all) };
        let children = |place| tree::children(fanout, place).take_while(move |child| *child < count);
        let len = |place| children(place).last().map_or(0, |last| last + 1);
        // The orders in which this node has children are gathered, so that their long rest is drawn in step too.
        let mut waits: Vec<(usize, usize)> = Vec::new();
        let mut finish = |waiting: &mut [Order], waits: &mut Vec<(usize, usize)>| {
            let lens = Vec::from_iter(waits.iter().map(|(_, place)| len(*place)));
            Order::draw_all_to(&mut waiting[..lens.len()], &lens);
            for ((shred, place), order) in waits.drain(..).zip(waiting) {
                all[shred] = children(place).map(|child| order.drawn[child]).collect();
            }
        };
        for (first, seeds) in (0..).step_by(IN_STEP).zip(seeds.chunks(IN_STEP)) {
            let orders = &mut fresh[..seeds.len()];
            orders.iter_mut().zip(seeds).for_each(|(order, seed)| self.begin(order, *seed, leader));
            Order::draw_all_to(orders, &[parents; IN_STEP]);
            for (shred, order) in (first..).zip(orders) {
                let Some(place) = order.drawn.iter().position(|drawn| drawn == me) else { continue };
                std::mem::swap(&mut waiting[waits.len()], order);
                waits.push((shred, place));
                if waits.len() == IN_STEP {
                    finish(waiting, &mut waits);
                }
            }
        }
        finish(waiting, &mut waits);
        Ok(all)
    }

    /// The node a shred of `leader`'s should have come to us from. `None` if that is the leader itself, or if nobody can
    /// know: the places of nodes without stake depend on what each node has heard. What the tests hold the children against.
    #[cfg(test)]
    pub fn retransmit_parent(
        &self,
        seed: [u8; 32],
        leader: &Pubkey,
        fanout: usize,
    ) -> Result<Option<Pubkey>, Loopback> {
        if *leader == self.me {
            return Err(Loopback);
        }
        let Some(me) = self.places.get(&self.me).filter(|me| **me < self.staked) else { return Ok(None) };
        let order = self.whole_order(seed, leader);
        let parent = order.iter().position(|drawn| drawn == me).and_then(|place| tree::parent(fanout, place));
        Ok(parent.map(|place| self.nodes[order[place]].0))
    }

    #[cfg(test)]
    fn whole_order(&self, seed: [u8; 32], leader: &Pubkey) -> Vec<usize> {
        let mut order = Order::default();
        self.begin(&mut order, seed, leader);
        order.draw_to(usize::MAX);
        order.drawn
    }

    fn begin(&self, order: &mut Order, seed: [u8; 32], leader: &Pubkey) {
        order.begin(&self.shuffle, self.places.get(leader).copied(), TurbineRng::new(self.cipher, seed));
    }
}

/// Later nodes of an address lose it; without one they only stay if they have stake (`nodes` is sorted by stake).
fn keep_one_per_ip(nodes: &mut Vec<Node>) {
    let mut taken: HashSet<IpAddr> = HashSet::new();
    nodes.retain_mut(|node| {
        node.tvu = node.tvu.filter(|tvu| taken.insert(tvu.ip()));
        node.stake > 0 || node.tvu.is_some()
    });
}

#[cfg(test)]
mod tests;

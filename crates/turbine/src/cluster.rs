//! The nodes of one epoch from which Turbine trees are drawn (turbine/src/cluster_nodes.rs).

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

/// The most children of a node in the Turbine tree.
pub const FANOUT: usize = 200;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Node {
    pub pubkey: Pubkey,
    /// The node's stake in the epoch of the shreds.
    pub stake: u64,
    /// The TVU address. A staked node without a known address keeps its position in the tree.
    pub tvu: Option<SocketAddr>,
}

/// The rule for nodes that share an IP address.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AddressRule {
    /// Any number of nodes may share an IP address, as in development clusters on one machine.
    Any,
    /// Only the node with the most stake at each IP address gets shreds.
    OnePerIp,
}

/// Returns the TVU address only if it is IPv4, because Turbine does not use IPv6.
fn ipv4(tvu: Option<SocketAddr>) -> Option<SocketAddrV4> {
    match tvu? {
        SocketAddr::V4(tvu) => Some(tvu),
        SocketAddr::V6(_) => None,
    }
}

/// Reusable memory for shuffles, which saves an allocation of about 100 KB per shred.
#[derive(Default)]
pub struct Scratch([[Order; IN_STEP]; 2]);

/// The error for an attempt to retransmit a shred of our own leader slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("we lead this slot ourselves")]
pub struct Loopback;

/// The nodes that Turbine trees are built from: this node, all staked nodes and all with a TVU address, sorted by
/// descending stake and key. A clone copies only the addresses, and shares the rest.
#[derive(Clone)]
pub struct ClusterNodes {
    me: Pubkey,
    cipher: Cipher,
    rule: AddressRule,
    /// Each node's identity and stake.
    nodes: Arc<Vec<(Pubkey, u64)>>,
    addresses: Vec<Option<SocketAddrV4>>,
    /// The number of staked nodes, which come first in `nodes`.
    staked: usize,
    places: Arc<HashMap<Pubkey, usize>>,
    shuffle: Arc<WeightedShuffle>,
    /// The stake-weighted shuffle of all other nodes, which picks the Turbine root for each shred that we produce.
    broadcast: Arc<WeightedShuffle>,
}

impl ClusterNodes {
    /// Builds Turbine's node list from the stakes of the shreds' epoch, and the TVU addresses of our gossip peers.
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

    /// Iterates over the cluster's nodes in index order, which is by descending stake.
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

    /// Changes a node's TVU address, also for Turbine trees that are already computed. Returns false if the node list
    /// needs rebuilding, because an unstaked node joined or left, or the one-node-per-IP rule may now pick other nodes.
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

    /// Returns the root of the Turbine tree for one of our own shreds. That node may have no address.
    pub fn broadcast_peer(&self, seed: [u8; 32]) -> Option<Node> {
        let index = self.broadcast.first(&mut TurbineRng::new(self.cipher, seed))?;
        Some(self.node(index))
    }

    /// Returns whether this node is the root of the Turbine tree for the shred with this seed and leader.
    pub fn is_root(&self, Scratch([[order, ..], _]): &mut Scratch, seed: [u8; 32], leader: &Pubkey) -> bool {
        self.begin(order, seed, leader);
        order.draw_to(1);
        order.drawn.first().is_some_and(|root| self.nodes[*root].0 == self.me)
    }

    /// Returns the node indexes of our Turbine children for each shred seed. Passing many seeds at once is faster.
    ///
    /// To save time, only the tree's non-leaf positions are shuffled, unless this node turns out to hold one of them.
    pub fn retransmit_children(
        &self,
        Scratch([waiting, fresh]): &mut Scratch,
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
        // Unstaked nodes come after all staked ones, one of which may be the excluded leader.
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

    /// Returns our Turbine parent for a shred, so that tests can cross-check the children. Returns `None` if we are the
    /// root, or if we are unstaked, because such positions depend on each node's view of gossip.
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

/// Clears the TVU address of all but the most staked node on each IP, then drops unstaked nodes that have no address.
fn keep_one_per_ip(nodes: &mut Vec<Node>) {
    let mut taken: HashSet<IpAddr> = HashSet::new();
    nodes.retain_mut(|node| {
        node.tvu = node.tvu.filter(|tvu| taken.insert(tvu.ip()));
        node.stake > 0 || node.tvu.is_some()
    });
}

#[cfg(test)]
mod tests;

//! Publishes the contacts of the gossip table for the other stages. A change copies one shard of the published map.

use {
    std::sync::Arc, tandem_epoch::PubkeyMap, tandem_gossip::Gossip, tandem_node_state::NodeState, tandem_types::Pubkey,
    tandem_wire::contact_info::ContactInfo,
};

/// Publishes what gossip now has of these nodes, and this node's own contact info.
pub(super) fn publish(node_state: &NodeState, gossip: &Gossip, nodes: Vec<Pubkey>) {
    let (mut peers, mut has_changed) = (PubkeyMap::clone(&node_state.peers.load()), false);
    for node in nodes {
        match gossip.reachable_peer(&node) {
            Some(peer) if peers.get(&node).is_some_and(|known| is_same(known, &peer)) => {}
            Some(peer) => {
                peers.insert(node, peer);
                has_changed = true;
            }
            None => has_changed |= peers.remove(&node).is_some(),
        }
    }
    if has_changed {
        node_state.peers.store(Arc::new(peers));
    }
    if !is_same(&node_state.contact.load(), gossip.me()) {
        node_state.contact.store(Arc::new(gossip.me().clone()));
    }
}

/// Publishes the nodes that have fallen silent, or are heard again with the same contact info. Gossip reports neither.
pub(super) fn publish_activity(node_state: &NodeState, gossip: &Gossip) {
    let known = node_state.peers.load_full();
    let silent = known.iter().map(|(node, _)| node).filter(|node| gossip.peer(node).is_none());
    let heard = gossip.peers().map(|peer| &peer.pubkey).filter(|node| !known.contains_key(node));
    publish(node_state, gossip, silent.chain(heard).copied().collect());
}

/// Compares two contact infos without the time of their last renewal.
fn is_same(one: &ContactInfo, two: &ContactInfo) -> bool {
    one.pubkey == two.pubkey
        && one.outset == two.outset
        && one.shred_version == two.shred_version
        && one.version == two.version
        && one.sockets().eq(two.sockets())
}

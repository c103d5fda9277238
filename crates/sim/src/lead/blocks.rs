//! Produces the simulated validator's blocks: signed FEC sets of one shred each, without transactions.

use {
    crate::{alpenglow::block_of, node::OpenBlock, world::World},
    tandem_producer::Event,
    tandem_types::{Block, Hash, NUM_CONSECUTIVE_LEADER_SLOTS, Slot},
};

impl World {
    /// Signs and sends one of the `SETS` ordinary FEC sets of the block in production. The last one completes it.
    pub fn lead_set(&mut self, node: usize, slot: Slot, set: u32) {
        if !self.send_set(node, slot, None) || set + 1 < SETS {
            return;
        }
        let Some(process) = self.hosts[node].process.as_mut() else { return };
        let Some(OpenBlock { parent, has_marker, .. }) = process.producing.take() else { return };
        let is_ready = process.ready_parents.contains(&(slot, block_of(self.chain.blocks[parent].key)));
        if self.alpenglow.is_some() && slot.is_multiple_of(NUM_CONSECUTIVE_LEADER_SLOTS) && !is_ready {
            let what = format!("node {node} completed slot {slot} on a parent that ParentReady had not named");
            self.oracle.violate("ready parent", what);
        }
        if has_marker {
            self.count("own blocks with a marker");
        }
        let block = match self.alpenglow {
            Some(_) => self.chain.add_version(slot, parent, OWN_VERSIONS + node as u8),
            None => self.chain.add_own(slot, parent, &mut self.rng),
        };
        match self.alpenglow {
            _ if self.hosts[node].cluster_cut => {}
            Some(_) => self.publish(&[block]),
            None => self.spread(block, Some(node)),
        }
        self.lead_event(node, Event::Frozen(block_of(self.chain.blocks[block].key)));
        self.block_arrives(node, block);
    }

    /// Signs and sends the UpdateParent marker that names the block's current parent, in its own FEC set.
    pub(super) fn send_marker(&mut self, node: usize, slot: Slot) {
        // The marker is never the first set, which holds the header.
        if self.producing(node, slot).is_some_and(|producing| producing.next_set == 0) {
            self.send_set(node, slot, None);
        }
        let Some(producing) = self.producing(node, slot) else { return };
        producing.has_marker = true;
        let parent = producing.parent;
        self.send_set(node, slot, Some(block_of(self.chain.blocks[parent].key)));
    }

    fn producing(&mut self, node: usize, slot: Slot) -> Option<&mut OpenBlock> {
        self.process(node)?.producing.as_mut().filter(|producing| producing.slot == slot)
    }

    /// Signs and sends the block's next FEC set, which is an UpdateParent marker if there is a `new_parent`. Returns
    /// false if the block is no longer in production, or if signing was refused.
    fn send_set(&mut self, node: usize, slot: Slot, new_parent: Option<Block>) -> bool {
        let (salt, now, is_cut) = (self.rng.next(), self.now, self.hosts[node].cluster_cut);
        let Some(process) = self.hosts[node].process.as_mut() else { return false };
        let Some(producing) = process.producing.as_mut().filter(|producing| producing.slot == slot) else {
            return false;
        };
        let (set, term) = (producing.next_set, producing.signer.term());
        producing.next_set += 1;
        // No two blocks have the same content: their signatures tell them apart.
        let mut root = [set as u8; 32];
        root[8..16].copy_from_slice(&salt.to_le_bytes());
        root[16..24].copy_from_slice(&now.to_le_bytes());
        let Ok(signature) = producing.signer.sign_shred_root(set, &Hash::new_from_array(root)) else {
            process.producing = None;
            self.lead_event(node, Event::Broken { slot });
            return false;
        };
        if !process.keyring.is_unlocked() {
            self.oracle.violate("locked first", format!("node {node} signed a block for {slot} with locked keys"));
        }
        let bytes = shred(signature.as_ref(), slot, set, &new_parent.map_or_else(|| root.to_vec(), marker));
        self.oracle.shred_released(node, process, (slot, is_cut), term, bytes);
        if let Err(what) = self.oracle.signed_blocks.add((process.instance, slot), set, new_parent.is_some()) {
            self.oracle.violate("one block", format!("node {node}, slot {slot}: {what}"));
        }
        if let Some(cluster) = self.alpenglow.as_mut().filter(|_| !is_cut) {
            cluster.parts.insert(slot);
        }
        true
    }
}

/// Serializes an UpdateParent marker: 0 entries, marker version 1, kind 2, length 41, payload version 1, and `parent`.
fn marker(parent: Block) -> Vec<u8> {
    [&[0; 8][..], &[1, 0, 2, 41, 0, 1], &parent.slot.to_le_bytes(), &parent.id.0.to_bytes()].concat()
}

/// Builds a data shred with only the fields that the duplicate block check (`crates/audit`) reads: signature, variant,
/// slot, index, shred version, FEC set index, data-complete flag, size and content.
fn shred(signature: &[u8], slot: Slot, set: u32, content: &[u8]) -> Vec<u8> {
    let mut bytes = signature.to_vec();
    bytes.push(0x96);
    bytes.extend_from_slice(&slot.to_le_bytes());
    bytes.extend_from_slice(&set.to_le_bytes());
    bytes.extend_from_slice(&[0; 2]);
    bytes.extend_from_slice(&set.to_le_bytes());
    bytes.extend_from_slice(&[0, 0, 0x40]);
    bytes.extend_from_slice(&(88 + content.len() as u16).to_le_bytes());
    bytes.extend_from_slice(content);
    bytes.resize(1203, 0);
    bytes
}

/// The number of FEC sets in a simulated block, not counting that of an UpdateParent marker.
pub const SETS: u32 = 3;
/// The block version of our first machine. Each machine adds its index, so that their blocks for one slot differ.
const OWN_VERSIONS: u8 = 100;

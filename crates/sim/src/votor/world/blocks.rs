//! Produces, replays and repairs the blocks of the Votor simulation.

use {
    super::{LocalEvent, Message, World},
    crate::votor::net::{Cluster, EPOCH},
    std::time::Duration,
    tandem_types::{BlockId, Hash, Slot},
    tandem_votor::{Block, Event},
};

impl World {
    /// Schedules the replay of a stored block, or the repair of its missing parent.
    pub(super) fn have(&mut self, at: usize, block: Block, parent: Block) {
        let node = &self.nodes[at];
        if node.executed.contains(&parent) {
            let execution = Duration::from_millis(self.rng.between(2, 60));
            self.own_after(at, execution, LocalEvent::Execute(block));
        } else if !node.disk.blocks.contains_key(&parent) && parent.slot > node.disk.root.slot {
            self.ask_for(at, parent);
        }
    }

    pub(super) fn ask_for(&mut self, at: usize, block: Block) {
        if !self.nodes[at].disk.blocks.contains_key(&block) && self.nodes[at].wanted.insert(block) {
            self.own_after(at, Duration::ZERO, LocalEvent::Ask(block));
        }
    }

    pub(super) fn execute(&mut self, at: usize, block: Block) {
        if !self.nodes[at].executed.insert(block) {
            return;
        }
        // A bank knows the stakes of the epoch after its own.
        let epoch = block.slot / EPOCH + 1;
        if epoch > self.nodes[at].epoch {
            self.nodes[at].epoch = epoch;
            self.send_to_votor(at, Event::Epoch(self.cluster.epoch(epoch)));
        }
        if block.slot > self.nodes[at].disk.root.slot {
            self.send_to_votor(at, Event::Frozen(block));
        }
        let blocks = &self.nodes[at].disk.blocks;
        let children = blocks.iter().filter(|(_, parent)| **parent == block).map(|(child, _)| *child);
        for child in children.collect::<Vec<_>>() {
            self.have(at, child, block);
        }
    }

    /// Produces a node's leader window. Retries up to `tries` times while the parent is not replayed.
    pub(super) fn lead(&mut self, at: usize, slot: Slot, tries: u8) {
        let node = &mut self.nodes[at];
        let parent = node.machine.as_ref().and_then(|machine| machine.parent_for(slot));
        let Some(mut parent) = parent.filter(|_| slot > node.disk.led && node.is_active) else { return };
        if !node.executed.contains(&parent) {
            if tries > 0 {
                self.own_after(at, Duration::from_millis(20), LocalEvent::Lead { slot, tries: tries - 1 });
            }
            return;
        }
        let end = slot - slot % 4 + 3;
        node.disk.led = end;
        let mut at_work = Duration::from_millis(self.rng.below(self.plan.leader_delay_max_ms));
        for slot in slot..=end {
            at_work += Cluster::block_time(slot);
            let mut id = [0; 32];
            id[..8].copy_from_slice(&slot.to_le_bytes());
            id[8] = at as u8 + 1;
            let block = Block { slot, id: BlockId(Hash::new_from_array(id)) };
            self.own_after(at, at_work - Duration::from_millis(50), LocalEvent::Publish { block, parent });
            parent = block;
        }
    }

    /// Requests a block from a random peer, and repeats that until the block arrives.
    pub(super) fn ask(&mut self, at: usize, block: Block) {
        let node = &self.nodes[at];
        if !node.wanted.contains(&block) || block.slot <= node.disk.root.slot {
            self.nodes[at].wanted.remove(&block);
            return;
        }
        let peer = self.rng.index(self.nodes.len());
        let parent = self.nodes[peer].disk.blocks.get(&block).copied();
        if let Some(parent) = parent.filter(|_| self.nodes[peer].machine.is_some()) {
            self.send(peer, at, Message::Block { block, parent, was_asked_for: true });
        }
        self.own_after(at, Duration::from_millis(60), LocalEvent::Ask(block));
    }
}

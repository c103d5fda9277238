//! Finds a wrong or dead block that keeps this node from catching up under Tower BFT, and has it fetched again.
//!
//! Gossip has only recent votes, so a node that is behind never hears that an old block was confirmed. It learns that
//! from the confirmed blocks above it instead, because each block's shreds are chained to the id of its parent.

use {
    super::ReplayStage,
    std::collections::BTreeMap,
    tandem_ledger::BlockstoreReader,
    tandem_replay::Event,
    tandem_types::{BlockId, Hash, Slot},
};

impl ReplayStage {
    /// If replay is stalled, finds a wrong or dead ancestor of the confirmed blocks, and has it fetched again.
    pub(super) fn replace_block_under_confirmed(&mut self, is_stalled: bool) {
        let (root, blockstore) = (self.machine.root(), &self.shared.node_state.blockstore);
        self.confirmed = self.confirmed.split_off(&root);
        if is_stalled
            && self.todo.is_empty()
            && let Some((slot, id)) = wrong_block(blockstore, root, &self.confirmed)
        {
            self.handle(Event::BuiltOn { slot, id: id.0 });
        }
    }
}

/// Returns an ancestor slot of the newest confirmed block that must be refetched, and its correct block id: the highest
/// whose stored block is not the one that its child's shreds chain to, or else the lowest dead one.
fn wrong_block(blockstore: &BlockstoreReader, root: Slot, confirmed: &BTreeMap<Slot, Hash>) -> Option<(Slot, BlockId)> {
    let mut slot = confirmed.keys().rev().copied().find(|slot| blockstore.is_complete(*slot))?;
    let (mut confirmed_above, mut lowest_dead) = (0, None);
    loop {
        confirmed_above += usize::from(confirmed.contains_key(&slot));
        let (parent, id) = (blockstore.slot_meta(slot)?.parent?, blockstore.parent_block_id(slot)?);
        if parent <= root {
            return lowest_dead;
        }
        let proven = (confirmed_above >= CONFIRMED_ABOVE_MIN).then_some((parent, id));
        match (blockstore.block_id(parent), blockstore.is_dead(parent)) {
            (Some(ours), is_dead) if ours == id => lowest_dead = if is_dead { proven } else { lowest_dead },
            (Some(_), _) | (None, true) => return proven,
            // Repair is still fetching this block.
            (None, false) => return None,
        }
        slot = parent;
    }
}

/// How many confirmed descendants must chain to a block before it replaces ours. Tower votes name no block ids, so a
/// leader can fake its own blocks' chaining. Faking this many takes the leaders of eight windows in a row.
const CONFIRMED_ABOVE_MIN: usize = 32;

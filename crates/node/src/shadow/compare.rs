//! Decides whether the bank hash that we replayed for a block equals the cluster's. This module does no I/O.

#[cfg(test)]
mod tests;

use {
    std::{collections::BTreeMap, iter::successors},
    tandem_types::{BlockId, BlockKey, Hash, Slot},
};

/// Our own result of replaying a block, which `validator shadow` compares with the cluster's.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LocalBlock {
    pub slot: Slot,
    pub parent: BlockKey,
    /// The replayed block's id, or `None` if the id is unknown, for example because shreds were missing.
    pub block_id: Option<BlockId>,
    /// Our bank hash, or `None` if the block was marked dead before its bank was frozen.
    pub bank_hash: Option<Hash>,
    pub dead_reason: Option<String>,
}

/// The block id and bank hash that the cluster agreed on for a slot, with the proof of that agreement.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ClusterBlock {
    pub slot: Slot,
    pub block_id: Option<BlockId>,
    /// The cluster's bank hash, or `None` if the block has no footer that we can read.
    pub bank_hash: Option<Hash>,
    pub evidence: Evidence,
}

/// The proof that the cluster has agreed on a block's bank hash.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Evidence {
    /// A verified finalization certificate exists for `slot`, which is this block or one of its descendants.
    Certificate { slot: Slot },
    /// More than two thirds of the stake signed votes for this bank hash.
    Votes { stake: u64, total_stake: u64 },
    /// Our consensus code saw the cluster agree on the block, but replay failed to reproduce it after refetching it.
    GaveUp,
}

/// Our replay results and the cluster's bank hashes, kept until they can be compared.
pub(super) struct Comparator {
    last_match: Slot,
    local: BTreeMap<Slot, LocalBlock>,
    cluster: BTreeMap<Slot, ClusterBlock>,
}

impl Comparator {
    pub(super) fn new(root: Slot) -> Self {
        Self { last_match: root, local: BTreeMap::new(), cluster: BTreeMap::new() }
    }

    /// Returns the newest slot whose bank hash matched the cluster's, or the slot that the node started from.
    pub(super) fn last_match(&self) -> Slot {
        self.last_match
    }

    pub(super) fn local(&self, slot: Slot) -> Option<&LocalBlock> {
        self.local.get(&slot)
    }

    pub(super) fn cluster(&self, slot: Slot) -> Option<&ClusterBlock> {
        self.cluster.get(&slot)
    }

    /// Returns the cluster's bank hashes that no replay result of ours has matched yet, in slot order.
    pub(super) fn pending(&self) -> impl Iterator<Item = &ClusterBlock> {
        self.cluster.values()
    }

    /// Records a result of replay, which replaces an earlier result for the same slot.
    pub(super) fn add_local(&mut self, block: LocalBlock) {
        insert_bounded(&mut self.local, self.last_match, block.slot, block);
    }

    /// Removes and returns our replay results from `slot` on, because those slots will be replayed again.
    pub(super) fn forget_local_from(&mut self, slot: Slot) -> impl Iterator<Item = LocalBlock> {
        self.local.split_off(&slot).into_values()
    }

    pub(super) fn add_cluster(&mut self, block: ClusterBlock) {
        insert_bounded(&mut self.cluster, self.last_match, block.slot, block);
    }

    /// Appends to `matched` the slots whose bank hash equals the cluster's, and returns the first block that differs.
    pub(super) fn advance(&mut self, matched: &mut Vec<Slot>) -> Option<ClusterBlock> {
        let mut next = self.last_match + 1;
        while let Some((&slot, &cluster)) = self.cluster.range(next..).next() {
            next = slot + 1;
            let Some(local) = self.local.get(&slot) else { continue };
            if local.dead_reason.is_none() && local.bank_hash.is_some() && local.bank_hash == cluster.bank_hash {
                self.accept(slot, matched);
            } else if local.block_id.is_some() && local.block_id == cluster.block_id {
                return Some(cluster);
            }
            // Otherwise we replayed another version of the slot, and the node will fetch the cluster's.
        }
        None
    }

    /// Marks `slot` and its ancestors as matching the cluster, since a bank hash covers the parent's bank hash.
    fn accept(&mut self, slot: Slot, matched: &mut Vec<Slot>) {
        let parent = |block: &&LocalBlock| {
            self.local.get(&block.parent.slot).filter(|parent| parent.bank_hash == Some(block.parent.hash))
        };
        let chain: Vec<Slot> = successors(self.local.get(&slot), parent).map(|block| block.slot).collect();
        matched.extend(chain.into_iter().rev());
        self.last_match = slot;
        self.local = self.local.split_off(&(slot + 1));
        self.cluster = self.cluster.split_off(&(slot + 1));
    }
}

fn insert_bounded<T>(map: &mut BTreeMap<Slot, T>, last_match: Slot, slot: Slot, value: T) {
    if slot > last_match {
        map.insert(slot, value);
    }
    if map.len() > PENDING_SLOTS_MAX {
        map.pop_first();
    }
}

/// The most slots that may await the bank hash comparison. It is at least twice replay's limit of unrooted blocks.
pub(super) const PENDING_SLOTS_MAX: usize = 8_192;

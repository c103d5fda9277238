//! Serves repair requests by block id. Many requests concern the same few blocks, so their Merkle trees are cached.

use {
    crate::{ShredSource, token_bucket::TokenBucket},
    std::{collections::BTreeMap, time::Duration},
    tandem_shred::{BlockTree, DATA_SHREDS_PER_SET},
    tandem_types::{MonoTime, Slot},
    tandem_wire::repair::{BlockIdResponse, RequestKind},
};

pub(crate) struct TreeCache {
    /// Each slot's block id Merkle tree and when it was built. `None` means that the slot has no complete block.
    known: BTreeMap<Slot, (MonoTime, Option<BlockTree>)>,
    /// The rate limit for building Merkle trees. That is slow, and a peer could force it by requesting many slots.
    made: TokenBucket,
}

impl Default for TreeCache {
    fn default() -> Self {
        Self { known: BTreeMap::new(), made: TokenBucket::per_second(TREES_PER_SECOND) }
    }
}

impl TreeCache {
    /// Returns the Merkle tree of the slot's block id, and builds it if it is not cached and the rate limit allows.
    /// Cache entries expire quickly, because another version of the block may replace ours.
    pub fn find(&mut self, now: MonoTime, slot: Slot, source: &mut dyn ShredSource) -> Option<&BlockTree> {
        self.known.retain(|_, (since, _)| now.since(*since) < KEPT_FOR);
        if !self.known.contains_key(&slot) {
            if !self.made.take(now, 1) {
                return None;
            }
            self.known.insert(slot, (now, source.tree(slot)));
        }
        self.known.get(&slot)?.1.as_ref()
    }
}

/// Returns the response to a request by block id, without its nonce, or `None` if the block has no such part.
pub(crate) fn response_for(tree: &BlockTree, kind: RequestKind, source: &mut dyn ShredSource) -> Option<Vec<u8>> {
    match kind {
        RequestKind::ParentAndFecSetCount { .. } => {
            let (parent, parent_id) = tree.parent();
            let (fec_set_count, proof) = (tree.set_count(), tree.parent_proof());
            Some(BlockIdResponse::ParentFecSetCount { fec_set_count, parent, parent_id, proof }.encode())
        }
        RequestKind::FecSetRoot { fec_set_index, .. } => {
            let (root, proof) = tree.set_root(fec_set_index / DATA_SHREDS_PER_SET as u32)?;
            Some(BlockIdResponse::FecSetRoot { root, proof }.encode())
        }
        RequestKind::WindowIndexForBlockId { slot, shred_index, .. } => source.shred(slot, shred_index.into()),
        RequestKind::WindowIndex { .. }
        | RequestKind::HighestWindowIndex { .. }
        | RequestKind::Orphan { .. }
        | RequestKind::AncestorHashes { .. } => None,
    }
}

const KEPT_FOR: Duration = Duration::from_secs(1);
const TREES_PER_SECOND: u64 = 100;

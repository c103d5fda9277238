//! Alpenglow's block id, the root of a Merkle tree over a block's FEC set roots and its parent (agave's
//! `get_block_id`). Its proofs let repair verify each response alone (serve_repair.rs:
//! BlockIdRepairType::verify_response).

use {
    crate::{
        layout::{DATA_SHREDS_PER_SET, PROOF_NODE_BYTES, SHREDS_PER_SLOT_MAX},
        merkle::{Node, join, root_of},
    },
    sha2::{Digest, Sha256},
    tandem_types::{BlockId, Hash, Slot},
};

/// The first 20 bytes of a FEC set's Merkle root, which are all that the block id covers.
pub type SetRoot = [u8; PROOF_NODE_BYTES];

/// The double Merkle tree of a complete block. Its root is the block id.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BlockTree {
    /// The leaves, then each level up to the root.
    levels: Vec<Vec<Node>>,
    parent: (Slot, BlockId),
}

impl BlockTree {
    /// Builds the tree from the block's parent and its FEC set roots, which must be in order and not empty.
    pub fn new(set_roots: &[Hash], parent: Slot, parent_id: BlockId) -> Self {
        let mut leaves: Vec<Node> = set_roots.iter().map(Hash::to_bytes).collect();
        leaves.push(last_leaf((parent, parent_id), sets(leaves.len())));
        let mut levels = vec![leaves];
        while let Some(level) = levels.last().filter(|level| level.len() > 1) {
            // A node without a sibling is paired with itself.
            let next = level.chunks(2).map(|pair| join(&pair[0], pair.last().unwrap_or(&pair[0]))).collect();
            levels.push(next);
        }
        Self { levels, parent: (parent, parent_id) }
    }

    /// Returns the block id that votes and certificates use.
    pub fn id(&self) -> BlockId {
        BlockId(Hash::new_from_array(self.levels[self.levels.len() - 1][0]))
    }

    /// Returns the parent's slot and block id.
    pub fn parent(&self) -> (Slot, BlockId) {
        self.parent
    }

    /// Returns the number of FEC sets in the block.
    pub fn set_count(&self) -> u32 {
        sets(self.levels[0].len() - 1)
    }

    /// Returns the Merkle proof of the block's parent and FEC set count.
    pub fn parent_proof(&self) -> Vec<u8> {
        self.proof(self.levels[0].len() - 1)
    }

    /// Returns the root of FEC set number `set` with its Merkle proof, or `None` if there is no such set.
    pub fn set_root(&self, set: u32) -> Option<(SetRoot, Vec<u8>)> {
        let place = usize::try_from(set).ok().filter(|_| set < self.set_count())?;
        Some((*self.levels[0][place].first_chunk()?, self.proof(place)))
    }

    /// Returns a leaf's Merkle proof: its sibling and that of each node above it.
    fn proof(&self, leaf: usize) -> Vec<u8> {
        let below_root = &self.levels[..self.levels.len() - 1];
        let siblings = below_root.iter().enumerate().flat_map(|(height, level)| {
            let place = ((leaf >> height) ^ 1).min(level.len() - 1);
            &level[place][..PROOF_NODE_BYTES]
        });
        siblings.copied().collect()
    }
}

/// Returns the Alpenglow block id for these FEC set roots and this parent.
pub fn alpenglow_block_id(set_roots: &[Hash], parent: Slot, parent_id: BlockId) -> BlockId {
    BlockTree::new(set_roots, parent, parent_id).id()
}

/// Returns whether `proof` shows that block `id` has this parent and `set_count` FEC sets.
pub fn proves_parent(id: BlockId, parent: (Slot, BlockId), set_count: u32, proof: &[u8]) -> bool {
    proves(id, &last_leaf(parent, set_count), set_count, set_count, proof)
}

/// Returns whether `proof` shows that FEC set number `set`, of the `set_count` in block `id`, has this root.
pub fn proves_set_root(id: BlockId, root: &SetRoot, set: u32, set_count: u32, proof: &[u8]) -> bool {
    let mut leaf = Node::default();
    leaf[..PROOF_NODE_BYTES].copy_from_slice(root);
    set < set_count && proves(id, &leaf, set, set_count, proof)
}

fn proves(id: BlockId, leaf: &Node, place: u32, set_count: u32, proof: &[u8]) -> bool {
    let depth = (set_count as usize + 1).next_power_of_two().trailing_zeros() as usize;
    (1..=SETS_MAX).contains(&set_count)
        && proof.len() == depth * PROOF_NODE_BYTES
        && root_of(place as usize, *leaf, proof) == Some(id.0)
}

fn last_leaf((parent, parent_id): (Slot, BlockId), set_count: u32) -> Node {
    let leaf = Sha256::new().chain_update(parent.to_le_bytes()).chain_update(parent_id.0);
    leaf.chain_update(set_count.to_le_bytes()).finalize().into()
}

fn sets(count: usize) -> u32 {
    u32::try_from(count).expect("invariant: a slot has at most some thousand sets")
}

const SETS_MAX: u32 = SHREDS_PER_SLOT_MAX / DATA_SHREDS_PER_SET as u32;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_block_of_any_size_proves_its_parent_and_each_of_its_sets() {
        let parent = (7, BlockId(Hash::new_from_array([9; 32])));
        for count in 1..=20u8 {
            let roots: Vec<Hash> = (0..count).map(|set| Hash::new_from_array([set + 1; 32])).collect();
            let tree = BlockTree::new(&roots, parent.0, parent.1);
            let (id, count) = (tree.id(), u32::from(count));
            assert_eq!((tree.set_count(), tree.parent()), (count, parent));
            let proof = tree.parent_proof();
            assert!(proves_parent(id, parent, count, &proof));
            assert!(!proves_parent(id, (6, parent.1), count, &proof) && !proves_parent(id, parent, count + 1, &proof));
            assert!(!proves_parent(id, parent, count, &proof[1..]) && !proves_parent(id, parent, count, &[]));
            for set in 0..count {
                let (root, proof) = tree.set_root(set).unwrap();
                assert_eq!(root, roots[set as usize].to_bytes()[..20]);
                for other in 0..=count {
                    // The last leaf of an odd number is its own sibling, and so occupies two positions.
                    let holds = proves_set_root(id, &root, other, count, &proof);
                    assert_eq!(holds, other == set, "set {set} of {count} as {other}");
                }
                assert!(!proves_set_root(BlockId::default(), &root, set, count, &proof));
            }
            assert_eq!(tree.set_root(count), None);
        }
    }
}

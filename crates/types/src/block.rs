//! The identifiers of a block.

use {
    serde::{Deserialize, Serialize},
    solana_clock::Slot,
    solana_hash::Hash,
    std::fmt,
};

/// A slot and a bank hash, which identify a block in Tower BFT votes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub struct BlockKey {
    pub slot: Slot,
    pub hash: Hash,
}

impl BlockKey {
    /// Creates the key of the block with this slot and bank hash.
    pub fn new(slot: Slot, hash: Hash) -> Self {
        Self { slot, hash }
    }
}

impl fmt::Display for BlockKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.slot, self.hash)
    }
}

/// A block's id: the Merkle root of its last FEC set under Tower BFT, or the double Merkle root under Alpenglow.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default, Serialize, Deserialize)]
pub struct BlockId(pub Hash);

/// A slot and a block id, which identify a block in Alpenglow votes, or as the parent of another block.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Block {
    pub slot: Slot,
    pub id: BlockId,
}

impl fmt::Display for BlockId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

//! UpdateParent markers (SIMD-0337), with which a leader moves its block to another parent in the middle of the slot.
//!
//! ```text
//! u64 0 (no entries) | u16 version 1 | u8 kind 2 | u16 length | u8 version 1 | u64 parent slot | parent's block id
//! ```

use {
    crate::{
        bytes::Reader,
        shred::{ShredView, join},
    },
    sha2::{Digest, Sha256},
    std::collections::{BTreeMap, BTreeSet},
};

/// The new parent block that an UpdateParent marker (SIMD-0337) names.
#[derive(Clone, Copy)]
pub struct UpdateParent {
    slot: u64,
    id: [u8; 32],
}

/// A finder of UpdateParent markers in one block's data shreds, in any order. `T` says where a shred was seen.
pub struct Markers<T> {
    /// The shreds that start a FEC set and parse as an UpdateParent marker, by index. One counts only if it also starts
    /// an entry batch, because anybody can put the same bytes into a transaction.
    candidates: BTreeMap<u32, (UpdateParent, T)>,
    /// The indexes of the shreds that have the data-complete flag.
    batch_ends: BTreeSet<u32>,
}

impl<T> Default for Markers<T> {
    fn default() -> Self {
        Self { candidates: BTreeMap::new(), batch_ends: BTreeSet::new() }
    }
}

impl<T: Copy> Markers<T> {
    /// Records whether a data shred ends an entry batch or may hold an UpdateParent marker.
    pub fn add(&mut self, shred: &ShredView<'_>, seen: T) {
        if shred.ends_batch {
            self.batch_ends.insert(shred.index);
        }
        if shred.index == shred.set
            && let Some(update) = UpdateParent::read(shred.entries)
        {
            self.candidates.entry(shred.index).or_insert((update, seen));
        }
    }

    /// Returns the UpdateParent markers that are known to begin an entry batch, in block order.
    pub fn updates(&self) -> impl Iterator<Item = (UpdateParent, T)> {
        let begins_batch = |index: u32| index.checked_sub(1).is_some_and(|before| self.batch_ends.contains(&before));
        self.candidates.iter().filter(move |(index, _)| begins_batch(**index)).map(|(_, found)| *found)
    }
}

impl UpdateParent {
    /// Returns the id of a block with this UpdateParent marker. Its Merkle leaves are the roots of all FEC sets, even
    /// those before the marker, and then one leaf for the new parent and the number of FEC sets.
    pub fn block_id(self, set_roots: Vec<[u8; 32]>) -> [u8; 32] {
        let mut level = set_roots;
        let parent = Sha256::new().chain_update(self.slot.to_le_bytes()).chain_update(self.id);
        level.push(parent.chain_update((level.len() as u32).to_le_bytes()).finalize().into());
        while level.len() > 1 {
            // A node without a sibling is paired with itself.
            level = level.chunks(2).map(|pair| join(&pair[0], &pair[pair.len() - 1])).collect();
        }
        level[0]
    }

    fn read(bytes: &[u8]) -> Option<Self> {
        let mut reader = Reader(bytes);
        let (0, 1, 2, _, 1) = (reader.u64()?, reader.u16()?, reader.u8()?, reader.u16()?, reader.u8()?) else {
            return None;
        };
        Some(Self { slot: reader.u64()?, id: reader.array()? })
    }
}

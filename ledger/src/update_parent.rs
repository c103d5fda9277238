//! Finds a block's UpdateParent marker (SIMD-0337) as its shreds arrive in any order, and runs the checks that need
//! only shreds. Replay does the checks that need the feature gate, the root slot or the new parent's block id.

use {
    crate::{bits::Bits, state::SET},
    std::collections::BTreeMap,
    tandem_entry::{Header, UpdateParent},
    tandem_shred::Shred,
    tandem_types::{NUM_CONSECUTIVE_LEADER_SLOTS, Slot},
};

/// A block's change of parent by an UpdateParent marker. The block's content before the marker is discarded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ParentUpdate {
    pub marker: UpdateParent,
    /// The index of the data shred that holds the UpdateParent marker. It is the first of a FEC set.
    pub shred_index: u32,
    /// The block's parent before the UpdateParent marker. Shred headers keep naming it, even after the marker.
    pub old_parent: Slot,
}

/// Why a block's UpdateParent marker makes the block dead.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UpdateParentError {
    #[error("it has an UpdateParent marker and is not the first block of a leader window")]
    NotFirstInWindow,
    #[error("it has more than one UpdateParent marker")]
    Repeated,
    #[error("its UpdateParent marker names the same parent as its header")]
    SameParent,
    #[error("its UpdateParent marker names slot {new}, which is above its first parent, slot {old}")]
    AboveOldParent { new: Slot, old: Slot },
    #[error("its header names slot {header} as the parent, and its shreds name slot {shreds}")]
    HeaderMismatch { header: Slot, shreds: Slot },
}

/// The block header and the UpdateParent markers found in the data shreds of one slot.
#[derive(Clone, Debug, Default)]
pub(crate) struct ParentMarkers {
    header: Option<Header>,
    /// Possible UpdateParent markers at the start of a FEC set, by shred index. One is real only if the previous shred
    /// has the data-complete flag. Otherwise its bytes are part of a transaction, where any user can put them.
    candidates: BTreeMap<u32, UpdateParent>,
}

impl ParentMarkers {
    /// Notes the block header or a possible UpdateParent marker in a newly added data shred.
    pub fn add(&mut self, shred: &Shred) {
        let index = shred.index();
        if index == 0 {
            self.header = Header::find(shred.data());
        } else if index.is_multiple_of(SET) {
            self.candidates.extend(UpdateParent::find(shred.data()).map(|marker| (index, marker)));
        }
    }

    /// Forgets a data shred that turned out to be damaged on disk.
    pub fn remove(&mut self, index: u32) {
        self.header = self.header.filter(|_| index != 0);
        self.candidates.remove(&index);
    }

    /// Returns whether the slot's first data shred holds a complete block header.
    pub fn has_header(&self) -> bool {
        self.header.is_some()
    }

    /// Returns the last UpdateParent marker received for the slot, if it names an earlier slot as the parent. It is not
    /// validated further. `component_ends` has the indices of the shreds with the data-complete flag.
    pub fn update(&self, slot: Slot, old_parent: Slot, component_ends: &Bits) -> Option<ParentUpdate> {
        let (shred_index, marker) = self.markers(component_ends).last().filter(|(_, marker)| marker.parent < slot)?;
        Some(ParentUpdate { marker, shred_index, old_parent })
    }

    fn markers(&self, component_ends: &Bits) -> impl Iterator<Item = (u32, UpdateParent)> {
        let candidates = self.candidates.iter().map(|(index, marker)| (*index, *marker));
        candidates.filter(|(index, _)| component_ends.contains(index - 1))
    }

    /// Validates the slot's UpdateParent markers, and returns the first violation as the error.
    pub fn check(&self, slot: Slot, old_parent: Slot, component_ends: &Bits) -> Result<(), UpdateParentError> {
        let mut markers = self.markers(component_ends);
        let Some((_, marker)) = markers.next() else { return Ok(()) };
        if !slot.is_multiple_of(NUM_CONSECUTIVE_LEADER_SLOTS) {
            return Err(UpdateParentError::NotFirstInWindow);
        }
        if markers.next().is_some() {
            return Err(UpdateParentError::Repeated);
        }
        if marker.parent > old_parent {
            return Err(UpdateParentError::AboveOldParent { new: marker.parent, old: old_parent });
        }
        match self.header {
            Some(header) if header.parent != old_parent => {
                Err(UpdateParentError::HeaderMismatch { header: header.parent, shreds: old_parent })
            }
            Some(header) if header == marker.as_header() => Err(UpdateParentError::SameParent),
            Some(_) | None => Ok(()),
        }
    }
}

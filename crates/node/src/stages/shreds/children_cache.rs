//! Caches the Turbine children of shreds that have not arrived yet. They depend only on a shred's id and leader, and
//! ids arrive in order, so they can be computed in advance and retransmission need not wait.

use {
    ahash::AHashMap,
    std::collections::VecDeque,
    tandem_shred::{DATA_SHREDS_PER_SET, Shred, ShredId, ShredKind},
    tandem_types::Slot,
};

#[derive(Default)]
pub(super) struct ChildrenCache {
    /// The slots whose Turbine children are cached, in the order in which they were first seen.
    slots: VecDeque<SlotChildren>,
}

/// The precomputed Turbine children for one slot. Data and coding shreds share the same indices.
struct SlotChildren {
    slot: Slot,
    /// The end index of the highest FEC set from which a shred has arrived.
    came: u32,
    /// The first shred index not yet given to a worker for precomputation.
    next: u32,
    has_ended: bool,
    children: AHashMap<ShredId, Vec<usize>>,
}

impl ChildrenCache {
    /// Notes a shred's arrival, and returns its Turbine children if they were precomputed.
    pub(super) fn take(&mut self, shred: &Shred) -> Option<Vec<usize>> {
        let coming = self.coming(shred.slot());
        coming.came = coming.came.max(shred.fec_set_index().saturating_add(SET));
        // The rest of this FEC set is about to arrive, so skip it.
        coming.next = coming.next.max(coming.came);
        coming.has_ended |= shred.last_in_slot() || shred.resigned();
        let children = coming.children.remove(&shred.id());
        self.coming(shred.slot().saturating_add(1));
        children
    }

    /// Returns a few shred ids of one slot that are likely to arrive next. Each id is returned once.
    pub(super) fn next(&mut self) -> Option<(Slot, Vec<ShredId>)> {
        let is_due =
            |coming: &&mut SlotChildren| !coming.has_ended && coming.next < coming.came.saturating_add(INDICES_AHEAD);
        let SlotChildren { slot, next, .. } = self.slots.iter_mut().find(is_due)?;
        let (slot, indices) = (*slot, *next..next.saturating_add(INDICES_A_TIME));
        *next = indices.end;
        let both = |index| [ShredKind::Data, ShredKind::Code].map(|kind| ShredId { slot, index, kind });
        Some((slot, indices.flat_map(both).collect()))
    }

    pub(super) fn keep(&mut self, id: ShredId, children: Vec<usize>) {
        if let Some(coming) = self.slots.iter_mut().find(|coming| coming.slot == id.slot) {
            coming.children.insert(id, children);
        }
    }

    /// Discards all precomputed children, because the cluster's nodes have changed.
    pub(super) fn forget(&mut self) {
        for coming in &mut self.slots {
            coming.children.clear();
            coming.next = coming.came;
        }
    }

    fn coming(&mut self, slot: Slot) -> &mut SlotChildren {
        let at = self.slots.iter().rposition(|coming| coming.slot == slot).unwrap_or_else(|| {
            self.slots.drain(..self.slots.len().saturating_sub(SLOTS_MAX - 1));
            self.slots.push_back(SlotChildren { slot, came: 0, next: 0, has_ended: false, children: AHashMap::new() });
            self.slots.len() - 1
        });
        &mut self.slots[at]
    }
}

const SET: u32 = DATA_SHREDS_PER_SET as u32;
/// How far past the newest received shred index Turbine children are precomputed. It covers what a leader sends in one
/// burst, and no more, because the work for indices past a block's end is wasted.
const INDICES_AHEAD: u32 = 2 * SET;
/// The shred indices per job that precomputes Turbine children. Jobs are small so that they delay no retransmission.
const INDICES_A_TIME: u32 = 4;
/// The most slots with precomputed Turbine children: the current one, the next, and a few whose shreds may be late.
const SLOTS_MAX: usize = 8;

#[cfg(test)]
mod tests {
    use {super::*, crate::stages::testing::world};

    fn wanted(ahead: &mut ChildrenCache) -> Vec<(Slot, u32)> {
        let ids = std::iter::from_fn(|| ahead.next()).flat_map(|(_, ids)| ids);
        ids.filter(|id| id.kind == ShredKind::Code).map(|id| (id.slot, id.index)).collect()
    }

    fn of(slot: Slot, indices: std::ops::Range<u32>) -> Vec<(Slot, u32)> {
        indices.map(|index| (slot, index)).collect()
    }

    #[test]
    fn two_sets_ahead_and_the_next_blocks_first_until_a_block_ends() {
        let ((world, ..), mut ahead) = (world(), ChildrenCache::default());
        let first = |slot, last| world.shred(slot, 0, world.root_id(), &world.entries(&world.root, 1), last);
        assert_eq!(wanted(&mut ahead), []);
        ahead.take(&first(1, false).code[3]);
        assert_eq!(wanted(&mut ahead), [of(1, 32..96), of(2, 0..64)].concat());
        ahead.take(&first(2, true).code[3]);
        assert_eq!(wanted(&mut ahead), of(3, 0..64));
        ahead.forget();
        assert_eq!(wanted(&mut ahead), [of(1, 32..96), of(3, 0..64)].concat());
        (10..100).for_each(|slot| _ = ahead.take(&first(slot, false).data[0]));
        assert_eq!(ahead.slots.len(), SLOTS_MAX);
    }
}

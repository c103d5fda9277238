//! Whom shreds go on to that have not come yet. That hangs on a shred's name and leader only, and the names come in order: so there is time to draw
//! before, and none is lost when the shred is here.

use {
    ahash::AHashMap,
    std::collections::VecDeque,
    tandem_shred::{DATA_SHREDS_PER_SET, Shred, ShredId, ShredKind},
    tandem_types::Slot,
};

#[derive(Default)]
pub(super) struct Ahead {
    /// In the order in which they were heard of.
    slots: VecDeque<Coming>,
}

/// Data and code shreds have the same indices.
struct Coming {
    slot: Slot,
    /// The end of the highest set of which a shred has come.
    came: u32,
    /// The first index that was not handed out.
    next: u32,
    has_ended: bool,
    children: AHashMap<ShredId, Vec<usize>>,
}

impl Ahead {
    /// It has come. Its receivers, if they were drawn.
    pub(super) fn take(&mut self, shred: &Shred) -> Option<Vec<usize>> {
        let coming = self.coming(shred.slot());
        coming.came = coming.came.max(shred.fec_set_index().saturating_add(SET));
        // The rest of a set is on its way.
        coming.next = coming.next.max(coming.came);
        coming.has_ended |= shred.last_in_slot() || shred.resigned();
        let children = coming.children.remove(&shred.id());
        self.coming(shred.slot().saturating_add(1));
        children
    }

    /// A few that are likely to come next, all of one slot, each once.
    pub(super) fn next(&mut self) -> Option<(Slot, Vec<ShredId>)> {
        let is_due =
            |coming: &&mut Coming| !coming.has_ended && coming.next < coming.came.saturating_add(INDICES_AHEAD);
        let Coming { slot, next, .. } = self.slots.iter_mut().find(is_due)?;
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

    /// The cluster is another one now.
    pub(super) fn forget(&mut self) {
        for coming in &mut self.slots {
            coming.children.clear();
            coming.next = coming.came;
        }
    }

    fn coming(&mut self, slot: Slot) -> &mut Coming {
        let at = self.slots.iter().rposition(|coming| coming.slot == slot).unwrap_or_else(|| {
            self.slots.drain(..self.slots.len().saturating_sub(SLOTS_MAX - 1));
            self.slots.push_back(Coming { slot, came: 0, next: 0, has_ended: false, children: AHashMap::new() });
            self.slots.len() - 1
        });
        &mut self.slots[at]
    }
}

const SET: u32 = DATA_SHREDS_PER_SET as u32;
/// What a leader sends at once. So much is drawn in vain at the end of a block.
const INDICES_AHEAD: u32 = 2 * SET;
/// A shred that comes meanwhile may have to wait for these.
const INDICES_A_TIME: u32 = 4;
/// The one that comes in, the next, and some before, of which shreds may be late.
const SLOTS_MAX: usize = 8;

#[cfg(test)]
mod tests {
    use {super::*, crate::stages::testing::world};

    fn wanted(ahead: &mut Ahead) -> Vec<(Slot, u32)> {
        let ids = std::iter::from_fn(|| ahead.next()).flat_map(|(_, ids)| ids);
        ids.filter(|id| id.kind == ShredKind::Code).map(|id| (id.slot, id.index)).collect()
    }

    fn of(slot: Slot, indices: std::ops::Range<u32>) -> Vec<(Slot, u32)> {
        indices.map(|index| (slot, index)).collect()
    }

    #[test]
    fn two_sets_ahead_and_the_next_blocks_first_until_a_block_ends() {
        let ((world, ..), mut ahead) = (world(), Ahead::default());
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

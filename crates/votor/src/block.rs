//! How blocks are named here, and where windows begin.

use {
    std::ops::RangeInclusive,
    tandem_types::{NUM_CONSECUTIVE_LEADER_SLOTS, Slot},
};

pub use tandem_types::Block;

/// The slots that the leader of `slot` has in a row.
pub(crate) fn window(slot: Slot) -> RangeInclusive<Slot> {
    let first = slot - slot % NUM_CONSECUTIVE_LEADER_SLOTS;
    first..=first.saturating_add(NUM_CONSECUTIVE_LEADER_SLOTS - 1)
}

/// Whether a block of this slot may have any parent that is ready. Those behind it continue it. (Slot 0 is the genesis block's, so slot 1 begins.)
pub(crate) fn begins_window(slot: Slot) -> bool {
    slot == 1 || slot.is_multiple_of(NUM_CONSECUTIVE_LEADER_SLOTS)
}

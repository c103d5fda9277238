//! The boundaries of leader windows.

use {
    std::ops::RangeInclusive,
    tandem_types::{NUM_CONSECUTIVE_LEADER_SLOTS, Slot},
};

pub use tandem_types::Block;

/// Returns the four slots of the leader window that contains `slot`.
pub(crate) fn window(slot: Slot) -> RangeInclusive<Slot> {
    let first = slot - slot % NUM_CONSECUTIVE_LEADER_SLOTS;
    first..=first.saturating_add(NUM_CONSECUTIVE_LEADER_SLOTS - 1)
}

/// Returns whether `slot` is the first of a leader window. Slot 1 counts too, because slot 0 is the genesis block.
pub(crate) fn begins_window(slot: Slot) -> bool {
    slot == 1 || slot.is_multiple_of(NUM_CONSECUTIVE_LEADER_SLOTS)
}

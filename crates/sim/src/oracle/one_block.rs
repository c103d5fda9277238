//! Checks that a process signs only one block per leader slot, with or without an UpdateParent marker.

use {
    std::collections::BTreeMap,
    tandem_types::{InstanceId, NUM_CONSECUTIVE_LEADER_SLOTS, Slot},
};

/// The FEC sets that each process has signed in each slot, to detect one process signing two blocks for a slot.
#[derive(Default)]
pub struct SignedBlocks(BTreeMap<(InstanceId, Slot), SignedBlock>);

#[derive(Default)]
struct SignedBlock {
    sets: u32,
    has_marker: bool,
}

impl SignedBlocks {
    /// Notes a signed FEC set. Fails if it does not continue the block that this process has signed so far.
    pub fn add(&mut self, (process, slot): (InstanceId, Slot), set: u32, is_marker: bool) -> Result<(), String> {
        let signed = self.0.entry((process, slot)).or_default();
        if set != signed.sets {
            return Err(format!("set {set} was signed where set {} was next", signed.sets));
        }
        signed.sets += 1;
        if is_marker && std::mem::replace(&mut signed.has_marker, true) {
            return Err("a second UpdateParent marker was signed".into());
        }
        if is_marker && !slot.is_multiple_of(NUM_CONSECUTIVE_LEADER_SLOTS) {
            return Err("an UpdateParent marker was signed outside a window's first slot".into());
        }
        Ok(())
    }
}

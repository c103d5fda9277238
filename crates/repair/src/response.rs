//! Checks whether a repair response matches its request. The shred stage validates the rest of the shred.

use {tandem_types::Slot, tandem_wire::repair::RequestKind};

/// Returns the slot and index of a data shred that matches the request (agave's `ShredRepairType::verify_response`).
pub(crate) fn verify_response(kind: &RequestKind, shred: &[u8]) -> Option<(Slot, u32)> {
    let (slot, index, is_last) = data_shred(shred)?;
    let fits = match *kind {
        RequestKind::WindowIndex { slot: asked, shred_index } => slot == asked && u64::from(index) == shred_index,
        // If the slot ends below the requested index, its last shred is a valid response.
        RequestKind::HighestWindowIndex { slot: asked, shred_index } => {
            slot == asked && (u64::from(index) >= shred_index || is_last)
        }
        RequestKind::Orphan { slot: asked } => slot <= asked,
        // These requests are sent by `BlockFetcher`, or not at all.
        RequestKind::AncestorHashes { .. }
        | RequestKind::ParentAndFecSetCount { .. }
        | RequestKind::FecSetRoot { .. }
        | RequestKind::WindowIndexForBlockId { .. } => false,
    };
    fits.then_some((slot, index))
}

/// Returns how many response packets the repair client accepts for one request of this kind.
pub(crate) fn responses_max(kind: &RequestKind) -> u32 {
    match kind {
        RequestKind::Orphan { .. } => ORPHAN_ANSWERS_MAX,
        RequestKind::WindowIndex { .. } | RequestKind::HighestWindowIndex { .. } => 1,
        RequestKind::AncestorHashes { .. }
        | RequestKind::ParentAndFecSetCount { .. }
        | RequestKind::FecSetRoot { .. }
        | RequestKind::WindowIndexForBlockId { .. } => 0,
    }
}

/// Returns the slot, index and last-in-slot flag of a data shred, or `None` for any other packet.
fn data_shred(shred: &[u8]) -> Option<(Slot, u32, bool)> {
    if shred.len() != DATA_SHRED_BYTES || !matches!(shred[64] & 0xf0, 0x90 | 0xb0) {
        return None;
    }
    let slot = Slot::from_le_bytes(*shred[65..].first_chunk()?);
    let index = u32::from_le_bytes(*shred[73..].first_chunk()?);
    Some((slot, index, shred[85] & LAST_IN_SLOT == LAST_IN_SLOT))
}

/// The most shreds in response to one `Orphan` request (serve_repair.rs:MAX_ORPHAN_REPAIR_RESPONSES).
pub(crate) const ORPHAN_ANSWERS_MAX: u32 = 11;
pub(crate) const DATA_SHRED_BYTES: usize = 1203;
const LAST_IN_SLOT: u8 = 0b1100_0000;

//! Builds shredded blocks for the blockstore's tests.

use {
    std::convert::Infallible,
    tandem_entry::{Entry, create_ticks},
    tandem_shred::{Cursor, Shred, ShredBatch, Shredder},
    tandem_types::{BlockId, Hash, Keypair, Signature, Signer, Slot},
};

pub const VERSION: u16 = 4242;

/// Returns the test leader's keypair.
pub fn leader() -> Keypair {
    Keypair::new_from_array([42; 32])
}

/// Signs a Merkle root as the test leader.
pub fn sign(root: &Hash) -> Result<Signature, Infallible> {
    Ok(leader().sign_message(root.as_ref()))
}

/// Shreds a complete block with `batches` batches of ticks, chained to a made-up parent.
pub fn slot(slot: Slot, parent: Slot, batches: u32) -> ShredBatch {
    version_of(slot, parent, batches, 0)
}

/// Shreds a complete block of ticks. Each value of `flavour` gives a different (duplicate) block for the same slot.
pub fn version_of(slot: Slot, parent: Slot, batches: u32, flavour: u8) -> ShredBatch {
    chained(slot, parent, batches, flavour, BlockId(Hash::new_from_array([flavour; 32])))
}

/// Shreds a complete block of ticks that is chained to `parent_id`.
pub fn chained(slot: Slot, parent: Slot, batches: u32, flavour: u8, parent_id: BlockId) -> ShredBatch {
    let mut all = ShredBatch { data: vec![], code: vec![], next: Cursor::start(parent_id) };
    for batch in 0..batches {
        let shredder = Shredder::new(slot, parent, VERSION, 1).expect("a parent below the slot");
        let entries = entries(slot, batch, flavour);
        let made = shredder.make_entries(sign, all.next, &entries, batch + 1 == batches).expect("fits a slot");
        all.data.extend(made.data);
        all.code.extend(made.code);
        all.next = made.next;
    }
    all
}

/// Returns 20 tick entries whose hashes differ for each combination of the arguments.
pub fn entries(slot: Slot, batch: u32, flavour: u8) -> Vec<Entry> {
    let mut start = [flavour; 32];
    start[..8].copy_from_slice(&slot.to_le_bytes());
    start[8..12].copy_from_slice(&batch.to_le_bytes());
    create_ticks(20, 2, Hash::new_from_array(start))
}

/// Returns the data shreds followed by the coding shreds.
#[allow(dead_code)] // Not everybody who includes this file needs it.
pub fn all(made: &ShredBatch) -> Vec<Shred> {
    made.data.iter().chain(&made.code).cloned().collect()
}

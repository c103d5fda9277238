//! Test helpers that make shreds signed with a fixed leader keypair.

use {
    crate::shredder::{Cursor, ShredBatch, Shredder},
    std::convert::Infallible,
    tandem_types::{BlockId, Hash, Keypair, Signature, Signer, Slot},
};

pub const VERSION: u16 = 4242;
pub const REFERENCE_TICK: u8 = 9;

/// Returns the test leader's keypair.
pub fn leader() -> Keypair {
    Keypair::new_from_array([21; 32])
}

/// Signs a Merkle root as the test leader.
pub fn sign(root: &Hash) -> Result<Signature, Infallible> {
    Ok(leader().sign_message(root.as_ref()))
}

/// Shreds `batch` as the first batch of `slot`.
pub fn make(slot: Slot, parent: Slot, batch: &[u8], last: bool) -> ShredBatch {
    let shredder = Shredder::new(slot, parent, VERSION, REFERENCE_TICK).unwrap();
    shredder.make(sign, Cursor::start(BlockId(Hash::new_from_array([2; 32]))), batch, last).unwrap()
}

//! Helpers for the tests of the repair client and server.

use {
    crate::{Signer, response::DATA_SHRED_BYTES},
    tandem_types::{Keypair, Pubkey, Signature, Signer as _, Slot},
    tandem_wire::NodeMessage,
};

pub(crate) struct Key(pub Keypair);

impl Key {
    pub(crate) fn new(n: u8) -> Self {
        Self(Keypair::new_from_array([n; 32]))
    }
}

impl Signer for Key {
    fn pubkey(&self) -> Pubkey {
        self.0.pubkey()
    }

    fn sign(&self, bytes: &NodeMessage<'_>) -> Signature {
        self.0.sign_message(bytes)
    }
}

/// Returns a fake data shred with only the fields that repair reads. Index 63 is the last in its slot.
pub(crate) fn shred(slot: Slot, index: u32) -> Vec<u8> {
    let mut bytes = vec![0; DATA_SHRED_BYTES];
    bytes[64] = 0x96;
    bytes[65..73].copy_from_slice(&slot.to_le_bytes());
    bytes[73..77].copy_from_slice(&index.to_le_bytes());
    bytes[85] = if index == 63 { 0b1100_0000 } else { 0 };
    bytes
}

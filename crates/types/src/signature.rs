//! The ed25519 signature check that transactions, votes, shreds, gossip and repair share.

use {
    crate::{Pubkey, Signature},
    tandem_ed25519::SignatureCheck,
};

/// Returns whether the signature is valid by the strict rule of `crates/ed25519`, which all nodes must share.
#[must_use]
pub fn verify_signature(signature: &Signature, signer: &Pubkey, message: &[u8]) -> bool {
    tandem_ed25519::verify(&SignatureCheck { signature: signature.as_array(), signer: signer.as_array(), message })
}

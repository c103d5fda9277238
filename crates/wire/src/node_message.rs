//! The messages that a node signs with its identity: CRDS values, prunes, pings, pongs and repair requests.

use std::ops::Deref;

/// The bytes to sign for a gossip or repair message. Only this crate can construct one, so a signer of this type cannot
/// be made to sign a vote transaction or a FEC set's Merkle root. Pings and pongs also have 32 bytes, but a ping ends
/// in 24 zeros, and a pong is a hash with its own domain.
pub struct NodeMessage<'a>(&'a [u8]);

impl<'a> NodeMessage<'a> {
    pub(crate) fn new(bytes: &'a [u8]) -> Self {
        Self(bytes)
    }
}

impl Deref for NodeMessage<'_> {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        self.0
    }
}

//! The messages that a node signs with its identity: CRDS values, prunes, pings, pongs and repair requests.

use std::ops::Deref;

/// The bytes to sign for a gossip or repair message. Only this crate can construct one, so code that signs only this
/// type cannot be made to sign a vote or a shred's Merkle root. Pings and pongs sign 32 bytes too, but cannot pass for
/// such a root, because a ping's token ends in 24 zeros and a pong signs a hash with its own prefix.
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

//! The node's key, as the gossip and repair machines want it.

use {
    tandem_identity::{NodeKey, Speaker},
    tandem_types::{Pubkey, Signature},
    tandem_wire::NodeMessage,
};

/// Taken anew for each step: the identity may have changed since the last one.
#[derive(Clone)]
pub struct NodeSigner(NodeKey);

impl NodeSigner {
    pub fn of(speaker: &Speaker) -> Self {
        Self(speaker.key())
    }

    pub fn pubkey(&self) -> Pubkey {
        self.0.pubkey()
    }
}

impl tandem_gossip::Signer for NodeSigner {
    fn pubkey(&self) -> Pubkey {
        self.0.pubkey()
    }

    fn sign(&self, message: &NodeMessage<'_>) -> Signature {
        self.0.sign(message)
    }
}

impl tandem_repair::Signer for NodeSigner {
    fn pubkey(&self) -> Pubkey {
        self.0.pubkey()
    }

    fn sign(&self, message: &NodeMessage<'_>) -> Signature {
        self.0.sign(message)
    }
}

//! Adapts the node's identity key to the `Signer` traits of gossip and repair.

use {
    tandem_identity::{GossipIdentity, NodeKey},
    tandem_types::{Pubkey, Signature},
    tandem_wire::NodeMessage,
};

/// The key that signs gossip and repair messages. Stages fetch it in each step, because the identity can change.
#[derive(Clone)]
pub struct NodeSigner(pub NodeKey);

impl NodeSigner {
    /// Returns a signer for the identity that the node currently uses in gossip.
    pub fn of(gossip_identity: &GossipIdentity) -> Self {
        Self(gossip_identity.key())
    }

    /// Returns the identity that this signer signs for.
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

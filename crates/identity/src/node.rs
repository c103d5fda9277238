//! Signs messages to peers and TLS handshakes, which does not require owning the staked identity. Each kind has a
//! method that signs nothing else, so no vote and no Merkle root can be signed here.

use {
    crate::refusal::Refusal,
    std::fmt,
    tandem_signer::{Key, Payload},
    tandem_types::{Pubkey, Signature},
    tandem_wire::{NodeMessage, NodePayload},
};

/// The node's key for gossip, repair and TLS, as it was when it was taken from the keyring.
#[derive(Clone)]
pub struct NodeKey {
    key: Key,
}

impl NodeKey {
    pub(crate) fn new(key: Key) -> Self {
        Self { key }
    }

    /// Returns the identity that peers see.
    pub fn pubkey(&self) -> Pubkey {
        self.key.pubkey()
    }

    /// Signs a gossip or repair message. If the signer refuses, which it reports, peers get zeros and drop the message.
    pub fn sign(&self, message: &NodeMessage<'_>) -> Signature {
        self.key.sign_payload(Payload::Node(vec![message.payload().clone()])).unwrap_or_default()
    }

    /// Signs many messages with one request. Returns no signatures if the signer refuses.
    pub fn sign_all(&self, payloads: Vec<NodePayload>) -> Vec<Signature> {
        let bytes: Vec<u8> = self.key.sign_payload_as(Payload::Node(payloads)).unwrap_or_default();
        bytes.as_chunks::<64>().0.iter().copied().map(Signature::from).collect()
    }

    /// Signs `message` only if it is the signed content of a TLS 1.3 handshake.
    pub fn sign_handshake(&self, message: &[u8]) -> Result<Signature, Refusal> {
        Ok(self.key.sign_payload(Payload::Handshake(message))?)
    }
}

impl fmt::Debug for NodeKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "NodeKey({})", self.pubkey())
    }
}

//! Signs messages to peers and TLS handshakes, which does not require owning the staked identity. Each kind has a
//! method that signs nothing else, so no vote and no Merkle root can be signed here.

use {
    crate::{key::SecretKey, refusal::Refusal},
    std::{fmt, sync::Arc},
    tandem_types::{Pubkey, Signature, Signer},
    tandem_wire::NodeMessage,
};

/// The node's key for gossip, repair and TLS, as it was when it was taken from the keyring.
#[derive(Clone)]
pub struct NodeKey {
    key: Arc<SecretKey>,
}

impl NodeKey {
    pub(crate) fn new(key: Arc<SecretKey>) -> Self {
        Self { key }
    }

    /// Returns the identity that peers see.
    pub fn pubkey(&self) -> Pubkey {
        self.key.pubkey()
    }

    /// Signs a gossip or repair message.
    pub fn sign(&self, message: &NodeMessage<'_>) -> Signature {
        self.key.sign_message(message)
    }

    /// Signs `message` only if it begins like the signed content of a TLS 1.3 handshake (RFC 8446, 4.4.3).
    pub fn sign_handshake(&self, message: &[u8]) -> Result<Signature, Refusal> {
        let is_tls = message.strip_prefix(&[b' '; 64]).is_some_and(|rest| rest.starts_with(b"TLS 1.3, "));
        if is_tls { Ok(self.key.sign_message(message)) } else { Err(Refusal::NotAHandshake) }
    }
}

impl fmt::Debug for NodeKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "NodeKey({})", self.pubkey())
    }
}

//! Pings and pongs, which prove that a node receives packets at its address. Gossip and repair share the format.

use {
    crate::{
        NodeMessage, NodePayload, Reject,
        codec::{Reader, Writer},
    },
    sha2::{Digest, Sha256},
    tandem_types::{Hash, Pubkey, Signature, verify_signature},
};

/// A signed challenge to verify a peer's address, 128 bytes on the wire (ping_pong.rs:Ping<32>).
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Ping {
    pub from: Pubkey,
    pub token: [u8; 32],
    pub signature: Signature,
}

/// The signed reply to a ping, 128 bytes on the wire (ping_pong.rs:Pong).
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Pong {
    pub from: Pubkey,
    /// Hash of the ping's token.
    pub hash: Hash,
    pub signature: Signature,
}

/// Pads eight random bytes with zeros to make a ping token.
pub fn token_of(drawn: [u8; 8]) -> [u8; 32] {
    let mut token = [0; 32];
    token[..8].copy_from_slice(&drawn);
    token
}

/// Returns the hash that a pong must carry to answer a ping with this token.
pub fn pong_hash(token: &[u8; 32]) -> Hash {
    let digest = Sha256::new().chain_update(PING_PONG_DOMAIN).chain_update(token).finalize();
    Hash::new_from_array(digest.into())
}

impl Ping {
    /// Creates a ping and signs its token, which is `drawn` padded with zeros as in agave 4.4.0's `PingCache`.
    pub fn signed(from: Pubkey, drawn: [u8; 8], sign: impl FnOnce(&NodeMessage<'_>) -> Signature) -> Self {
        let token = token_of(drawn);
        Self { from, token, signature: sign(&NodeMessage::new(&token, NodePayload::Ping { drawn })) }
    }

    /// Returns whether the ping's sender has signed its token.
    pub fn verify(&self) -> bool {
        verify_signature(&self.signature, &self.from, &self.token)
    }

    pub(crate) fn read(input: &mut Reader) -> Result<Self, Reject> {
        Ok(Self { from: input.pubkey()?, token: input.array()?, signature: input.signature()? })
    }

    pub(crate) fn write(&self, out: &mut Writer) {
        out.bytes(self.from.as_ref()).bytes(&self.token).bytes(self.signature.as_ref());
    }
}

impl Pong {
    /// Creates the signed pong for `ping`.
    pub fn answering(ping: &Ping, from: Pubkey, sign: impl FnOnce(&NodeMessage<'_>) -> Signature) -> Self {
        let hash = pong_hash(&ping.token);
        Self { from, hash, signature: sign(&NodeMessage::new(hash.as_ref(), NodePayload::Pong { token: ping.token })) }
    }

    /// Returns whether the pong's sender has signed its hash.
    pub fn verify(&self) -> bool {
        verify_signature(&self.signature, &self.from, self.hash.as_ref())
    }

    pub(crate) fn read(input: &mut Reader) -> Result<Self, Reject> {
        Ok(Self { from: input.pubkey()?, hash: input.hash()?, signature: input.signature()? })
    }

    pub(crate) fn write(&self, out: &mut Writer) {
        out.bytes(self.from.as_ref()).bytes(self.hash.as_ref()).bytes(self.signature.as_ref());
    }
}

const PING_PONG_DOMAIN: &[u8] = b"SOLANA_PING_PONG";

#[cfg(test)]
mod tests {
    use {
        super::*,
        tandem_types::{Keypair, Signer},
    };

    #[test]
    fn pong_answers_its_ping_only() {
        let (alice, bob) = (Keypair::new(), Keypair::new());
        let ping = Ping::signed(alice.pubkey(), [7; 8], |bytes| alice.sign_message(bytes));
        assert!(ping.verify());
        let pong = Pong::answering(&ping, bob.pubkey(), |bytes| bob.sign_message(bytes));
        assert!(pong.verify());
        assert_eq!(pong.hash, pong_hash(&token_of([7; 8])));
        assert_ne!(pong.hash, pong_hash(&token_of([8; 8])));
        let forged = Pong { from: alice.pubkey(), ..pong };
        assert!(!forged.verify());
    }
}

//! The messages that a node signs with its identity: CRDS values, prunes, pings, pongs and repair requests.

use {
    crate::{
        Reject,
        codec::Reader,
        crds::CrdsData,
        gossip::PruneData,
        ping::{pong_hash, token_of},
        repair::RepairRequest,
    },
    serde::{Deserialize, Serialize},
    std::ops::Deref,
    tandem_types::{Pubkey, Signature, UnixMillis},
};

/// The bytes to sign for a gossip or repair message. Only this crate can construct one, so code that signs only this
/// type cannot be made to sign a vote or a shred's Merkle root. Pings and pongs sign 32 bytes too, but cannot pass for
/// such a root, because a ping's token ends in 24 zeros and a pong signs a hash with its own prefix.
pub struct NodeMessage<'a>(&'a [u8], NodePayload);

/// The form in which a [`NodeMessage`] travels to the signer, which does not trust its sender.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum NodePayload {
    Ping {
        drawn: [u8; 8],
    },
    Pong {
        token: [u8; 32],
    },
    Prune {
        pubkey: Pubkey,
        prunes: Vec<Pubkey>,
        destination: Pubkey,
        wallclock: u64,
    },
    CrdsData(Vec<u8>),
    /// A repair request in its wire format, without the signature.
    RepairRequest(Vec<u8>),
}

impl NodePayload {
    /// Returns the bytes to sign. Fails if an encoded message does not parse as its kind.
    pub fn signed_bytes(&self) -> Result<Vec<u8>, Reject> {
        match self.clone() {
            Self::Ping { drawn } => Ok(token_of(drawn).into()),
            Self::Pong { token } => Ok(pong_hash(&token).to_bytes().into()),
            Self::Prune { pubkey, prunes, destination, wallclock } => {
                let (signature, wallclock) = (Signature::default(), UnixMillis(wallclock));
                Ok(PruneData { pubkey, prunes, signature, destination, wallclock }.signable(true))
            }
            Self::CrdsData(bytes) => {
                let mut input = Reader::new(&bytes, "gossip record");
                CrdsData::read(&mut input).and_then(|_| input.finish()).map(|()| bytes)
            }
            Self::RepairRequest(bytes) => {
                let (tag, rest) = bytes.split_at(bytes.len().min(4));
                match RepairRequest::decode(&[tag, &[0; 64], rest].concat())? {
                    RepairRequest::Ask { .. } => Ok(bytes),
                    RepairRequest::Pong(_) => Err(Reject::Inconsistent("repair request: kind")),
                }
            }
        }
    }
}

impl<'a> NodeMessage<'a> {
    pub(crate) fn new(bytes: &'a [u8], payload: NodePayload) -> Self {
        Self(bytes, payload)
    }

    /// Returns the description from which the signer derives the same bytes.
    pub fn payload(&self) -> &NodePayload {
        &self.1
    }
}

impl Deref for NodeMessage<'_> {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        self.0
    }
}

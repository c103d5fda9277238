//! The wire format of repair requests and responses.

mod block_id;

pub use block_id::BlockIdResponse;

use {
    crate::{
        NodeMessage, NodePayload, Reject,
        codec::{Reader, Writer},
        ping::{Ping, Pong},
    },
    tandem_ed25519::{SignatureCheck, verify_each},
    tandem_types::{BlockId, Hash, PACKET_BYTES_MAX, Pubkey, Signature, Slot, UnixMillis},
};

/// A number that the server appends to each response, so that the client can match it to its request.
pub type Nonce = u32;

/// The header of a repair request, without the signature (serve_repair.rs:RepairRequestHeader).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RequestHeader {
    pub sender: Pubkey,
    pub recipient: Pubkey,
    pub timestamp: UnixMillis,
    pub nonce: Nonce,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum RequestKind {
    /// A request for the data shred with this index.
    WindowIndex { slot: Slot, shred_index: u64 },
    /// A request for the peer's highest data shred of the slot, if its index is at least `shred_index` or it is last.
    HighestWindowIndex { slot: Slot, shred_index: u64 },
    /// A request for the highest shreds of this slot and of its ancestors.
    Orphan { slot: Slot },
    /// A request for the slots and bank hashes of this slot's duplicate-confirmed ancestors.
    AncestorHashes { slot: Slot },
    /// An Alpenglow request for the parent and the FEC set count of the block with this id.
    ParentAndFecSetCount { slot: Slot, block: BlockId },
    /// An Alpenglow request for the Merkle root of one FEC set of the block with this id.
    FecSetRoot { slot: Slot, block: BlockId, fec_set_index: u32 },
    /// An Alpenglow request for one data shred of the block with this id.
    WindowIndexForBlockId { slot: Slot, shred_index: u32, block: BlockId },
}

/// A message to a repair server (serve_repair.rs:RepairProtocol, without its retired variants).
#[derive(Clone, PartialEq, Eq, Debug)]
#[doc(alias = "RepairProtocol")]
pub enum RepairRequest {
    Pong(Pong),
    Ask { header: RequestHeader, kind: RequestKind, signature: Signature },
}

/// The ping that a repair server sends to a requester whose address it must verify.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RepairResponse {
    Ping(Ping),
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum AncestorHashesResponse {
    Hashes(Vec<(Slot, Hash)>),
    Ping(Ping),
}

impl RepairRequest {
    /// Creates a request and signs it with `sign`.
    pub fn ask(header: RequestHeader, kind: RequestKind, sign: impl FnOnce(&NodeMessage<'_>) -> Signature) -> Self {
        let signature = sign(&NodeMessage::new(&signable(&header, &kind), Self::payload(&header, &kind)));
        Self::Ask { header, kind, signature }
    }

    /// Describes a request to the signer.
    pub fn payload(header: &RequestHeader, kind: &RequestKind) -> NodePayload {
        NodePayload::RepairRequest(signable(header, kind))
    }

    /// Returns the identity that claims to have sent this message.
    pub fn sender(&self) -> &Pubkey {
        match self {
            Self::Pong(pong) => &pong.from,
            Self::Ask { header, .. } => &header.sender,
        }
    }

    /// Returns whether the sender's signature is valid.
    pub fn verify(&self) -> bool {
        Self::verify_each(std::slice::from_ref(self)) == [true]
    }

    /// Returns for each request whether its signature is valid. This is faster than verifying them one by one.
    pub fn verify_each(requests: &[Self]) -> Vec<bool> {
        let signed = requests.iter().map(|request| match request {
            Self::Pong(pong) => (&pong.signature, &pong.from, pong.hash.as_ref().to_vec()),
            Self::Ask { header, kind, signature } => (signature, &header.sender, signable(header, kind)),
        });
        let signed: Vec<_> = signed.collect();
        let claims = signed.iter().map(|(signature, signer, message)| SignatureCheck {
            signature: signature.as_array(),
            signer: signer.as_array(),
            message,
        });
        verify_each(&claims.collect::<Vec<_>>())
    }

    /// Encodes the message as one datagram.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Writer::with_capacity(160);
        match self {
            Self::Pong(pong) => pong.write(out.u32(PONG_TAG)),
            Self::Ask { header, kind, signature } => {
                out.u32(kind.tag()).bytes(signature.as_ref());
                write_after_signature(header, kind, &mut out);
            }
        }
        out.0
    }

    /// Decodes a datagram, without verifying its signature.
    pub fn decode(bytes: &[u8]) -> Result<Self, Reject> {
        let mut input = Reader::new(bytes, "repair request");
        let tag = input.u32()?;
        let request = match tag {
            0..=6 => return Err(Reject::Deprecated("repair request")),
            PONG_TAG => Self::Pong(Pong::read(&mut input)?),
            8..=14 => {
                let signature = input.signature()?;
                let header = RequestHeader::read(&mut input)?;
                let slot = input.u64()?;
                let kind = match tag {
                    8 => RequestKind::WindowIndex { slot, shred_index: input.u64()? },
                    9 => RequestKind::HighestWindowIndex { slot, shred_index: input.u64()? },
                    10 => RequestKind::Orphan { slot },
                    11 => RequestKind::AncestorHashes { slot },
                    12 => RequestKind::ParentAndFecSetCount { slot, block: BlockId(input.hash()?) },
                    13 => {
                        let block = BlockId(input.hash()?);
                        RequestKind::FecSetRoot { slot, block, fec_set_index: input.u32()? }
                    }
                    _ => {
                        let shred_index = input.u32()?;
                        RequestKind::WindowIndexForBlockId { slot, shred_index, block: BlockId(input.hash()?) }
                    }
                };
                Self::Ask { header, kind, signature }
            }
            _ => return Err(Reject::Tag("repair request", tag)),
        };
        input.finish()?;
        Ok(request)
    }
}

impl RequestKind {
    /// Returns the requested slot.
    pub fn slot(&self) -> Slot {
        match self {
            Self::WindowIndex { slot, .. }
            | Self::HighestWindowIndex { slot, .. }
            | Self::Orphan { slot }
            | Self::AncestorHashes { slot }
            | Self::ParentAndFecSetCount { slot, .. }
            | Self::FecSetRoot { slot, .. }
            | Self::WindowIndexForBlockId { slot, .. } => *slot,
        }
    }

    fn tag(&self) -> u32 {
        match self {
            Self::WindowIndex { .. } => 8,
            Self::HighestWindowIndex { .. } => 9,
            Self::Orphan { .. } => 10,
            Self::AncestorHashes { .. } => 11,
            Self::ParentAndFecSetCount { .. } => 12,
            Self::FecSetRoot { .. } => 13,
            Self::WindowIndexForBlockId { .. } => 14,
        }
    }
}

impl RequestHeader {
    fn read(input: &mut Reader) -> Result<Self, Reject> {
        Ok(Self {
            sender: input.pubkey()?,
            recipient: input.pubkey()?,
            timestamp: UnixMillis(input.u64()?),
            nonce: input.u32()?,
        })
    }
}

impl RepairResponse {
    /// Encodes the ping in `PING_RESPONSE_BYTES` bytes.
    pub fn encode(&self) -> Vec<u8> {
        let Self::Ping(ping) = self;
        let mut out = Writer::with_capacity(PING_RESPONSE_BYTES);
        ping.write(out.u32(0));
        out.0
    }

    /// Decodes a repair server's ping. The caller tells it from a repaired shred by its length, `PING_RESPONSE_BYTES`.
    pub fn decode(bytes: &[u8]) -> Result<Self, Reject> {
        let mut input = Reader::new(bytes, "repair response");
        let response = match input.u32()? {
            // Tag 2 is `BlockIdResponse::Ping`.
            0 | 2 => Self::Ping(Ping::read(&mut input)?),
            tag => return Err(Reject::Tag("repair response", tag)),
        };
        input.finish()?;
        Ok(response)
    }
}

impl AncestorHashesResponse {
    /// Encodes the response without a nonce.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Writer::with_capacity(PACKET_BYTES_MAX);
        match self {
            Self::Hashes(hashes) => {
                out.u32(0).count(hashes.len());
                for (slot, hash) in hashes {
                    out.u64(*slot).bytes(hash.as_ref());
                }
            }
            Self::Ping(ping) => ping.write(out.u32(1)),
        }
        out.0
    }

    /// Decodes an ancestor hashes response. Remove its nonce first with `split_nonce`, unless it is a ping.
    pub fn decode(bytes: &[u8]) -> Result<Self, Reject> {
        let mut input = Reader::new(bytes, "ancestor hashes");
        let response = match input.u32()? {
            0 => {
                let count = input.count(40)?;
                if count > ANCESTORS_MAX {
                    return Err(Reject::OutOfBounds("ancestor hashes"));
                }
                let read = |_| Ok::<_, Reject>((input.u64()?, input.hash()?));
                Self::Hashes((0..count).map(read).collect::<Result<_, _>>()?)
            }
            1 => Self::Ping(Ping::read(&mut input)?),
            tag => return Err(Reject::Tag("ancestor hashes", tag)),
        };
        input.finish()?;
        Ok(response)
    }
}

/// Appends the request's nonce to a response.
pub fn with_nonce(mut answer: Vec<u8>, nonce: Nonce) -> Vec<u8> {
    answer.extend_from_slice(&nonce.to_le_bytes());
    answer
}

/// Splits the trailing nonce from a response. Returns `None` if the packet has fewer than four bytes.
pub fn split_nonce(packet: &[u8]) -> Option<(&[u8], Nonce)> {
    let (answer, nonce) = packet.split_last_chunk::<4>()?;
    Some((answer, u32::from_le_bytes(*nonce)))
}

/// Returns the signed bytes, which are the whole request but its signature (serve_repair.rs:repair_proto_to_bytes).
fn signable(header: &RequestHeader, kind: &RequestKind) -> Vec<u8> {
    let mut out = Writer::with_capacity(96);
    out.u32(kind.tag());
    write_after_signature(header, kind, &mut out);
    out.0
}

fn write_after_signature(header: &RequestHeader, kind: &RequestKind, out: &mut Writer) {
    out.bytes(header.sender.as_ref()).bytes(header.recipient.as_ref()).u64(header.timestamp.0).u32(header.nonce);
    match kind {
        RequestKind::WindowIndex { slot, shred_index } | RequestKind::HighestWindowIndex { slot, shred_index } => {
            out.u64(*slot).u64(*shred_index);
        }
        RequestKind::Orphan { slot } | RequestKind::AncestorHashes { slot } => {
            out.u64(*slot);
        }
        RequestKind::ParentAndFecSetCount { slot, block } => {
            out.u64(*slot).bytes(block.0.as_ref());
        }
        RequestKind::FecSetRoot { slot, block, fec_set_index } => {
            out.u64(*slot).bytes(block.0.as_ref()).u32(*fec_set_index);
        }
        RequestKind::WindowIndexForBlockId { slot, shred_index, block } => {
            out.u64(*slot).u32(*shred_index).bytes(block.0.as_ref());
        }
    }
}

const PONG_TAG: u32 = 7;
/// The length of a repair server's ping, which tells it from a shred (agave's REPAIR_RESPONSE_SERIALIZED_PING_BYTES).
pub const PING_RESPONSE_BYTES: usize = 4 + 32 + 32 + 64;
/// The most ancestors in one response (serve_repair.rs:MAX_ANCESTOR_RESPONSES).
pub const ANCESTORS_MAX: usize = 30;

#[cfg(test)]
mod tests {
    use {
        super::*,
        proptest::prelude::*,
        tandem_types::{Keypair, Signer},
    };

    fn header(sender: &Keypair) -> RequestHeader {
        let recipient = Pubkey::new_from_array([2; 32]);
        RequestHeader { sender: sender.pubkey(), recipient, timestamp: UnixMillis(0x0102), nonce: 0x0a0b }
    }

    /// An encoded repair request has the tag, signature, sender, recipient, timestamp, nonce, slot and index, in order.
    #[test]
    fn layout() {
        let me = Keypair::new_from_array([1; 32]);
        let kind = RequestKind::WindowIndex { slot: 7, shred_index: 9 };
        let request = RepairRequest::ask(header(&me), kind, |bytes| me.sign_message(bytes));
        let bytes = request.encode();
        assert_eq!(bytes.len(), 4 + 64 + 32 + 32 + 8 + 4 + 8 + 8);
        assert_eq!(bytes[..4], [8, 0, 0, 0]);
        assert_eq!(bytes[68..100], me.pubkey().to_bytes());
        assert_eq!(bytes[100..132], [2; 32]);
        assert_eq!(bytes[132..144], [2, 1, 0, 0, 0, 0, 0, 0, 0x0b, 0x0a, 0, 0]);
        assert_eq!(bytes[144..], [7, 0, 0, 0, 0, 0, 0, 0, 9, 0, 0, 0, 0, 0, 0, 0]);
        let covered = [&bytes[..4], &bytes[68..]].concat();
        assert_eq!(bytes[4..68], *me.sign_message(&covered).as_ref(), "the signature covers tag and what follows it");
    }

    #[test]
    fn requests_round_trip_and_are_bound_to_every_field() {
        let me = Keypair::new();
        for kind in [
            RequestKind::WindowIndex { slot: 7, shred_index: 9 },
            RequestKind::HighestWindowIndex { slot: 7, shred_index: 9 },
            RequestKind::Orphan { slot: 7 },
            RequestKind::AncestorHashes { slot: 7 },
            RequestKind::ParentAndFecSetCount { slot: 7, block: BlockId::default() },
            RequestKind::FecSetRoot { slot: 7, block: BlockId::default(), fec_set_index: 32 },
            RequestKind::WindowIndexForBlockId { slot: 7, shred_index: 33, block: BlockId::default() },
        ] {
            let request = RepairRequest::ask(header(&me), kind, |bytes| me.sign_message(bytes));
            let bytes = request.encode();
            assert_eq!(RepairRequest::decode(&bytes), Ok(request.clone()));
            assert!(request.verify());
            for at in [68, 100, 132, 140, bytes.len() - 1] {
                let mut changed = bytes.clone();
                changed[at] ^= 1;
                assert!(!RepairRequest::decode(&changed).unwrap().verify(), "byte {at}");
            }
        }
    }

    #[test]
    fn pings_and_pongs() {
        let me = Keypair::new();
        let ping = Ping::signed(me.pubkey(), [3; 8], |bytes| me.sign_message(bytes));
        let bytes = RepairResponse::Ping(ping.clone()).encode();
        assert_eq!(bytes.len(), PING_RESPONSE_BYTES);
        assert_eq!(RepairResponse::decode(&bytes), Ok(RepairResponse::Ping(ping.clone())));
        let pong = RepairRequest::Pong(Pong::answering(&ping, me.pubkey(), |bytes| me.sign_message(bytes)));
        assert_eq!(RepairRequest::decode(&pong.encode()), Ok(pong.clone()));
        assert!(pong.verify());
        assert_eq!(pong.sender(), &me.pubkey());
    }

    #[test]
    fn answers_carry_the_nonce_last() {
        let packet = with_nonce(vec![1, 2, 3], 0x0403_0201);
        assert_eq!(packet, [1, 2, 3, 1, 2, 3, 4]);
        assert_eq!(split_nonce(&packet), Some((&[1u8, 2, 3][..], 0x0403_0201)));
        assert_eq!(split_nonce(&[1, 2, 3]), None);
        let hashes = AncestorHashesResponse::Hashes(vec![(5, Hash::new_unique()); ANCESTORS_MAX]);
        assert_eq!(AncestorHashesResponse::decode(&hashes.encode()), Ok(hashes.clone()));
        assert!(with_nonce(hashes.encode(), 1).len() <= PACKET_BYTES_MAX);
        let many = AncestorHashesResponse::Hashes(vec![(5, Hash::new_unique()); ANCESTORS_MAX + 1]);
        assert_eq!(AncestorHashesResponse::decode(&many.encode()), Err(Reject::OutOfBounds("ancestor hashes")));
    }

    proptest! {
        #[test]
        fn random_bytes_never_panic(tag in 0u32..16, bytes in proptest::collection::vec(any::<u8>(), 0..300)) {
            let bytes = [&tag.to_le_bytes()[..], &bytes].concat();
            let _ = RepairRequest::decode(&bytes);
            let _ = RepairResponse::decode(&bytes);
            let _ = AncestorHashesResponse::decode(&bytes);
            let _ = BlockIdResponse::decode(&bytes);
        }
    }
}

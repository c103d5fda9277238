//! The wire format of Alpenglow votes and certificates: one message per datagram, little-endian, no trailing bytes.

use {
    crate::{Aggregate, CertificateType, Vote},
    tandem_types::{BlockId, ByteReader, ReadError, Slot},
};

#[derive(Clone, PartialEq, Eq, Debug)]
#[doc(alias = "ConsensusMessage")]
pub enum Message {
    /// A signed vote. It has no voter field, because the voter is the authenticated peer of the connection.
    Vote {
        vote: Vote,
        signature: [u8; 192],
    },
    Certificate(Certificate),
}

/// An Alpenglow certificate, which any node may forward.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Certificate {
    pub proves: CertificateType,
    pub signature: [u8; 192],
    pub signers: Vec<u8>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum MessageError {
    #[error("a message of version {0}")]
    Version(u8),
    #[error("a message of kind {0}")]
    Kind(u8),
    #[error("a message of the migration from Tower BFT")]
    Migration,
    #[error("a message for shred version {0}")]
    ShredVersion(u16),
    #[error("a message with the wrong length for its kind")]
    Length,
}

impl Certificate {
    /// Returns the certificate's aggregate signature with its signer bitmap.
    pub fn votes(&self) -> Aggregate<'_, [u8; 192]> {
        Aggregate { signature: &self.signature, signers: &self.signers }
    }
}

impl Message {
    /// Parses a datagram. The signature is not verified.
    pub fn read(bytes: &[u8], shred_version: u16) -> Result<Self, MessageError> {
        let mut input = Reader::new(bytes, "consensus message");
        let version = input.u8()?;
        if version != VERSION {
            return Err(MessageError::Version(version));
        }
        let kind = input.u8()?;
        let what = MessageKind::read(kind, &mut input)?;
        let signature = input.array()?;
        let message = match what {
            MessageKind::Vote(vote) => Self::Vote { vote, signature },
            MessageKind::Certified(proves) => {
                let signers = input.byte_string()?.to_vec();
                Self::Certificate(Certificate { proves, signature, signers })
            }
        };
        let meant_for = input.u16()?;
        input.finish()?;
        if meant_for == shred_version { Ok(message) } else { Err(MessageError::ShredVersion(meant_for)) }
    }

    /// Serializes the message as one datagram.
    pub fn write(&self, shred_version: u16) -> Vec<u8> {
        let (what, signature) = match self {
            Self::Vote { vote, signature } => (MessageKind::Vote(*vote), signature),
            Self::Certificate(certificate) => (MessageKind::Certified(certificate.proves), &certificate.signature),
        };
        let (kind, slot, block) = what.parts();
        let mut bytes = vec![VERSION, kind];
        bytes.extend_from_slice(&slot.to_le_bytes());
        bytes.extend(block.iter().flat_map(|block| block.0.to_bytes()));
        bytes.extend_from_slice(signature);
        if let Self::Certificate(Certificate { signers, .. }) = self {
            bytes.extend_from_slice(&(signers.len() as u64).to_le_bytes());
            bytes.extend_from_slice(signers);
        }
        bytes.extend_from_slice(&shred_version.to_le_bytes());
        bytes
    }
}

enum MessageKind {
    Vote(Vote),
    Certified(CertificateType),
}

impl MessageKind {
    fn read(kind: u8, input: &mut Reader<'_>) -> Result<Self, MessageError> {
        if matches!(kind, 6 | 12) {
            return Err(MessageError::Migration);
        }
        let slot = input.u64()?;
        Ok(match kind {
            1 => Self::Vote(Vote::Notarize { slot, block: input.block_id()? }),
            2 => Self::Vote(Vote::Finalize { slot }),
            3 => Self::Vote(Vote::Skip { slot }),
            4 => Self::Vote(Vote::NotarizeFallback { slot, block: input.block_id()? }),
            5 => Self::Vote(Vote::SkipFallback { slot }),
            7 => Self::Certified(CertificateType::Finalized { slot }),
            8 => Self::Certified(CertificateType::FinalizedFast { slot, block: input.block_id()? }),
            9 => Self::Certified(CertificateType::Notarized { slot, block: input.block_id()? }),
            10 => Self::Certified(CertificateType::NotarizedFallback { slot, block: input.block_id()? }),
            11 => Self::Certified(CertificateType::Skipped { slot }),
            _unknown => return Err(MessageError::Kind(kind)),
        })
    }

    fn parts(&self) -> (u8, Slot, Option<BlockId>) {
        match *self {
            Self::Vote(Vote::Notarize { slot, block }) => (1, slot, Some(block)),
            Self::Vote(Vote::Finalize { slot }) => (2, slot, None),
            Self::Vote(Vote::Skip { slot }) => (3, slot, None),
            Self::Vote(Vote::NotarizeFallback { slot, block }) => (4, slot, Some(block)),
            Self::Vote(Vote::SkipFallback { slot }) => (5, slot, None),
            Self::Certified(CertificateType::Finalized { slot }) => (7, slot, None),
            Self::Certified(CertificateType::FinalizedFast { slot, block }) => (8, slot, Some(block)),
            Self::Certified(CertificateType::Notarized { slot, block }) => (9, slot, Some(block)),
            Self::Certified(CertificateType::NotarizedFallback { slot, block }) => (10, slot, Some(block)),
            Self::Certified(CertificateType::Skipped { slot }) => (11, slot, None),
        }
    }
}

type Reader<'a> = ByteReader<'a, MessageError>;

impl From<ReadError> for MessageError {
    fn from(_: ReadError) -> Self {
        Self::Length
    }
}

const VERSION: u8 = 1;

#[cfg(test)]
mod tests {
    use {
        super::*,
        solana_bls_signatures::{Keypair, Signature},
        tandem_types::Hash,
    };

    const CLUSTER: u16 = 0x1234;
    const BLOCK: BlockId = BlockId(Hash::new_from_array([7; 32]));

    /// Returns one message of each kind, in the order of their wire tags.
    fn all() -> Vec<Message> {
        let (slot, block) = (0x0102_0304_0506_0708, BLOCK);
        let signature = Signature::from(Keypair::derive(&[1; 32]).unwrap().sign(b"golden")).0;
        let vote = |vote| Message::Vote { vote, signature };
        let proof = |proves| Message::Certificate(Certificate { proves, signature, signers: vec![0, 10, 0, 3, 2] });
        vec![
            vote(Vote::Notarize { slot, block }),
            vote(Vote::Finalize { slot }),
            vote(Vote::Skip { slot }),
            vote(Vote::NotarizeFallback { slot, block }),
            vote(Vote::SkipFallback { slot }),
            proof(CertificateType::Finalized { slot }),
            proof(CertificateType::FinalizedFast { slot, block }),
            proof(CertificateType::Notarized { slot, block }),
            proof(CertificateType::NotarizedFallback { slot, block }),
            proof(CertificateType::Skipped { slot }),
        ]
    }

    /// Votes and certificates must serialize to the bytes that were recorded from agave (`testdata/README.md`).
    #[test]
    fn messages_have_the_bytes_of_agave() {
        let text = include_str!("../testdata/messages.txt");
        let theirs: Vec<Vec<u8>> = text.lines().map(bytes_of).collect();
        let (migration, known): (Vec<&Vec<u8>>, Vec<&Vec<u8>>) =
            theirs.iter().partition(|bytes| matches!(bytes[1], 6 | 12));
        for (message, bytes) in all().iter().zip(&known) {
            assert_eq!(message.write(CLUSTER), **bytes, "{message:?}");
            assert_eq!(Message::read(bytes, CLUSTER).as_ref(), Ok(message));
        }
        assert_eq!((known.len(), migration.len()), (10, 2));
        assert!(migration.iter().all(|bytes| Message::read(bytes, CLUSTER) == Err(MessageError::Migration)));
    }

    fn bytes_of(hex: &str) -> Vec<u8> {
        (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap()).collect()
    }

    #[test]
    fn nothing_else_is_a_message() {
        for message in all() {
            let good = message.write(CLUSTER);
            for length in 0..good.len() {
                assert_eq!(Message::read(&good[..length], CLUSTER), Err(MessageError::Length));
            }
            assert_eq!(Message::read(&[&good[..], &[0]].concat(), CLUSTER), Err(MessageError::Length));
            assert_eq!(Message::read(&good, 1), Err(MessageError::ShredVersion(CLUSTER)));
            let changed = |at: usize, to: u8| {
                let mut bytes = good.clone();
                bytes[at] = to;
                Message::read(&bytes, CLUSTER)
            };
            assert_eq!(changed(0, 2), Err(MessageError::Version(2)));
            assert_eq!(changed(1, 13), Err(MessageError::Kind(13)));
            // Every message that parses survives a round trip, and nothing panics.
            for (at, to) in (0..good.len()).flat_map(|at| [0, 1, 0x7f, 0xff].map(|to| (at, to))) {
                if let Ok(read) = changed(at, to) {
                    assert_eq!(Message::read(&read.write(CLUSTER), CLUSTER), Ok(read));
                }
            }
        }
    }
}

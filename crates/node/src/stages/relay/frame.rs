//! The relay's wire format. A frame is a kind (u8), a length (u16, little-endian) and that many bytes.

use {
    crate::topology::{EarningsMessage, RelayedMessage},
    bytes::Bytes,
    std::io,
    tandem_shred::Shred,
    tandem_types::{Hash, InstanceId, Pubkey},
    tokio::io::{AsyncRead, AsyncReadExt},
};

/// The relay's handshake message. It names the sender's cluster and vote account, as TLS alone does not check them.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Hello {
    pub genesis_hash: Hash,
    pub vote_account: Pubkey,
    pub instance: InstanceId,
    /// Whether the sender accepts transaction and earnings frames. Tandem 0.2.0 disconnects at frames that long.
    pub reads_long_frames: bool,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Frame {
    Hello(Hello),
    Heartbeat,
    Message(RelayedMessage),
    Shred(Shred),
    Transaction { bytes: Bytes, is_staked: bool },
    Earnings(EarningsMessage),
}

impl Frame {
    /// Appends the frame to `out`. Returns false and appends nothing if the receiver would refuse it as too long.
    pub fn write(&self, out: &mut Vec<u8>) -> bool {
        let mut append = |kind: u8, parts: &[&[u8]]| {
            let length: usize = parts.iter().map(|part| part.len()).sum();
            let Some(length) = u16::try_from(length).ok().filter(|length| *length <= body_max(kind)) else {
                return false;
            };
            out.push(kind);
            out.extend_from_slice(&length.to_le_bytes());
            parts.iter().for_each(|part| out.extend_from_slice(part));
            true
        };
        match self {
            Self::Hello(Hello { genesis_hash, vote_account, instance, reads_long_frames }) => append(
                HELLO,
                &[genesis_hash.as_ref(), vote_account.as_ref(), &instance.0, &[u8::from(*reads_long_frames)]],
            ),
            Self::Heartbeat => append(HEARTBEAT, &[]),
            Self::Message(RelayedMessage { voter: None, bytes }) => append(CERTIFICATE, &[bytes]),
            Self::Message(RelayedMessage { voter: Some(voter), bytes }) => append(VOTE, &[voter.as_ref(), bytes]),
            Self::Shred(shred) => append(SHRED, &[shred.payload()]),
            Self::Transaction { bytes, is_staked } => append(TRANSACTION, &[&[u8::from(*is_staked)], bytes]),
            Self::Earnings(EarningsMessage::Request(first)) => append(EARNINGS_REQUEST, &[&first.to_le_bytes()]),
            Self::Earnings(EarningsMessage::Record(json)) => append(EARNINGS_RECORD, &[json]),
        }
    }

    /// Reads one frame. Returns `None` for a malformed one and for a kind that a later version may have added.
    /// A length above the limit is an error.
    pub async fn read(input: &mut (impl AsyncRead + Unpin)) -> io::Result<Option<Self>> {
        let (kind, length) = (input.read_u8().await?, input.read_u16_le().await?);
        if length > body_max(kind) {
            return Err(io::Error::other(format!("a frame of {length} bytes exceeds the limit of {}", body_max(kind))));
        }
        let mut body = vec![0; usize::from(length)];
        input.read_exact(&mut body).await?;
        Ok(Self::parse(kind, body))
    }

    fn parse(kind: u8, body: Vec<u8>) -> Option<Self> {
        match kind {
            HELLO => {
                let (genesis_hash, rest) = body.split_first_chunk()?;
                let (vote_account, rest) = rest.split_first_chunk()?;
                let (instance, rest) = rest.split_first_chunk()?;
                Some(Self::Hello(Hello {
                    genesis_hash: Hash::new_from_array(*genesis_hash),
                    vote_account: Pubkey::new_from_array(*vote_account),
                    instance: InstanceId(*instance),
                    reads_long_frames: rest.first().is_some_and(|abilities| abilities & 1 == 1),
                }))
            }
            HEARTBEAT => Some(Self::Heartbeat),
            CERTIFICATE => Some(Self::Message(RelayedMessage { voter: None, bytes: body })),
            VOTE => {
                let (voter, bytes) = body.split_first_chunk()?;
                let voter = Some(Pubkey::new_from_array(*voter));
                Some(Self::Message(RelayedMessage { voter, bytes: bytes.to_vec() }))
            }
            SHRED => Shred::parse(body).ok().map(Self::Shred),
            TRANSACTION => {
                Some(Self::Transaction { is_staked: *body.first()? == 1, bytes: Bytes::from(body).slice(1..) })
            }
            EARNINGS_REQUEST => {
                Some(Self::Earnings(EarningsMessage::Request(u64::from_le_bytes(*body.first_chunk()?))))
            }
            EARNINGS_RECORD => Some(Self::Earnings(EarningsMessage::Record(body))),
            _ => None,
        }
    }
}

fn body_max(kind: u8) -> u16 {
    match kind {
        TRANSACTION => 1 + TRANSACTION_BYTES_MAX,
        EARNINGS_RECORD => 16 << 10,
        _ => BODY_MAX,
    }
}

const HELLO: u8 = 1;
const HEARTBEAT: u8 = 2;
const CERTIFICATE: u8 = 3;
const VOTE: u8 = 4;
const SHRED: u8 = 5;
const TRANSACTION: u8 = 6;
const EARNINGS_REQUEST: u8 = 7;
const EARNINGS_RECORD: u8 = 8;
const TRANSACTION_BYTES_MAX: u16 = 4_096;
/// The size limit of a frame body with a shred or an Alpenglow message, each of which fits into one network packet.
pub(super) const BODY_MAX: u16 = 1_536;

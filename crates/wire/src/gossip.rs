//! Gossip messages. A datagram holds exactly one, without trailing bytes.

use {
    crate::{
        NodeMessage, NodePayload, Reject,
        bloom::CrdsFilter,
        codec::{Reader, Writer},
        crds::{CrdsData, CrdsValue, WALLCLOCK_MAX},
        ping::{Ping, Pong},
    },
    std::sync::Arc,
    tandem_types::{PACKET_BYTES_MAX, Pubkey, Signature, UnixMillis, verify_signature},
};

/// A gossip message (protocol.rs:Protocol).
#[derive(Clone, PartialEq, Debug)]
pub enum Protocol {
    /// A pull request with its filter and the caller's contact info.
    PullRequest(CrdsFilter, Arc<CrdsValue>),
    /// A pull response with its sender and CRDS values. No signature covers the sender's pubkey, so it may be forged.
    PullResponse(Pubkey, Vec<Arc<CrdsValue>>),
    PushMessage(Pubkey, Vec<Arc<CrdsValue>>),
    PruneMessage(PruneData),
    PingMessage(Ping),
    PongMessage(Pong),
}

/// A signed request that `destination` stop pushing values of the origins in `prunes` to `pubkey`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PruneData {
    pub pubkey: Pubkey,
    pub prunes: Vec<Pubkey>,
    pub signature: Signature,
    pub destination: Pubkey,
    pub wallclock: UnixMillis,
}

impl Protocol {
    /// Decodes a datagram, and checks everything but signatures.
    pub fn decode(bytes: &[u8]) -> Result<Self, Reject> {
        if bytes.len() > PACKET_BYTES_MAX {
            return Err(Reject::Length("gossip message"));
        }
        let mut input = Reader::new(bytes, "gossip message");
        let message = match input.u32()? {
            0 => {
                let (filter, caller) = (CrdsFilter::read(&mut input)?, CrdsValue::read(&mut input)?);
                if !matches!(caller.data(), CrdsData::ContactInfo(_)) {
                    return Err(Reject::Inconsistent("pull request: caller"));
                }
                Self::PullRequest(filter, Arc::new(caller))
            }
            1 => Self::PullResponse(input.pubkey()?, read_values(&mut input)?),
            2 => Self::PushMessage(input.pubkey()?, read_values(&mut input)?),
            3 => Self::PruneMessage(PruneData::read(&mut input)?),
            4 => Self::PingMessage(Ping::read(&mut input)?),
            5 => Self::PongMessage(Pong::read(&mut input)?),
            tag => return Err(Reject::Tag("gossip message", tag)),
        };
        input.finish()?;
        Ok(message)
    }

    /// Encodes the message as one datagram.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Writer::with_capacity(PACKET_BYTES_MAX);
        match self {
            Self::PullRequest(filter, caller) => {
                out.u32(0);
                filter.write(&mut out);
                out.bytes(caller.bytes());
            }
            Self::PullResponse(from, values) => write_values(1, from, values, &mut out),
            Self::PushMessage(from, values) => write_values(2, from, values, &mut out),
            Self::PruneMessage(prune) => prune.write(&mut out),
            Self::PingMessage(ping) => ping.write(out.u32(4)),
            Self::PongMessage(pong) => pong.write(out.u32(5)),
        }
        out.0
    }
}

impl PruneData {
    /// Creates a prune message, and signs its content with the prefix `PRUNE_DOMAIN`.
    pub fn signed(
        pubkey: Pubkey,
        prunes: Vec<Pubkey>,
        destination: Pubkey,
        wallclock: UnixMillis,
        sign: impl FnOnce(&NodeMessage<'_>) -> Signature,
    ) -> Self {
        let payload = NodePayload::Prune { pubkey, prunes: prunes.clone(), destination, wallclock: wallclock.0 };
        let mut data = Self { pubkey, prunes, signature: Signature::default(), destination, wallclock };
        data.signature = sign(&NodeMessage::new(&data.signable(true), payload));
        data
    }

    /// Verifies the prune's signature. As in agave, it may cover the `PRUNE_DOMAIN` prefix or, like agave's own, not.
    pub fn verify(&self) -> bool {
        [false, true]
            .into_iter()
            .any(|prefixed| verify_signature(&self.signature, &self.pubkey, &self.signable(prefixed)))
    }

    pub(crate) fn signable(&self, prefixed: bool) -> Vec<u8> {
        let mut out = Writer::with_capacity(512);
        if prefixed {
            out.count(PRUNE_DOMAIN.len()).bytes(PRUNE_DOMAIN);
        }
        out.bytes(self.pubkey.as_ref());
        write_pubkeys(&self.prunes, &mut out);
        out.bytes(self.destination.as_ref()).u64(self.wallclock.0);
        out.0
    }

    /// Reads a prune message. The format has the sender's pubkey twice, and both copies must be equal.
    fn read(input: &mut Reader) -> Result<Self, Reject> {
        let (outer, pubkey) = (input.pubkey()?, input.pubkey()?);
        let prunes = input.list(32, Reader::pubkey)?;
        let (signature, destination, wallclock) = (input.signature()?, input.pubkey()?, UnixMillis(input.u64()?));
        if outer != pubkey {
            return Err(Reject::Inconsistent("prune: sender"));
        }
        if wallclock.0 >= WALLCLOCK_MAX {
            return Err(Reject::OutOfBounds("prune: wallclock"));
        }
        Ok(Self { pubkey, prunes, signature, destination, wallclock })
    }

    fn write(&self, out: &mut Writer) {
        out.u32(3).bytes(self.pubkey.as_ref()).bytes(self.pubkey.as_ref());
        write_pubkeys(&self.prunes, out);
        out.bytes(self.signature.as_ref()).bytes(self.destination.as_ref()).u64(self.wallclock.0);
    }
}

/// Groups values so that each group fits one push message or pull response. A value too large for any is dropped.
pub fn split_values(values: impl IntoIterator<Item = Arc<CrdsValue>>) -> Vec<Vec<Arc<CrdsValue>>> {
    let mut groups = Vec::new();
    let (mut group, mut bytes) = (Vec::new(), 0);
    for value in values {
        let size = value.bytes().len();
        if size > VALUES_BYTES_MAX {
            continue;
        }
        if bytes + size > VALUES_BYTES_MAX {
            groups.push(std::mem::take(&mut group));
            bytes = 0;
        }
        bytes += size;
        group.push(value);
    }
    if !group.is_empty() {
        groups.push(group);
    }
    groups
}

fn read_values(input: &mut Reader) -> Result<Vec<Arc<CrdsValue>>, Reject> {
    input.list(VALUE_BYTES_MIN, |input| CrdsValue::read(input).map(Arc::new))
}

fn write_values(tag: u32, from: &Pubkey, values: &[Arc<CrdsValue>], out: &mut Writer) {
    out.u32(tag).bytes(from.as_ref()).count(values.len());
    values.iter().for_each(|value| _ = out.bytes(value.bytes()));
}

fn write_pubkeys(pubkeys: &[Pubkey], out: &mut Writer) {
    out.count(pubkeys.len());
    pubkeys.iter().for_each(|pubkey| _ = out.bytes(pubkey.as_ref()));
}

/// The room for values in a push message or pull response, after the tag, sender and count.
pub const VALUES_BYTES_MAX: usize = PACKET_BYTES_MAX - 44;
/// The most origins in one prune message (protocol.rs:MAX_PRUNE_DATA_NODES).
pub const PRUNES_MAX: usize = 32;
/// A lower bound on the size of an encoded CRDS value: its signature, enum tag and origin pubkey.
const VALUE_BYTES_MIN: usize = 64 + 4 + 32;
const PRUNE_DOMAIN: &[u8] = b"\xffSOLANA_PRUNE_DATA";

#[cfg(test)]
mod tests;

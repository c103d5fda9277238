//! Parses the components of an Alpenglow block: a header that names the parent, entries, a footer with certificates,
//! and one tick. `write.rs` serializes the markers.

#[cfg(test)]
mod tests;
mod write;

use {
    crate::{
        codec::{DecodeError, decode_entries},
        entry::Entry,
    },
    tandem_types::{BlockId, ByteReader, Hash, ReadError, Slot},
};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BlockComponent {
    Header(Header),
    /// A batch of entries that all have transactions.
    Entries(Vec<Entry>),
    Footer(Box<Footer>),
    /// The block's only tick, which is its last component.
    Tick(Entry),
}

/// A parser of one block's components, which enforces the order header, entries, footer, tick
/// (runtime/src/block_component_processor.rs: BlockComponentStage).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BlockComponentReader {
    last_read: LastRead,
}

/// The kind of block component that was read last.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum LastRead {
    #[default]
    Nothing,
    HeaderOrEntries,
    Footer,
    Tick,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[doc(alias = "BlockHeaderV1")]
pub struct Header {
    pub parent: Slot,
    pub parent_id: BlockId,
}

/// The marker by which a leader replaces the parent of a block that it began before ParentReady (SIMD-0337). It
/// discards everything before it and takes the place of the header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UpdateParent {
    pub parent: Slot,
    pub parent_id: BlockId,
}

/// The marker at the end of an Alpenglow block (entry/src/block_component.rs: BlockFooterV1).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[doc(alias = "BlockFooterV1")]
pub struct Footer {
    /// The leader's bank hash for this block. A node that computes a different one rejects the block.
    pub bank_hash: Hash,
    /// The leader's timestamp, in nanoseconds since the Unix epoch.
    pub time_ns: u64,
    /// The user agent of the leader's software, at most 255 bytes.
    pub agent: Vec<u8>,
    /// The certificate of the newest block that the leader knows to be finalized.
    pub finalized: Option<FinalCertificate>,
    /// The Skip votes that this footer rewards, which were cast for the slot eight slots before this block.
    pub skipped: Option<RewardCertificate>,
    pub notarized: Option<(BlockId, RewardCertificate)>,
}

/// A footer's finalization certificate: one round of Notarize votes (fast), or Notarize and Finalize votes (slow).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FinalCertificate {
    pub slot: Slot,
    pub block: BlockId,
    /// The Finalize votes if `notarized` is set, and otherwise the Notarize votes of a fast finalization.
    pub votes: Aggregate,
    pub notarized: Option<Aggregate>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RewardCertificate {
    pub slot: Slot,
    pub votes: Aggregate,
}

/// A compressed aggregate BLS signature with the bitmap of its signers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Aggregate {
    pub signature: [u8; 96],
    pub signers: Vec<u8>,
}

/// A fault in a block's components, which makes the block dead.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, thiserror::Error)]
pub enum BlockComponentError {
    #[error(transparent)]
    Component(#[from] DecodeError),
    #[error("a block marker is malformed")]
    Marker,
    #[error("the block does not begin with its parent")]
    NoHeader,
    #[error("its components are not in the order header, entries, footer, tick")]
    Order,
    #[error("a tick among the entries, or an entry that is not one hash after the last")]
    Hashes,
    #[error("it has a second UpdateParent marker, or one that does not begin a FEC set after the first")]
    MisplacedUpdateParent,
}

impl BlockComponentReader {
    /// Starts to read a block at its UpdateParent marker, which is `component`. No header follows the marker.
    pub fn at_update_parent(component: &[u8]) -> Result<(Self, UpdateParent), BlockComponentError> {
        let marker = UpdateParent::find(component).ok_or(BlockComponentError::Marker)?;
        Ok((Self { last_read: LastRead::HeaderOrEntries }, marker))
    }

    /// Parses the block's next component. An error leaves the reader unchanged.
    pub fn read(&mut self, component: &[u8]) -> Result<BlockComponent, BlockComponentError> {
        let part = match (self.last_read, Part::read(component)?) {
            (LastRead::Nothing, Part::Header(header)) => BlockComponent::Header(header),
            (LastRead::Nothing, _) => return Err(BlockComponentError::NoHeader),
            (_, Part::UpdateParent(_)) => return Err(BlockComponentError::MisplacedUpdateParent),
            (LastRead::HeaderOrEntries, Part::Footer(footer)) => BlockComponent::Footer(footer),
            (LastRead::HeaderOrEntries, Part::Entries(entries)) => {
                if entries.iter().any(|entry| entry.is_tick() || entry.num_hashes != 1) {
                    return Err(BlockComponentError::Hashes);
                }
                BlockComponent::Entries(entries)
            }
            (LastRead::Footer, Part::Entries(mut entries)) => match entries.pop() {
                Some(tick) if entries.is_empty() && tick.is_tick() && tick.num_hashes == 1 => {
                    BlockComponent::Tick(tick)
                }
                Some(_) | None => return Err(BlockComponentError::Order),
            },
            (LastRead::HeaderOrEntries | LastRead::Footer | LastRead::Tick, _) => {
                return Err(BlockComponentError::Order);
            }
        };
        self.last_read = match &part {
            BlockComponent::Header(_) | BlockComponent::Entries(_) => LastRead::HeaderOrEntries,
            BlockComponent::Footer(_) => LastRead::Footer,
            BlockComponent::Tick(_) => LastRead::Tick,
        };
        Ok(part)
    }
}

impl BlockComponent {
    /// Decodes a component's entries without checking its position or hash counts. Returns `None` for a marker.
    pub fn out_of_order(component: &[u8]) -> Option<Self> {
        decode_entries(component).ok().map(Self::Entries)
    }
}

impl Header {
    /// Returns the header at the start of `start`, the data of a block's first shred, or `None` if there is none.
    pub fn find(start: &[u8]) -> Option<Self> {
        if let Part::Header(header) = Part::find_marker(start)? { Some(header) } else { None }
    }
}

impl UpdateParent {
    /// Returns the UpdateParent marker that the bytes `start` begin with, if any. Entries are not decoded.
    pub fn find(start: &[u8]) -> Option<Self> {
        if let Part::UpdateParent(marker) = Part::find_marker(start)? { Some(marker) } else { None }
    }

    /// Returns a block header that names this UpdateParent marker's new parent.
    pub fn as_header(&self) -> Header {
        Header { parent: self.parent, parent_id: self.parent_id }
    }
}

impl Footer {
    /// Returns the footer that `component` holds, or `None` if it holds something else.
    pub fn find(component: &[u8]) -> Option<Self> {
        if let Part::Footer(footer) = Part::find_marker(component)? { Some(*footer) } else { None }
    }
}

enum Part {
    Entries(Vec<Entry>),
    Header(Header),
    Footer(Box<Footer>),
    UpdateParent(UpdateParent),
    /// The Alpenglow genesis certificate marker, which occurs only right after a migration from Tower BFT.
    Unexpected,
}

impl Part {
    /// Parses a component as entries or as a marker. Trailing bytes are ignored.
    fn read(component: &[u8]) -> Result<Self, BlockComponentError> {
        match decode_entries(component) {
            Ok(entries) => Ok(Self::Entries(entries)),
            Err(DecodeError::Marker) => Self::read_marker(&component[8..]),
            Err(error) => Err(error.into()),
        }
    }

    /// Returns the marker that `bytes` begin with. A marker begins with an entry count of zero.
    fn find_marker(bytes: &[u8]) -> Option<Self> {
        Self::read_marker(bytes.strip_prefix(&[0; 8])?).ok()
    }

    fn read_marker(bytes: &[u8]) -> Result<Self, BlockComponentError> {
        let mut reader = Reader::new(bytes, "block marker");
        let (version, kind, length) = (reader.u16()?, reader.u8()?, reader.u16()?);
        let mut data = Reader::new(reader.take(length.into())?, "block marker");
        if version != u16::from(VERSION) {
            return Err(BlockComponentError::Marker);
        }
        if kind == GENESIS_CERTIFICATE {
            return Ok(Self::Unexpected);
        }
        let part = match (kind, data.u8()?) {
            (FOOTER, VERSION) => Self::Footer(Box::new(read_footer(&mut data)?)),
            (HEADER, VERSION) => Self::Header(Header { parent: data.u64()?, parent_id: data.block_id()? }),
            (UPDATE_PARENT, VERSION) => {
                Self::UpdateParent(UpdateParent { parent: data.u64()?, parent_id: data.block_id()? })
            }
            _ => return Err(BlockComponentError::Marker),
        };
        data.finish()?;
        Ok(part)
    }
}

type Reader<'a> = ByteReader<'a, BlockComponentError>;

impl From<ReadError> for BlockComponentError {
    fn from(_: ReadError) -> Self {
        Self::Marker
    }
}

fn read_footer(reader: &mut Reader<'_>) -> Result<Footer, BlockComponentError> {
    let (bank_hash, time_ns, agent_length) = (reader.hash()?, reader.u64()?, reader.u8()?);
    Ok(Footer {
        bank_hash,
        time_ns,
        agent: reader.take(agent_length.into())?.to_vec(),
        finalized: reader.option(|reader| {
            Ok(FinalCertificate {
                slot: reader.u64()?,
                block: reader.block_id()?,
                votes: read_final_votes(reader)?,
                notarized: reader.option(read_final_votes)?,
            })
        })?,
        skipped: reader
            .option(|reader| Ok(RewardCertificate { slot: reader.u64()?, votes: read_reward_votes(reader)? }))?,
        notarized: reader.option(|reader| {
            let (slot, block) = (reader.u64()?, reader.block_id()?);
            Ok((block, RewardCertificate { slot, votes: read_reward_votes(reader)? }))
        })?,
    })
}

fn read_final_votes(reader: &mut Reader<'_>) -> Result<Aggregate, BlockComponentError> {
    let (signature, length) = (reader.array()?, reader.u16()?);
    Ok(Aggregate { signature, signers: reader.take(length.into())?.to_vec() })
}

fn read_reward_votes(reader: &mut Reader<'_>) -> Result<Aggregate, BlockComponentError> {
    let (signature, length) = (reader.array()?, reader.short_count(1)?);
    Ok(Aggregate { signature, signers: reader.take(length)?.to_vec() })
}

const VERSION: u8 = 1;
/// The tag byte that identifies a block marker as a footer.
const FOOTER: u8 = 0;
const HEADER: u8 = 1;
const UPDATE_PARENT: u8 = 2;
const GENESIS_CERTIFICATE: u8 = 3;

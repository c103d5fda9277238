//! Parses every version of the vote state into one type.

use {
    solana_vote_interface::state::{BLS_PUBLIC_KEY_COMPRESSED_SIZE, BlockTimestamp, VoteStateVersions},
    tandem_types::{ByteReader, Epoch, Pubkey, ReadError, Slot},
};

/// The version of a vote state. The number is the tag in the account's first four bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum VoteStateVersion {
    /// The vote state layout in old genesis files. The runtime does not count such an account as a vote account.
    V0_23_5 = 0,
    V1_14_11 = 1,
    V3 = 2,
    V4 = 3,
    /// The version for validators that have registered their geographic location (SIMD-0701).
    V5 = 4,
}

/// One vote of the tower in the account.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LandedVote {
    pub slot: Slot,
    pub confirmation_count: u32,
    /// The slots between the voted slot and the block in which the vote landed, or 0 if the version omits it.
    pub latency: u8,
}

/// A vote account's total credits at the end and at the start of one epoch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct EpochCredits {
    pub epoch: Epoch,
    pub credits: u64,
    pub previous: u64,
}

/// A vote account's content, whatever layout it was stored in.
#[derive(Clone, PartialEq, Debug)]
#[doc(alias = "VoteStateView")]
pub struct VoteState {
    pub version: VoteStateVersion,
    pub node: Pubkey,
    pub authorized_withdrawer: Pubkey,
    /// The recipient of the inflation commission. It is `None` before V4, where the vote account itself is paid.
    pub inflation_rewards_collector: Option<Pubkey>,
    /// The recipient of block fees. It is `None` before V4, where the validator's identity account is paid.
    pub block_revenue_collector: Option<Pubkey>,
    /// The inflation commission in basis points. It can exceed 10,000, because versions before V4 store up to 255 %.
    pub inflation_rewards_commission_bps: u16,
    pub block_revenue_commission_bps: u16,
    pub pending_delegator_rewards: u64,
    pub bls_pubkey: Option<[u8; BLS_PUBLIC_KEY_COMPRESSED_SIZE]>,
    /// The tower's votes, oldest first.
    pub votes: Vec<LandedVote>,
    pub root: Option<Slot>,
    /// The authorized voters, sorted by the epoch from which each may vote.
    pub authorized_voters: Vec<(Epoch, Pubkey)>,
    pub epoch_credits: Vec<EpochCredits>,
    pub last_timestamp: BlockTimestamp,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum VoteLayoutError {
    #[error("the data ends before the vote state does")]
    TooShort,
    #[error("version tag {0} is not one of 0..=4")]
    UnknownVersion(u32),
    #[error("a list has {0} items, more than the 255 a vote account can have")]
    ListTooLong(u64),
    #[error("an option has tag {0} instead of 0 or 1")]
    BadOption(u8),
    #[error("a V5 vote account has {0}")]
    InvalidV5(&'static str),
}

impl VoteState {
    /// Parses a vote account's data. Trailing bytes are ignored, as in agave, except that V5 allows none.
    pub fn parse(data: &[u8]) -> Result<Self, VoteLayoutError> {
        let mut reader = Reader::new(data, "vote state");
        match reader.u32()? {
            0 => parse_v0_23_5(&mut reader),
            1 => parse_percent(&mut reader, VoteStateVersion::V1_14_11),
            2 => parse_percent(&mut reader, VoteStateVersion::V3),
            3 => parse_v4(&mut reader),
            4 => v5::parse(&mut reader),
            tag => Err(VoteLayoutError::UnknownVersion(tag)),
        }
    }

    /// Returns whether the data has the size and tag of an initialized vote state.
    pub fn is_initialized(data: &[u8]) -> bool {
        VoteStateVersions::is_correct_size_and_initialized(data) || v5::has_size_and_tag(data)
    }

    /// Returns the authorized voter for `epoch`, which is the latest one set at or before it.
    pub fn authorized_voter(&self, epoch: Epoch) -> Option<&Pubkey> {
        self.authorized_voters.iter().rev().find(|(from, _)| *from <= epoch).map(|(_, voter)| voter)
    }

    /// Returns the total credits that the account has ever earned.
    pub fn credits(&self) -> u64 {
        self.epoch_credits.last().map_or(0, |entry| entry.credits)
    }

    /// Returns the slot of the newest vote, if any.
    pub fn last_voted_slot(&self) -> Option<Slot> {
        self.votes.last().map(|vote| vote.slot)
    }

    /// Returns the inflation commission in whole percent, as versions before V4 store it.
    pub fn commission_percent(&self) -> u8 {
        u8::try_from(self.inflation_rewards_commission_bps / 100).unwrap_or(u8::MAX)
    }
}

fn parse_v4(reader: &mut Reader<'_>) -> Result<VoteState, VoteLayoutError> {
    Ok(VoteState {
        version: VoteStateVersion::V4,
        node: reader.pubkey()?,
        authorized_withdrawer: reader.pubkey()?,
        inflation_rewards_collector: Some(reader.pubkey()?),
        block_revenue_collector: Some(reader.pubkey()?),
        inflation_rewards_commission_bps: reader.u16()?,
        block_revenue_commission_bps: reader.u16()?,
        pending_delegator_rewards: reader.u64()?,
        bls_pubkey: reader.option(|reader| reader.array())?,
        votes: read_list(reader, read_landed_vote)?,
        root: reader.option(Reader::u64)?,
        authorized_voters: read_list(reader, read_authorized_voter)?,
        epoch_credits: read_list(reader, read_epoch_credits)?,
        last_timestamp: read_timestamp(reader)?,
    })
}

/// Parses V1_14_11 or V3, which differ only in whether a vote has a latency.
fn parse_percent(reader: &mut Reader<'_>, version: VoteStateVersion) -> Result<VoteState, VoteLayoutError> {
    let node = reader.pubkey()?;
    let authorized_withdrawer = reader.pubkey()?;
    let commission = reader.u8()?;
    let votes = match version {
        VoteStateVersion::V3 | VoteStateVersion::V4 | VoteStateVersion::V5 => read_list(reader, read_landed_vote)?,
        VoteStateVersion::V0_23_5 | VoteStateVersion::V1_14_11 => read_list(reader, read_lockout)?,
    };
    let root = reader.option(Reader::u64)?;
    let authorized_voters = read_list(reader, read_authorized_voter)?;
    reader.take(PRIOR_VOTERS_BYTES)?;
    let epoch_credits = read_list(reader, read_epoch_credits)?;
    let last_timestamp = read_timestamp(reader)?;
    Ok(VoteState {
        version,
        node,
        authorized_withdrawer,
        inflation_rewards_collector: None,
        block_revenue_collector: None,
        inflation_rewards_commission_bps: u16::from(commission) * 100,
        block_revenue_commission_bps: 10_000,
        pending_delegator_rewards: 0,
        bls_pubkey: None,
        votes,
        root,
        authorized_voters,
        epoch_credits,
        last_timestamp,
    })
}

/// Parses V0_23_5, which has a single authorized voter and four fields per prior voter.
fn parse_v0_23_5(reader: &mut Reader<'_>) -> Result<VoteState, VoteLayoutError> {
    let node = reader.pubkey()?;
    let voter = reader.pubkey()?;
    let voter_epoch = reader.u64()?;
    reader.take(PRIOR_VOTERS_0_23_5_BYTES)?;
    let authorized_withdrawer = reader.pubkey()?;
    let commission = reader.u8()?;
    Ok(VoteState {
        version: VoteStateVersion::V0_23_5,
        node,
        authorized_withdrawer,
        inflation_rewards_collector: None,
        block_revenue_collector: None,
        inflation_rewards_commission_bps: u16::from(commission) * 100,
        block_revenue_commission_bps: 10_000,
        pending_delegator_rewards: 0,
        bls_pubkey: None,
        votes: read_list(reader, read_lockout)?,
        root: reader.option(Reader::u64)?,
        authorized_voters: vec![(voter_epoch, voter)],
        epoch_credits: read_list(reader, read_epoch_credits)?,
        last_timestamp: read_timestamp(reader)?,
    })
}

type Reader<'a> = ByteReader<'a, VoteLayoutError>;

impl From<ReadError> for VoteLayoutError {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::OptionTag(tag) => Self::BadOption(tag),
            ReadError::Truncated(_) | ReadError::Length(_) | ReadError::TrailingBytes | ReadError::Varint => {
                Self::TooShort
            }
        }
    }
}

fn read_list<T>(
    reader: &mut Reader<'_>,
    mut read: impl FnMut(&mut Reader<'_>) -> Result<T, VoteLayoutError>,
) -> Result<Vec<T>, VoteLayoutError> {
    let len = reader.u64()?;
    // Agave's view keeps the length in a byte (vote_state_view/field_frames.rs), so longer lists are no vote state.
    let len = u8::try_from(len).map_err(|_| VoteLayoutError::ListTooLong(len))?;
    (0..len).map(|_| read(reader)).collect()
}

fn read_landed_vote(reader: &mut Reader<'_>) -> Result<LandedVote, VoteLayoutError> {
    let latency = reader.u8()?;
    Ok(LandedVote { latency, ..read_lockout(reader)? })
}

fn read_lockout(reader: &mut Reader<'_>) -> Result<LandedVote, VoteLayoutError> {
    Ok(LandedVote { slot: reader.u64()?, confirmation_count: reader.u32()?, latency: 0 })
}

fn read_authorized_voter(reader: &mut Reader<'_>) -> Result<(Epoch, Pubkey), VoteLayoutError> {
    Ok((reader.u64()?, reader.pubkey()?))
}

fn read_epoch_credits(reader: &mut Reader<'_>) -> Result<EpochCredits, VoteLayoutError> {
    Ok(EpochCredits { epoch: reader.u64()?, credits: reader.u64()?, previous: reader.u64()? })
}

fn read_timestamp(reader: &mut Reader<'_>) -> Result<BlockTimestamp, VoteLayoutError> {
    Ok(BlockTimestamp { slot: reader.u64()?, timestamp: reader.i64()? })
}

/// The size of the prior voters: 32 x (key, epoch, epoch), an index and an `is_empty` byte.
const PRIOR_VOTERS_BYTES: usize = 32 * (32 + 8 + 8) + 8 + 1;
/// The size of the prior voters in V0_23_5: 32 x (key, epoch, epoch, slot) and an index.
const PRIOR_VOTERS_0_23_5_BYTES: usize = 32 * (32 + 8 + 8 + 8) + 8;

mod v5;

pub(crate) use v5::as_v4;

#[cfg(test)]
mod tests;

//! Reads and writes agave's `vote_history-<identity>.bin`, the signed record of an identity's Alpenglow votes. It is
//! read to take an identity over from agave, and written to hand one back.
//!
//! ```text
//!   u32 0 | signature | u64 length | node | first votes | Notarize | its fallbacks | skip fallbacks | bad windows |
//!   Finalize | votes | notarized blocks | ready parents | root
//! ```
//! `votes` repeats the content of all lists before it. Sets and maps are a count and their members, in any order.

use {
    crate::Vote,
    std::collections::{BTreeMap, BTreeSet},
    tandem_types::{BlockId, ByteReader, Pubkey, ReadError, Signature, Slot, verify_signature},
};

/// An identity's Alpenglow votes for its root slot and all later slots.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[doc(alias = "SavedVoteHistory")]
pub struct VoteHistory {
    pub node: Pubkey,
    /// The finalized slot at or below which the identity casts no more votes.
    pub root: Slot,
    /// The votes of each slot, in the order in which they were cast.
    pub votes: BTreeMap<Slot, Vec<Vote>>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum HistoryError {
    #[error("it is not a vote history, or is truncated")]
    Form,
    #[error("its signature is not that of identity {0}")]
    Signature(Pubkey),
    #[error("it is signed by {signer}, but names identity {node}")]
    OtherNode { signer: Pubkey, node: Pubkey },
    #[error("its votes for slot {0} are inconsistent")]
    Torn(Slot),
}

type Reader<'a> = ByteReader<'a, HistoryError>;

impl From<ReadError> for HistoryError {
    fn from(_: ReadError) -> Self {
        Self::Form
    }
}

/// Returns the name of an identity's vote history file (agave-votor 4.4.0 vote_history_storage.rs: filename).
pub fn history_file_name(identity: &Pubkey) -> String {
    format!("vote_history-{identity}.bin")
}

impl VoteHistory {
    /// Returns the highest slot that has a vote.
    pub fn newest(&self) -> Option<Slot> {
        self.votes.last_key_value().map(|(slot, _)| *slot)
    }

    /// Returns the identity that a vote history file names, without verifying it, or `None` if the file is too short.
    pub fn node_of(file: &[u8]) -> Option<Pubkey> {
        let data = file.get(HEADER_BYTES..)?;
        data.first_chunk().map(|node| Pubkey::new_from_array(*node))
    }

    /// Parses a vote history file, and verifies that `identity` has signed it and is named in it.
    pub fn read(bytes: &[u8], identity: &Pubkey) -> Result<Self, HistoryError> {
        let mut file = Reader::new(bytes, "vote history");
        if file.u32()? != CURRENT {
            return Err(HistoryError::Form);
        }
        let signature = file.signature()?;
        let data = file.byte_string()?;
        file.finish()?;
        if !verify_signature(&signature, identity, data) {
            return Err(HistoryError::Signature(*identity));
        }
        let history = Self::read_data(data, true)?;
        if history.node != *identity {
            return Err(HistoryError::OtherNode { signer: *identity, node: history.node });
        }
        Ok(history)
    }

    /// Parses the signed part of a file, and returns its identity. Whether the votes are consistent is not checked.
    pub fn node_of_data(data: &[u8]) -> Option<Pubkey> {
        Self::read_data(data, false).ok().map(|history| history.node)
    }

    fn read_data(data: &[u8], checks_votes: bool) -> Result<Self, HistoryError> {
        let mut input = Reader::new(data, "vote history");
        let node = input.pubkey()?;
        let first_votes: BTreeSet<Slot> = input.list(8, Reader::u64)?.into_iter().collect();
        let notarized: BTreeMap<Slot, BlockId> = input.list(40, read_block)?.into_iter().collect();
        let fallbacks = input.list(16, |input| Ok((input.u64()?, input.list(32, Reader::block_id)?)))?;
        let _skip_fallbacks = input.list(8, Reader::u64)?;
        let _bad_windows = input.list(8, Reader::u64)?;
        let finalized = input.list(8, Reader::u64)?;
        let of_slot = |input: &mut Reader<'_>| Ok((input.u64()?, input.list(11, read_vote)?));
        let votes: BTreeMap<Slot, Vec<Vote>> = input.list(16, of_slot)?.into_iter().collect();
        let _proven = input.list(40, read_block)?;
        let _ready = input.list(16, |input| Ok((input.u64()?, input.list(40, read_block)?)))?;
        let root = input.u64()?;
        input.finish()?;
        let history = Self { node, root, votes };
        if checks_votes {
            history.check(&first_votes, &notarized, &fallbacks, &finalized)?;
        }
        Ok(history)
    }

    /// Checks that the votes in a vote history file's per-type lists are in its full list too, because only the full
    /// list is kept. The Alpenglow genesis block counts as notarized without a vote.
    fn check(
        &self,
        first_votes: &BTreeSet<Slot>,
        notarized: &BTreeMap<Slot, BlockId>,
        fallbacks: &[(Slot, Vec<BlockId>)],
        finalized: &[Slot],
    ) -> Result<(), HistoryError> {
        let cast = |slot: Slot, vote: Vote| self.votes.get(&slot).is_some_and(|cast| cast.contains(&vote));
        let torn = |slot: &Slot| HistoryError::Torn(*slot);
        let misplaced = self.votes.iter().find(|(slot, cast)| cast.iter().any(|vote| vote.slot() != **slot));
        if let Some((slot, _)) = misplaced {
            return Err(torn(slot));
        }
        for slot in first_votes.iter().filter(|slot| **slot > self.root) {
            let block = notarized.get(slot);
            let first = block.map_or(Vote::Skip { slot: *slot }, |block| Vote::Notarize { slot: *slot, block: *block });
            if !cast(*slot, first) {
                return Err(torn(slot));
            }
        }
        for (slot, blocks) in fallbacks.iter().filter(|(slot, _)| *slot > self.root) {
            if !blocks.iter().all(|block| cast(*slot, Vote::NotarizeFallback { slot: *slot, block: *block })) {
                return Err(torn(slot));
            }
        }
        let unvoted = |slot: &&Slot| **slot > self.root && !cast(**slot, Vote::Finalize { slot: **slot });
        finalized.iter().find(unvoted).map_or(Ok(()), |slot| Err(torn(slot)))
    }

    /// Returns the bytes of the vote history file. `sign` must sign with the identity key.
    pub fn write(&self, sign: impl FnOnce(&[u8]) -> Signature) -> Vec<u8> {
        let data = self.data();
        let mut file = CURRENT.to_le_bytes().to_vec();
        file.extend_from_slice(sign(&data).as_ref());
        file.extend_from_slice(&(data.len() as u64).to_le_bytes());
        file.extend(data);
        file
    }

    fn data(&self) -> Vec<u8> {
        let all = || self.votes.values().flatten().copied();
        let slots_of = |wanted: fn(&Vote) -> bool| -> BTreeSet<Slot> { all().filter(wanted).map(Vote::slot).collect() };
        let mut fallbacks: BTreeMap<Slot, Vec<BlockId>> = BTreeMap::new();
        for vote in all() {
            if let Vote::NotarizeFallback { slot, block } = vote {
                fallbacks.entry(slot).or_default().push(block);
            }
        }
        let notarized: Vec<(Slot, BlockId)> = all()
            .filter_map(|vote| match vote {
                Vote::Notarize { slot, block } => Some((slot, block)),
                _other => None,
            })
            .collect();
        let mut out = Writer(self.node.to_bytes().to_vec());
        out.slots(&slots_of(|vote| matches!(vote, Vote::Notarize { .. } | Vote::Skip { .. })));
        out.list(&notarized, |out, (slot, block)| out.block(*slot, *block));
        out.list(&fallbacks, |out, (slot, blocks)| {
            out.slot(*slot);
            out.list(blocks, |out, block| out.0.extend(block.0.to_bytes()));
        });
        out.slots(&slots_of(|vote| matches!(vote, Vote::SkipFallback { .. })));
        out.slots(&slots_of(|vote| !matches!(vote, Vote::Notarize { .. } | Vote::Finalize { .. })));
        out.slots(&slots_of(|vote| matches!(vote, Vote::Finalize { .. })));
        out.list(&self.votes, |out, (slot, cast)| {
            out.slot(*slot);
            out.list(cast, |out, vote| out.0.extend(vote.signed_bytes(NO_SHRED_VERSION)));
        });
        // Notarized blocks and ready parents stay empty, because the reader learns them again from certificates.
        out.list([(); 0], |_, ()| {});
        out.list([(); 0], |_, ()| {});
        out.slot(self.root);
        out.0
    }
}

fn read_block(input: &mut Reader<'_>) -> Result<(Slot, BlockId), HistoryError> {
    Ok((input.u64()?, input.block_id()?))
}

/// Reads a vote in the encoding of `Vote::signed_bytes`.
fn read_vote(input: &mut Reader<'_>) -> Result<Vote, HistoryError> {
    let kind = input.u8()?;
    let slot = input.u64()?;
    let vote = match kind {
        1 => Vote::Notarize { slot, block: input.block_id()? },
        2 => Vote::Finalize { slot },
        3 => Vote::Skip { slot },
        4 => Vote::NotarizeFallback { slot, block: input.block_id()? },
        5 => Vote::SkipFallback { slot },
        _unknown => return Err(HistoryError::Form),
    };
    input.array::<2>()?;
    Ok(vote)
}

struct Writer(Vec<u8>);

impl Writer {
    fn slot(&mut self, slot: Slot) {
        self.0.extend_from_slice(&slot.to_le_bytes());
    }

    fn block(&mut self, slot: Slot, block: BlockId) {
        self.slot(slot);
        self.0.extend(block.0.to_bytes());
    }

    fn slots(&mut self, slots: &BTreeSet<Slot>) {
        self.list(slots, |out, slot| out.slot(*slot));
    }

    fn list<T>(
        &mut self,
        members: impl IntoIterator<Item = T, IntoIter: ExactSizeIterator>,
        write: impl Fn(&mut Self, T),
    ) {
        let members = members.into_iter();
        self.slot(members.len() as u64);
        members.for_each(|member| write(self, member));
    }
}

/// The size of the file's version, signature and length fields.
const HEADER_BYTES: usize = 4 + 64 + 8;
const CURRENT: u32 = 0;
/// The placeholder shred version in a vote history file. agave signs a vote anew to resend it (vote_history.rs).
const NO_SHRED_VERSION: u16 = 0;

#[cfg(test)]
mod tests {
    use {
        super::*,
        tandem_types::{Hash, Keypair, Signer},
    };

    fn block(byte: u8) -> BlockId {
        BlockId(Hash::new_from_array([byte; 32]))
    }

    fn identity() -> Keypair {
        Keypair::new_from_array([1; 32])
    }

    fn history() -> VoteHistory {
        let cast = [
            (7, vec![Vote::Notarize { slot: 7, block: block(7) }, Vote::Finalize { slot: 7 }]),
            (8, vec![Vote::Notarize { slot: 8, block: block(8) }, Vote::SkipFallback { slot: 8 }]),
            (9, vec![Vote::Skip { slot: 9 }, Vote::NotarizeFallback { slot: 9, block: block(9) }]),
        ];
        VoteHistory { node: identity().pubkey(), root: 7, votes: cast.into() }
    }

    #[test]
    fn what_is_written_is_read_and_only_as_its_own() {
        let file = history().write(|data| identity().sign_message(data));
        assert_eq!(VoteHistory::read(&file, &identity().pubkey()), Ok(history()));
        assert_eq!(history().newest(), Some(9));
        let other = Pubkey::new_from_array([9; 32]);
        assert_eq!(VoteHistory::read(&file, &other), Err(HistoryError::Signature(other)));
        let foreign = VoteHistory { node: other, ..history() }.write(|data| identity().sign_message(data));
        let expected = HistoryError::OtherNode { signer: identity().pubkey(), node: other };
        assert_eq!(VoteHistory::read(&foreign, &identity().pubkey()), Err(expected));
    }

    /// Parses and re-encodes a vote history file that agave wrote. `testdata/README.md` says how it was made.
    #[test]
    fn what_agave_has_written_is_read_and_is_the_same_when_we_write_it() {
        let identity = Pubkey::from_str_const("F2Jtfof8NKpJ4cpABvxorMpRTktqBpeFi1GCXySuWZ7M");
        let theirs = VoteHistory::read(include_bytes!("../testdata/vote_history.bin"), &identity).unwrap();
        assert!(theirs.root > 0 && theirs.newest() >= Some(theirs.root), "{theirs:?}");
        assert!(theirs.votes.values().flatten().all(|vote| matches!(vote, Vote::Notarize { .. })), "{theirs:?}");
        assert_eq!(VoteHistory::read_data(&theirs.data(), true), Ok(theirs));
    }

    #[test]
    fn damaged_files_are_refused_and_cost_nothing() {
        let file = history().write(|data| identity().sign_message(data));
        for length in 0..file.len() {
            assert_eq!(VoteHistory::read(&file[..length], &identity().pubkey()), Err(HistoryError::Form));
        }
        // Bypass the signature check, because the holder of the key can sign any bytes.
        let data = history().data();
        for at in 0..data.len() {
            for to in [0, 1, 0x7f, 0xff] {
                let mut bytes = data.clone();
                bytes[at] = to;
                let _ = VoteHistory::read_data(&bytes, true);
            }
        }
    }

    #[test]
    fn a_vote_that_only_one_list_has_is_not_forgotten() {
        let mut data = history().data();
        // The last vote list's slot 9 begins with its Skip: made a Finalize, the first vote of that slot is gone.
        let skip = Vote::Skip { slot: 9 }.signed_bytes(0);
        let at = data.windows(skip.len()).position(|bytes| bytes == skip).expect("it is there");
        data[at] = 2;
        assert_eq!(VoteHistory::read_data(&data, true), Err(HistoryError::Torn(9)));
    }
}

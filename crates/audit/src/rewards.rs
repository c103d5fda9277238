//! Reads the reward certificates in the footer of an Alpenglow block, straight from a ledger's shred files. It takes no
//! lock, so the ledger's validator may be running.

use {
    crate::{block::BlockReader, bytes::Reader, shred::ShredView, slot_file},
    std::{collections::BTreeSet, io, path::Path},
};

/// The votes that one block rewards, as pairs of the voted slot and the voter's rank in that slot's epoch.
pub type RewardedVotes = BTreeSet<(u64, usize)>;

/// Returns the Skip and Notarize votes that the block of `slot` rewards. A block without a readable footer is an error.
pub fn rewarded_votes(ledger: &Path, slot: u64) -> io::Result<RewardedVotes> {
    let path = ledger.join(format!("slots/{}/{slot}.shreds", slot / SLOTS_PER_FOLDER));
    let mut block = BlockReader::default();
    slot_file::read(&path, |bytes| ShredView::read(bytes).iter().for_each(|shred| block.add(shred)))?;
    let mut found = None;
    block.batches(|_, batch| {
        found = found.take().or_else(|| read_footer(batch));
        true
    });
    found.ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, "the block has no readable footer"))
}

fn read_footer(batch: &[u8]) -> Option<RewardedVotes> {
    let mut reader = Reader(batch);
    // A footer has no entries, the marker version 1, the kind 0, a length, and the footer version 1.
    let (0, 1, 0, _, 1) = (reader.u64()?, reader.u16()?, reader.u8()?, reader.u16()?, reader.u8()?) else {
        return None;
    };
    // The bank hash, the time and the user agent come first.
    reader.take(HASH_BYTES + 8)?;
    let agent_bytes = reader.u8()?;
    reader.take(agent_bytes.into())?;
    if is_present(&mut reader)? {
        reader.take(8 + HASH_BYTES)?;
        skip_finalization_votes(&mut reader)?;
        if is_present(&mut reader)? {
            skip_finalization_votes(&mut reader)?;
        }
    }
    let mut votes = RewardedVotes::new();
    // The certificate of the Skip votes names no block; that of the Notarize votes does.
    for block_id_bytes in [0, HASH_BYTES] {
        if is_present(&mut reader)? {
            let slot = reader.u64()?;
            reader.take(block_id_bytes + SIGNATURE_BYTES)?;
            let length = reader.length()?;
            votes.extend(ranks(reader.take(length)?)?.into_iter().map(|rank| (slot, rank)));
        }
    }
    reader.0.is_empty().then_some(votes)
}

fn is_present(reader: &mut Reader<'_>) -> Option<bool> {
    reader.u8().filter(|tag| *tag <= 1).map(|tag| tag == 1)
}

fn skip_finalization_votes(reader: &mut Reader<'_>) -> Option<()> {
    reader.take(SIGNATURE_BYTES)?;
    let length = reader.u16()?;
    reader.take(length.into()).map(drop)
}

/// Decodes a certificate's signer ranks from a format byte of 0, a bit count, and one bit per rank, lowest first.
fn ranks(bitmap: &[u8]) -> Option<Vec<usize>> {
    let mut reader = Reader(bitmap);
    let (0, bits) = (reader.u8()?, usize::from(reader.u16()?)) else { return None };
    let bytes = reader.take(bits.div_ceil(8))?;
    Some((0..bits).filter(|rank| bytes[rank / 8] & (1 << (rank % 8)) != 0).collect())
}

const HASH_BYTES: usize = 32;
const SIGNATURE_BYTES: usize = 96;
const SLOTS_PER_FOLDER: u64 = 1_000;

#[cfg(test)]
mod tests {
    use {
        super::*,
        tandem_entry::{Aggregate, FinalCertificate, Footer, RewardCertificate},
        tandem_types::BlockId,
    };

    #[test]
    fn both_reward_certificates_count_and_the_finalization_certificate_does_not() {
        let votes = |bits: [u8; 2]| Aggregate { signature: [5; 96], signers: [&[0, 10, 0], &bits[..]].concat() };
        let (block, everybody) = (BlockId::default(), votes([0xff, 0b11]));
        let footer = Footer {
            agent: b"agave".to_vec(),
            finalized: Some(FinalCertificate { slot: 19, block, votes: everybody.clone(), notarized: Some(everybody) }),
            skipped: Some(RewardCertificate { slot: 12, votes: votes([0b100, 0]) }),
            notarized: Some((block, RewardCertificate { slot: 12, votes: votes([0b1, 0b10]) })),
            ..Footer::default()
        };
        let bytes = footer.to_component();
        assert_eq!(read_footer(&bytes), Some([(12, 0), (12, 2), (12, 9)].into()));
        assert_eq!(read_footer(&Footer::default().to_component()), Some(RewardedVotes::new()));
        assert!((0..bytes.len()).all(|length| read_footer(&bytes[..length]).is_none()));
    }
}

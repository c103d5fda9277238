//! Parses agave's `vote_history-<identity>.bin`, which holds the Alpenglow votes cast since its root.

use {
    crate::{
        alpenglow_votes::{Kind, read_vote},
        bytes::Reader,
    },
    solana_signature::Signature,
};

/// The first bytes (the version field) of agave's vote history file, by which the auditor recognizes the format.
pub const MAGIC: [u8; 4] = [0; 4];
/// The size limit of a vote history file. A thousand slots without a finalization take about 20 MB.
pub const BYTES_MAX: u64 = 64 << 20;

pub struct History {
    pub identity: [u8; 32],
    pub alpenglow_votes: Vec<(u64, Kind)>,
}

/// Parses a vote history file. Returns `None` if it is malformed, or not signed by the identity that it names.
#[allow(clippy::disallowed_methods)] // The auditor shares no code with the validator.
pub fn read(bytes: &[u8]) -> Option<History> {
    let mut reader = Reader(bytes.strip_prefix(&MAGIC)?);
    let signature = Signature::from(reader.array::<64>()?);
    let (length, signed) = (reader.count()?, reader.0);
    let identity = reader.array()?;
    if length != signed.len() || !signature.verify(&identity, signed) {
        return None;
    }
    // Skip six lists that repeat the votes: slots, slots with a block, slots with several, and three more of slots.
    pass_over(&mut reader, 8)?;
    pass_over(&mut reader, 40)?;
    for _ in 0..reader.count()? {
        reader.u64()?;
        pass_over(&mut reader, 32)?;
    }
    (0..3).try_for_each(|_| pass_over(&mut reader, 8))?;
    let mut alpenglow_votes = Vec::new();
    for _ in 0..reader.count()? {
        reader.u64()?;
        for _ in 0..reader.count()? {
            alpenglow_votes.push(read_vote(&mut reader)?);
            // Skip the unused shred version.
            reader.u16()?;
        }
    }
    Some(History { identity, alpenglow_votes })
}

fn pass_over(reader: &mut Reader<'_>, bytes_each: usize) -> Option<()> {
    let count = reader.count()?;
    reader.take(count * bytes_each).map(drop)
}

#[cfg(test)]
mod tests {
    use {
        super::*,
        crate::{Auditor, Record, RecordKind},
        std::{fs, path::Path},
    };

    const OF_AGAVE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../bls/testdata/vote_history.bin");

    #[test]
    fn what_agave_has_voted_is_held_against_what_a_machine_has_released() {
        let history = read(&fs::read(OF_AGAVE).expect("the file")).expect("a history");
        let newest = history.alpenglow_votes.iter().map(|(slot, _)| *slot).max().expect("a vote");
        let conflicts = |identity: [u8; 32], skipped: u64| {
            let mut judge = Auditor::of_identities(vec![identity]);
            assert_eq!(judge.add_path(Path::new(OF_AGAVE)).expect("it is read").format, "vote history");
            let bytes = [&[1, 3][..], &skipped.to_le_bytes(), &[7; 194]].concat();
            judge.add_machine(vec![Record { kind: RecordKind::AlpenglowVote, unix_nanos: 0, position: None, bytes }]);
            judge.verdict().conflicting_votes
        };
        assert_eq!(conflicts(history.identity, newest), 1);
        assert_eq!(conflicts(history.identity, newest + 1), 0);
        assert_eq!(conflicts([9; 32], newest), 0, "it is somebody else's");
    }

    #[test]
    fn a_damaged_one_is_nobodys_word() {
        let bytes = fs::read(OF_AGAVE).expect("the file");
        for at in 0..bytes.len() {
            let mut damaged = bytes.clone();
            damaged[at] ^= 1;
            assert!(read(&damaged).is_none() && read(&bytes[..at]).is_none(), "{at}");
        }
    }
}

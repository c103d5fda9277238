//! Reads and writes a snapshot's status cache (solana-runtime-4.4.0/src/serde_snapshot/status_cache.rs).
//!
//! ```text
//! slots u64, each: slot u64 | rooted u8 | blockhashes u64,
//!     each: blockhash 32 | offset of the key slices u64 | keys u64, each: slice 20 | result
//! ```

use {
    crate::encode::put,
    solana_instruction_error::InstructionError,
    solana_transaction_error::{TransactionError, TransactionResult},
    std::{
        collections::BTreeSet,
        io::{self, BufRead, Write},
    },
    tandem_bank::SnapshotStatuses,
    tandem_types::Hash,
};

/// Decodes the archive's file `snapshots/status_cache` to its end.
pub(crate) fn read(mut file: impl BufRead) -> io::Result<SnapshotStatuses> {
    let slots_count = count_from(&mut file, "slots", SLOTS_MAX)?;
    let mut slots = BTreeSet::new();
    let mut statuses = SnapshotStatuses::default();
    for _ in 0..slots_count {
        let slot = u64_from(&mut file)?;
        if array::<1>(&mut file)? != [1] {
            return Err(invalid(format!("slot {slot}, which is not rooted")));
        }
        if !slots.insert(slot) {
            return Err(invalid(format!("slot {slot} twice")));
        }
        for _ in 0..count_from(&mut file, "blockhashes in one slot", KEYS_MAX)? {
            let blockhash = Hash::new_from_array(array(&mut file)?);
            // A slice must lie within a message hash, or it could never be compared with one.
            let begin = u64_from(&mut file)?;
            let begin = usize::try_from(begin).ok().filter(|begin| *begin <= SLICE_BEGIN_MAX);
            let begin = begin.ok_or_else(|| invalid(format!("a key slice of slot {slot} out of bounds")))?;
            for _ in 0..count_from(&mut file, "keys of one blockhash", KEYS_MAX)? {
                statuses.insert(slot, blockhash, begin, array(&mut file)?, read_result(&mut file)?);
            }
        }
    }
    if !file.fill_buf()?.is_empty() {
        return Err(invalid("bytes after its end".into()));
    }
    statuses.set_roots(slots);
    Ok(statuses)
}

/// Reads a transaction result in the SDK's format, and skips the string that `BorshIoError` has in snapshots.
fn read_result(file: &mut impl BufRead) -> io::Result<TransactionResult<()>> {
    use bincode::Options;
    let options = bincode::options().with_limit(RESULT_BYTES_MAX).with_fixint_encoding().allow_trailing_bytes();
    let result = options.deserialize_from(&mut *file).map_err(|error| match *error {
        bincode::ErrorKind::Io(error) => error,
        other => io::Error::new(io::ErrorKind::InvalidData, other),
    })?;
    if has_text(&result) {
        let bytes = count_from(file, "bytes of an error text", TEXT_BYTES_MAX)?;
        if io::copy(&mut io::Read::take(file, bytes), &mut io::sink())? != bytes {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
    Ok(result)
}

fn has_text(result: &TransactionResult<()>) -> bool {
    matches!(result, Err(TransactionError::InstructionError(_, InstructionError::BorshIoError)))
}

pub(crate) fn write(out: &mut impl Write, statuses: &SnapshotStatuses) -> io::Result<()> {
    let by_root = statuses.by_root();
    put(out, &(by_root.len() as u64))?;
    for (root, by_blockhash) in by_root {
        put(out, &(root, true, by_blockhash.len() as u64))?;
        for (blockhash, keys) in by_blockhash {
            put(out, &(blockhash, keys.slice_begin as u64, keys.slices.len() as u64))?;
            for (slice, result) in &keys.slices {
                put(out, &(slice, result))?;
                if has_text(result) {
                    put(out, "")?;
                }
            }
        }
    }
    Ok(())
}

fn array<const N: usize>(file: &mut impl BufRead) -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    file.read_exact(&mut bytes)?;
    Ok(bytes)
}

fn u64_from(file: &mut impl BufRead) -> io::Result<u64> {
    array(file).map(u64::from_le_bytes)
}

fn count_from(file: &mut impl BufRead, what: &str, max: u64) -> io::Result<u64> {
    let count = u64_from(file)?;
    if count <= max { Ok(count) } else { Err(invalid(format!("{count} {what}, more than {max}"))) }
}

fn invalid(what: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what)
}

/// The most roots in a status cache (status_cache.rs: `MAX_ROOT_ENTRIES`).
const SLOTS_MAX: u64 = 300;
/// The most status cache keys accepted per slot. A full block has under 100,000 transactions, with two keys each.
const KEYS_MAX: u64 = 2_000_000;
const TEXT_BYTES_MAX: u64 = 1 << 16;
/// The highest offset at which a 20-byte key slice fits in a 32-byte hash.
const SLICE_BEGIN_MAX: usize = 12;

/// The size limit of a serialized transaction result. The longest real one has 13 bytes.
const RESULT_BYTES_MAX: u64 = 64;

#[cfg(test)]
mod tests {
    use super::*;

    fn member(results: &[&[u8]]) -> Vec<u8> {
        let mut bytes = Vec::new();
        bytes.extend(1u64.to_le_bytes());
        bytes.extend(7u64.to_le_bytes());
        bytes.push(1);
        bytes.extend(1u64.to_le_bytes());
        bytes.extend([3; 32]);
        bytes.extend(5u64.to_le_bytes());
        bytes.extend((results.len() as u64).to_le_bytes());
        for (index, result) in results.iter().enumerate() {
            bytes.extend([index as u8; 20]);
            bytes.extend(*result);
        }
        bytes
    }

    const OK: &[u8] = &[0, 0, 0, 0];
    const CUSTOM_6: &[u8] = &[1, 0, 0, 0, 8, 0, 0, 0, 2, 25, 0, 0, 0, 6, 0, 0, 0];
    const BORSH: &[u8] = &[1, 0, 0, 0, 8, 0, 0, 0, 2, 44, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, b'x'];
    const RENT: &[u8] = &[1, 0, 0, 0, 31, 0, 0, 0, 9];
    const BLOCKHASH: &[u8] = &[1, 0, 0, 0, 7, 0, 0, 0];

    #[test]
    fn results_of_all_shapes_are_kept() {
        let statuses = read(&member(&[OK, CUSTOM_6, BORSH, RENT, BLOCKHASH, OK])[..]).unwrap();
        assert_eq!(statuses.len(), 6);
        let mut written = Vec::new();
        write(&mut written, &statuses).unwrap();
        let again = read(&written[..]).unwrap();
        assert_eq!(again.by_root(), statuses.by_root());
        let (_, keys) = again.by_root()[&7][0];
        assert_eq!(keys.slices[&[1; 20]], Err(TransactionError::InstructionError(2, InstructionError::Custom(6))));
        assert_eq!(keys.slices[&[4; 20]], Err(TransactionError::BlockhashNotFound));
    }

    #[test]
    fn nonsense_is_an_error() {
        let unknown: &[u8] = &[1, 0, 0, 0, 40, 0, 0, 0];
        assert!(read(&member(&[unknown])[..]).is_err());
        let mut begin = member(&[]);
        begin[57] = 13;
        assert!(read(&begin[..]).is_err());
        let whole = member(&[OK, CUSTOM_6]);
        assert!((0..whole.len()).all(|cut| read(&whole[..cut]).is_err()));
        assert!(read(&[&whole[..], &[0]].concat()[..]).is_err());
    }
}

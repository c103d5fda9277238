//! Reads and writes a snapshot's account files (solana-accounts-db-4.4.0/src/append_vec.rs, meta.rs). Each record is:
//!
//! ```text
//! unused write version u64 | data bytes u64 | key 32 | lamports u64 | rent epoch u64 | owner 32 | executable u8
//! 7 pad | unused hash 32 | data | pad to 8
//! ```

use {
    crate::decode::DATA_BYTES_MAX, solana_account::ReadableAccount, std::io, tandem_accounts::AccountRef,
    tandem_types::Pubkey,
};

/// The result of scanning a buffer for complete account records.
pub(crate) struct ScanResult {
    pub(crate) bytes: usize,
    pub(crate) accounts: u64,
    /// The bytes needed for the next account, or for its header if that is incomplete. `None` at the end of the file.
    pub(crate) next_record_bytes: Option<usize>,
}

/// Validates the serialized accounts in `bytes`, and finds where the last complete one ends. `is_at_end` means that
/// `bytes` reach the end of the account file.
pub(crate) fn scan(bytes: &[u8], is_at_end: bool) -> io::Result<ScanResult> {
    let (mut at, mut accounts) = (0, 0);
    let next_record_bytes = loop {
        let rest = &bytes[at..];
        let Some(head) = rest.first_chunk() else {
            // A file may end with zeros that are shorter than a record.
            break (!is_at_end || rest.iter().any(|byte| *byte != 0)).then_some(HEAD_BYTES);
        };
        let head = Header::parse(head)?;
        // A file may be longer than what was written to it, and the rest is zero.
        if head.lamports == 0 && head.key == Pubkey::default() {
            break None;
        }
        // The padding of a file's last record may be missing.
        if rest.len() < if is_at_end { HEAD_BYTES + head.data_bytes } else { head.record_bytes() } {
            break Some(head.record_bytes());
        }
        at += head.record_bytes().min(rest.len());
        accounts += 1;
    };
    match next_record_bytes {
        Some(_) if is_at_end => Err(io::ErrorKind::UnexpectedEof.into()),
        next_record_bytes => Ok(ScanResult { bytes: at, accounts, next_record_bytes }),
    }
}

/// Visits the complete account records that `scan` has validated. An account without lamports is a deletion.
pub(crate) fn for_each(mut records: &[u8], visit: &mut dyn FnMut(&Pubkey, &AccountRef<'_>)) {
    while let Some((head, rest)) = records.split_first_chunk() {
        let head = Header::parse(head).expect("invariant: the records were scanned");
        let Header { key, lamports, rent_epoch, owner, executable, data_bytes } = head;
        visit(&key, &AccountRef { owner, lamports, rent_epoch, executable, data: &rest[..data_bytes] });
        records = records.get(head.record_bytes()..).unwrap_or_default();
    }
}

pub(crate) fn append(file: &mut Vec<u8>, key: &Pubkey, account: &impl ReadableAccount) {
    let data = account.data();
    let begin = file.len();
    file.extend_from_slice(&[0; 8]);
    file.extend_from_slice(&(data.len() as u64).to_le_bytes());
    file.extend_from_slice(key.as_ref());
    file.extend_from_slice(&account.lamports().to_le_bytes());
    file.extend_from_slice(&account.rent_epoch().to_le_bytes());
    file.extend_from_slice(account.owner().as_ref());
    file.push(u8::from(account.executable()));
    file.resize(begin + HEAD_BYTES, 0);
    file.extend_from_slice(data);
    file.resize(file.len().next_multiple_of(ALIGNMENT), 0);
}

struct Header {
    key: Pubkey,
    lamports: u64,
    rent_epoch: u64,
    owner: Pubkey,
    executable: bool,
    data_bytes: usize,
}

impl Header {
    fn record_bytes(&self) -> usize {
        HEAD_BYTES + self.data_bytes.next_multiple_of(ALIGNMENT)
    }

    fn parse(head: &[u8; HEAD_BYTES]) -> io::Result<Self> {
        let number = |at: usize| u64::from_le_bytes(*head[at..].first_chunk().expect("invariant: within the head"));
        let key = |at: usize| Pubkey::new_from_array(*head[at..].first_chunk().expect("invariant: within the head"));
        let data_bytes = usize::try_from(number(8)).ok().filter(|bytes| *bytes <= DATA_BYTES_MAX);
        let executable = match head[96] {
            0 => false,
            1 => true,
            other => return Err(invalid(format!("an executable flag of {other}"))),
        };
        Ok(Self {
            key: key(16),
            lamports: number(48),
            rent_epoch: number(56),
            owner: key(64),
            executable,
            data_bytes: data_bytes.ok_or_else(|| invalid(format!("an account of {} bytes", number(8))))?,
        })
    }
}

fn invalid(what: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what)
}

const HEAD_BYTES: usize = 136;
const ALIGNMENT: usize = 8;

#[cfg(test)]
mod tests {
    use {super::*, solana_account::AccountSharedData, std::sync::Arc};

    fn read(bytes: &[u8], mut visit: impl FnMut(Pubkey, AccountSharedData)) -> io::Result<()> {
        for_each(&bytes[..scan(bytes, true)?.bytes], &mut |key, account| visit(*key, account.to_shared()));
        Ok(())
    }

    fn record(key: u8, lamports: u64, data: &[u8]) -> Vec<u8> {
        let mut bytes = vec![0; HEAD_BYTES];
        bytes[8..16].copy_from_slice(&(data.len() as u64).to_le_bytes());
        bytes[16..48].fill(key);
        bytes[48..56].copy_from_slice(&lamports.to_le_bytes());
        bytes[56..64].copy_from_slice(&u64::MAX.to_le_bytes());
        bytes[64..96].fill(9);
        bytes.extend_from_slice(data);
        bytes.resize(bytes.len().next_multiple_of(ALIGNMENT), 0);
        bytes
    }

    fn read_all(bytes: &[u8]) -> io::Result<Vec<(u8, u64, Vec<u8>)>> {
        let mut all = Vec::new();
        read(bytes, |key, account| {
            all.push((key.to_bytes()[0], account.lamports(), account.data().to_vec()));
        })?;
        Ok(all)
    }

    #[test]
    fn records_follow_each_other() {
        let mut bytes = [record(1, 5, b"abc"), record(2, 0, b""), record(3, 7, b"12345678")].concat();
        let wanted = [(1, 5, b"abc".to_vec()), (2, 0, vec![]), (3, 7, b"12345678".to_vec())];
        assert_eq!(read_all(&bytes).unwrap(), wanted);
        bytes.extend_from_slice(&[0; 500]);
        assert_eq!(read_all(&bytes).unwrap(), wanted, "zeros behind the last record");
    }

    #[test]
    fn what_is_written_is_read() {
        let account =
            AccountSharedData::create_from_existing_shared_data(5, Arc::new(b"abc".to_vec()), [9; 32].into(), true, 7);
        let mut bytes = Vec::new();
        append(&mut bytes, &[1; 32].into(), &account);
        append(&mut bytes, &[2; 32].into(), &AccountSharedData::default());
        let mut all = Vec::new();
        read(&bytes[..], |key, account| {
            all.push((key, account));
        })
        .unwrap();
        assert_eq!(all, [([1; 32].into(), account), ([2; 32].into(), AccountSharedData::default())]);
    }

    #[test]
    fn the_last_padding_may_be_missing() {
        let mut bytes = record(1, 5, b"abc");
        bytes.truncate(HEAD_BYTES + 3);
        assert_eq!(read_all(&bytes).unwrap().len(), 1);
    }

    #[test]
    fn nonsense_is_an_error() {
        let cut = |bytes: usize| record(1, 5, b"abcdefgh")[..bytes].to_vec();
        let mut huge = record(1, 5, b"");
        huge[8..16].copy_from_slice(&u64::MAX.to_le_bytes());
        let mut flag = record(1, 5, b"");
        flag[96] = 2;
        for bytes in [cut(40), cut(HEAD_BYTES), cut(HEAD_BYTES + 7), huge, flag] {
            assert!(read_all(&bytes).is_err());
        }
    }
}

//! Reads and writes genesis.tar.bz2. It comes from other nodes, so it is untrusted and never unpacked to disk.

use {
    crate::{
        error::GenesisError,
        genesis::{GENESIS_FILE, read_at_most},
    },
    bzip2::{Compression, read::BzDecoder, write::BzEncoder},
    std::{
        ffi::OsStr,
        io::{self, Read, Write},
        path::{Component, Path},
        sync::Arc,
    },
    tandem_env::limits::{CountingReader, ExpansionLimit, HeaderLimit},
    tar::{Builder, EntryType, Header},
};

/// Returns the archive's genesis.bin. Like agave, it skips the blockstore that solana-genesis adds, and rejects any
/// other member (hardened_unpack.rs: `is_valid_genesis_archive_entry`).
pub(crate) fn read(path: &Path, file: impl Read, bytes_max: u64) -> Result<Vec<u8>, GenesisError> {
    let broken = |source| GenesisError::Archive { path: path.to_owned(), source };
    let too_large = || GenesisError::TooLarge { path: path.to_owned(), max: bytes_max };
    // The limit covers skipped members too, so that a small file cannot keep us unpacking for hours.
    let compressed = Arc::default();
    let unpacked = EXPANSION
        .limit(BzDecoder::new(CountingReader { source: file, bytes: Arc::clone(&compressed) }), compressed.clone());
    let (mut archive, header_limit) =
        HeaderLimit::open(unpacked.take(bytes_max.saturating_mul(2).saturating_add(OVERHEAD_BYTES_MAX)));
    let mut genesis = None;
    for (index, entry) in archive.entries().map_err(broken)?.enumerate() {
        let entry = entry.map_err(broken)?;
        let name = entry.path().map_err(broken)?.into_owned();
        let refused =
            || GenesisError::ArchiveEntry { path: path.to_owned(), entry: name.to_string_lossy().into_owned() };
        if index >= ENTRIES_MAX {
            return Err(refused());
        }
        header_limit.admit(&entry).map_err(broken)?;
        match content(&name, entry.header().entry_type()) {
            Some(Content::Blockstore) => {}
            Some(Content::Genesis) if entry.size() > bytes_max => return Err(too_large()),
            Some(Content::Genesis) if genesis.is_none() => {
                // The holes of a sparse member do not pass through the decompressor.
                let entry = EXPANSION.limit(entry, compressed.clone());
                genesis = Some(read_at_most(entry, bytes_max).map_err(broken)?.ok_or_else(too_large)?);
            }
            Some(Content::Genesis) | None => return Err(refused()),
        }
    }
    genesis.ok_or_else(|| GenesisError::ArchiveEmpty { path: path.to_owned() })
}

/// Writes an archive with only genesis.bin. It has no timestamp or owner, so it is reproducible.
pub(crate) fn write(file: &mut impl Write, genesis: &[u8]) -> io::Result<()> {
    let mut header = Header::new_gnu();
    header.set_size(genesis.len() as u64);
    header.set_mode(0o644);
    header.set_entry_type(EntryType::Regular);
    let mut archive = Builder::new(BzEncoder::new(file, Compression::best()));
    archive.append_data(&mut header, GENESIS_FILE, genesis)?;
    archive.into_inner()?.finish()?;
    Ok(())
}

enum Content {
    Genesis,
    Blockstore,
}

fn content(name: &Path, kind: EntryType) -> Option<Content> {
    let parts: Option<Vec<&OsStr>> = name
        .components()
        .filter(|part| *part != Component::CurDir)
        .map(|part| if let Component::Normal(part) = part { Some(part) } else { None })
        .collect();
    let is_file = matches!(kind, EntryType::Regular | EntryType::GNUSparse);
    match parts?.as_slice() {
        [file] if *file == GENESIS_FILE && is_file => Some(Content::Genesis),
        [folder] if is_blockstore(folder) && kind == EntryType::Directory => Some(Content::Blockstore),
        [folder, _] if is_blockstore(folder) && is_file => Some(Content::Blockstore),
        _ => None,
    }
}

fn is_blockstore(folder: &OsStr) -> bool {
    folder == "rocksdb" || folder == "rocksdb_fifo"
}

/// The most that a genesis archive may unpack to: 64 MiB plus 1,000 times its size. agave's default is 10 MiB.
const EXPANSION: ExpansionLimit = ExpansionLimit { free_bytes: 64 << 20, ratio: 1_000 };
/// The most members that an archive may have (hardened_unpack.rs: `MAX_GENESIS_ARCHIVE_UNPACKED_COUNT`).
const ENTRIES_MAX: usize = 100;
/// The bytes that a genesis archive may have beyond its files' content, for tar headers, names and padding.
const OVERHEAD_BYTES_MAX: u64 = 1 << 20;

#[cfg(test)]
mod tests {
    use super::*;

    fn pack(entries: &[(&str, EntryType, &[u8])]) -> Vec<u8> {
        let mut archive = Builder::new(BzEncoder::new(Vec::new(), Compression::fast()));
        for (name, kind, data) in entries {
            let mut header = Header::new_gnu();
            header.set_size(data.len() as u64);
            header.set_mode(0o644);
            header.set_entry_type(*kind);
            // The crate refuses to write hostile names, so they are put in by hand.
            header.as_mut_bytes()[..name.len()].copy_from_slice(name.as_bytes());
            header.set_cksum();
            archive.append(&header, *data).unwrap();
        }
        archive.into_inner().unwrap().finish().unwrap()
    }

    fn unpack(entries: &[(&str, EntryType, &[u8])]) -> Result<Vec<u8>, GenesisError> {
        read(Path::new("a.tar.bz2"), pack(entries).as_slice(), 100)
    }

    #[test]
    fn takes_the_genesis_and_passes_over_the_blockstore() {
        let entries = [
            ("rocksdb", EntryType::Directory, &b""[..]),
            ("rocksdb/CURRENT", EntryType::Regular, b"MANIFEST"),
            ("genesis.bin", EntryType::Regular, b"content"),
        ];
        assert_eq!(unpack(&entries).unwrap(), b"content");
        let mut written = Vec::new();
        write(&mut written, b"content").unwrap();
        assert_eq!(read(Path::new("a.tar.bz2"), written.as_slice(), 100).unwrap(), b"content");
    }

    #[test]
    fn refuses_what_does_not_belong() {
        for (name, kind) in [
            ("../genesis.bin", EntryType::Regular),
            ("/genesis.bin", EntryType::Regular),
            ("rocksdb/../../x", EntryType::Regular),
            ("genesis.bin", EntryType::Symlink),
            ("other", EntryType::Regular),
            ("rocksdb", EntryType::Regular),
            ("rocksdb/folder", EntryType::Directory),
        ] {
            let error = unpack(&[(name, kind, b"")]).unwrap_err();
            assert!(matches!(error, GenesisError::ArchiveEntry { .. }), "{name}: {error}");
        }
        let twice = [("genesis.bin", EntryType::Regular, &b"1"[..]), ("genesis.bin", EntryType::Regular, b"2")];
        assert!(matches!(unpack(&twice), Err(GenesisError::ArchiveEntry { .. })));
        assert!(matches!(unpack(&[]), Err(GenesisError::ArchiveEmpty { .. })));
        let large = [("genesis.bin", EntryType::Regular, &[7; 101][..])];
        assert!(matches!(unpack(&large), Err(GenesisError::TooLarge { max: 100, .. })));
    }

    #[test]
    fn refuses_a_tiny_archive_that_unpacks_to_a_huge_member() {
        let start = |kind, size| {
            let mut header = Header::new_gnu();
            header.set_path(GENESIS_FILE).unwrap();
            header.set_entry_type(kind);
            header.set_size(size);
            header.set_cksum();
            header
        };
        for (header, zeros, cause) in [
            (start(EntryType::Regular, 3 << 30), 0, "TooLarge"),
            (start(EntryType::GNULongName, 3 << 30), 2 << 20, "name and headers"),
            (start(EntryType::Regular, 1 << 30), 70 << 20, "times its compressed size"),
        ] {
            let mut archive = BzEncoder::new(Vec::new(), Compression::best());
            io::copy(&mut header.as_bytes().chain(io::repeat(0).take(zeros)), &mut archive).unwrap();
            let error = read(Path::new("a.tar.bz2"), &archive.finish().unwrap()[..], 1 << 30).unwrap_err();
            assert!(format!("{error:?}").contains(cause), "{error:?}");
        }
    }

    #[test]
    fn refuses_garbage_and_half_an_archive() {
        let whole = pack(&[("genesis.bin", EntryType::Regular, b"content")]);
        for bytes in [&b"BZh9 but then nonsense"[..], &whole[..whole.len() / 2]] {
            assert!(matches!(read(Path::new("a.tar.bz2"), bytes, 100), Err(GenesisError::Archive { .. })));
        }
    }
}

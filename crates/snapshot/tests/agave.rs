//! Loads archives that agave 4.4.0 wrote for one validator with 64 slots per epoch (see testdata/README.md).

#![allow(clippy::unwrap_used)]

use {
    std::{
        fs,
        io::Write,
        path::{Path, PathBuf},
        str::FromStr,
    },
    tandem_accounts::Accounts,
    tandem_genesis::Genesis,
    tandem_snapshot::{LoadedSnapshot, Progress, SnapshotError, Source, find_newest, load},
    tandem_types::Hash,
};

fn testdata() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata")
}

fn newest() -> Source {
    let (full, incremental) = find_newest(&testdata()).unwrap().unwrap();
    Source { full, incremental }
}

fn load_here(source: &Source) -> Result<LoadedSnapshot, SnapshotError> {
    let genesis = Genesis::load(&testdata().join("genesis.tar.bz2")).unwrap();
    load(source, &genesis, Accounts::new(), |_| {})
}

/// The values that agave logged when it froze a bank.
struct ExpectedBank {
    slot: u64,
    hash: &'static str,
    capitalization: u64,
}

fn check(loaded: &LoadedSnapshot, agave: &ExpectedBank) {
    let bank = &loaded.bank;
    assert_eq!(bank.slot(), agave.slot);
    assert_eq!(bank.hash(), Hash::from_str(agave.hash).unwrap());
    assert_eq!(bank.capitalization(), agave.capitalization);
    assert!(bank.is_frozen() && bank.is_complete());
}

#[test]
fn a_full_snapshot_becomes_the_bank_it_was() {
    check(&load_here(&Source { incremental: None, ..newest() }).unwrap(), &FULL);
}

#[test]
fn an_incremental_snapshot_goes_on_top() {
    let source = newest();
    assert!(source.incremental.is_some());
    let full = load_here(&Source { incremental: None, ..source.clone() }).unwrap();
    let both = load_here(&source).unwrap();
    check(&both, &INCREMENTAL);
    assert!(both.bytes > full.bytes);
}

/// Loads a snapshot of a cluster that began under Tower BFT, like the public ones, and migrated to Alpenglow.
#[test]
fn a_cluster_that_went_over_to_alpenglow_goes_on_by_it() {
    let folder = testdata().join("migrated");
    let genesis = Genesis::load(&folder.join("genesis.tar.bz2")).unwrap();
    let (full, incremental) = find_newest(&folder).unwrap().unwrap();
    let loaded = load(&Source { full, incremental }, &genesis, Accounts::new(), |_| {}).unwrap();
    check(&loaded, &MIGRATED);
    assert!(loaded.bank.is_alpenglow());
    assert_eq!(loaded.bank.alpenglow_certificate().unwrap().slot, 5255);
}

/// Loading takes delegations from the stake accounts, as agave 4.5 does, because the manifest's copy may be stale.
#[test]
fn what_a_snapshot_says_of_stakes_decides_nothing() {
    let folder = tempfile::tempdir().unwrap();
    let full = newest().full;
    let mut tar = zstd::decode_all(fs::File::open(&full).unwrap()).unwrap();
    // Both epochs of a genesis delegation are `u64::MAX`. The first match is in the manifest, which no hash covers.
    let at = tar.windows(16).position(|bytes| bytes == [0xff; 16]).unwrap();
    tar[at - 8] ^= 1;
    let stale = folder.path().join(full.file_name().unwrap());
    fs::write(&stale, zstd::encode_all(&tar[..], 1).unwrap()).unwrap();
    check(&load_here(&Source { full: stale, incremental: None }).unwrap(), &FULL);
}

#[test]
fn progress_ends_at_the_whole() {
    let source = newest();
    let genesis = Genesis::load(&testdata().join("genesis.tar.bz2")).unwrap();
    let mut last = Progress::default();
    load(&source, &genesis, Accounts::new(), |progress| last = progress).unwrap();
    assert!(last.accounts > 0 && last.bytes <= last.bytes_total);
    assert!(last.bytes > last.bytes_total / 2, "{last:?}");
}

/// Loading rejects every truncated snapshot and never panics. One with a changed byte is rejected too, or gives the
/// same bank if no hash covers that byte (a write version, a tar timestamp, the transaction count).
#[test]
fn a_damaged_archive_gives_no_other_bank() {
    let folder = tempfile::tempdir().unwrap();
    let source = newest();
    let bytes = fs::read(&source.full).unwrap();
    let path = folder.path().join(source.full.file_name().unwrap());
    let damaged = Source { full: path.clone(), incremental: None };
    for cut in [0, 1, 100, bytes.len() / 2, bytes.len() - 100] {
        fs::write(&path, &bytes[..cut]).unwrap();
        assert!(load_here(&damaged).is_err(), "cut at {cut}");
    }
    let mut refused = 0;
    for at in (0..bytes.len()).step_by(bytes.len() / CHANGED_BYTES) {
        let mut changed = bytes.clone();
        changed[at] ^= 0x40;
        fs::write(&path, &changed).unwrap();
        match load_here(&damaged) {
            Ok(loaded) => check(&loaded, &FULL),
            Err(_) => refused += 1,
        }
    }
    assert!(refused > CHANGED_BYTES * 3 / 4, "{refused} of {CHANGED_BYTES}");
}
const CHANGED_BYTES: usize = 50;

/// Archives load with several zstd frames (agave starts one every 32 MiB) and with lz4 (written until agave 4.2).
#[test]
fn frames_and_compressions_make_no_difference() {
    let folder = tempfile::tempdir().unwrap();
    let full = newest().full;
    let tar = zstd::decode_all(fs::File::open(&full).unwrap()).unwrap();
    let frames: Vec<u8> = tar.chunks(tar.len() / 3).flat_map(|part| zstd::encode_all(part, 1).unwrap()).collect();
    let several = folder.path().join(full.file_name().unwrap());
    fs::write(&several, &frames).unwrap();
    check(&load_here(&Source { full: several.clone(), incremental: None }).unwrap(), &FULL);

    let mut encoder = lz4_flex::frame::FrameEncoder::new(Vec::new());
    encoder.write_all(&tar).unwrap();
    let lz4 = several.to_str().unwrap().replace(".tar.zst", ".tar.lz4");
    fs::write(&lz4, encoder.finish().unwrap()).unwrap();
    check(&load_here(&Source { full: lz4.into(), incremental: None }).unwrap(), &FULL);

    // An archive that lacks its last frames is rejected.
    let first = zstd::encode_all(&tar[..tar.len() / 3], 1).unwrap();
    fs::write(&several, first).unwrap();
    assert!(load_here(&Source { full: several, incremental: None }).is_err());
}

#[test]
fn archives_that_do_not_belong_together_are_refused() {
    let source = newest();
    let folder = tempfile::tempdir().unwrap();
    let place = |path: &Path, name: String| {
        let to = folder.path().join(name);
        fs::copy(path, &to).unwrap();
        to
    };
    let name = |path: &Path| path.file_name().unwrap().to_str().unwrap().to_owned();
    let increment = source.incremental.unwrap();

    let of_another_base = place(&increment, name(&increment).replace("snapshot-200-", "snapshot-199-"));
    let wrong = load_here(&Source { full: source.full.clone(), incremental: Some(of_another_base) });
    assert!(matches!(wrong, Err(SnapshotError::WrongBase { wanted: 199, found: 200 })));

    let other_hash = Hash::new_from_array([1; 32]);
    let renamed = place(&source.full, format!("snapshot-200-{other_hash}.tar.zst"));
    let wrong = load_here(&Source { full: renamed, incremental: None });
    assert!(matches!(wrong, Err(SnapshotError::NameHash { .. })));

    let alone = load_here(&Source { full: increment, incremental: None });
    assert!(matches!(alone, Err(SnapshotError::Refused { .. })));
}

#[test]
fn a_genesis_of_another_cluster_is_refused() {
    let mut genesis = Genesis::load(&testdata().join("genesis.tar.bz2")).unwrap();
    genesis.config.creation_time += 1;
    let wrong = load(&newest(), &genesis, Accounts::new(), |_| {}).err().unwrap();
    let report = std::error::Error::source(&wrong).unwrap().to_string();
    assert!(report.contains("another cluster"), "{report}");
}

const MIGRATED: ExpectedBank = ExpectedBank {
    slot: 5604,
    hash: "3s84TXaTEUt4LAd56qKVcGcaPwyCeCLKJMpXrCFB439N",
    capitalization: 500_011_284_183_860_434,
};
const FULL: ExpectedBank = ExpectedBank {
    slot: 200,
    hash: "9rrC6Nx4w2pBD2zj7XCtPw1tUcXMCs3JbfdbhvyuTwSW",
    capitalization: 500_010_732_479_561_975,
};
/// The bank of the incremental snapshot, which is one epoch after the full one.
const INCREMENTAL: ExpectedBank = ExpectedBank {
    slot: 300,
    hash: "HvmKK4W7s2yYynKj2LY8fkJisW5hUJGVZ7QDUBHGTa69",
    capitalization: 500_010_747_892_346_785,
};

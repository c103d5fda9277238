//! Tests that a ledger check reports each flipped bit or truncation that affects stored data, and modifies no file.

use {super::*, std::collections::BTreeMap, std::path::PathBuf};

const ROOTS: std::ops::RangeInclusive<Slot> = 1..=3;

fn rooted_ledger() -> tempfile::TempDir {
    let mut run = Run::new();
    for slot in ROOTS {
        run.insert(testing::slot(slot, slot - 1, 1).data);
        run.blockstore().set_bank_hash(slot, Hash::new_from_array([slot as u8; 32])).unwrap();
        run.blockstore().mark_root(slot).unwrap();
    }
    run.dir
}

fn files(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let paths = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    paths
        .flat_map(|path| if path.is_dir() { files(&path) } else { [(path.clone(), fs::read(path).unwrap())].into() })
        .collect()
}

/// Checks the whole ledger in `dir`. Returns each root's bank hash and entries as text, or the first damage found.
fn check(dir: &Path) -> Result<Vec<String>, String> {
    let blockstore = ReadOnlyBlockstore::open(dir).map_err(|error| error.to_string())?;
    if let Some(damage) = blockstore.journal_damage() {
        return Err(damage.to_string());
    }
    let reader = blockstore.reader();
    let mut inspections = reader.slots().into_iter().filter_map(|slot| reader.inspect(slot).unwrap());
    if let Some(damaged) = inspections.find(Inspection::is_damaged) {
        return Err(damaged.path.display().to_string());
    }
    Ok(ROOTS.map(|slot| format!("{:?}", (reader.is_root(slot), reader.bank_hash(slot), reader.block(slot)))).collect())
}

#[test]
fn a_flipped_bit_or_a_truncation_in_any_file_is_reported_or_harmless() {
    let dir = rooted_ledger();
    let (good, expected) = (files(dir.path()), check(dir.path()).unwrap());
    let mut rng = proptest::test_runner::TestRng::deterministic_rng(Default::default());
    let mut reported = 0;
    for (path, bytes) in good.iter().filter(|(_, bytes)| !bytes.is_empty()) {
        // A cut exactly between two records leaves no broken record behind.
        let boundaries = [0, 45, 64, 64 + 1208].into_iter().filter(|at| *at < bytes.len());
        let places: Vec<usize> = boundaries.chain((0..40).map(|_| rng.next_u32() as usize % bytes.len())).collect();
        for at in places {
            let mut flipped = bytes.clone();
            flipped[at] ^= 1 << (rng.next_u32() % 8);
            for damaged in [&flipped[..], &bytes[..at]] {
                fs::write(path, damaged).unwrap();
                let before = files(dir.path());
                match check(dir.path()) {
                    Ok(found) => assert_eq!(found, expected, "{} at byte {at}", path.display()),
                    Err(report) => {
                        let named = if path.ends_with("format") { dir.path() } else { path };
                        assert!(report.contains(named.to_str().unwrap()), "{}: {report}", path.display());
                        reported += 1;
                    }
                }
                assert!(files(dir.path()) == before, "the check changed a file");
            }
        }
        fs::write(path, bytes).unwrap();
    }
    assert!(reported > 300, "{reported}");
}

#[test]
fn readers_and_a_validator_keep_each_other_out() {
    let dir = rooted_ledger();
    let readers = [ReadOnlyBlockstore::open(dir.path()).unwrap(), ReadOnlyBlockstore::open(dir.path()).unwrap()];
    assert!(matches!(Blockstore::open(dir.path(), Options::default()), Err(BlockstoreError::Busy { .. })));
    drop(readers);
    let _writer = Blockstore::open(dir.path(), Options::default()).unwrap();
    assert!(matches!(ReadOnlyBlockstore::open(dir.path()), Err(BlockstoreError::Busy { .. })));
}

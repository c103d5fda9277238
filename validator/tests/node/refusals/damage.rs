//! Tests that damaged files are reported and never deleted, and that the tools that read a ledger do not change it.

use {
    super::*,
    std::{collections::BTreeMap, path::PathBuf},
};

const CHECK_ACCOUNTS: &str = "-l @ledger ledger check-accounts";
const STATS: &str = "-l @ledger ledger stats";

fn files(folder: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let read = |path: PathBuf| match path.is_dir() {
        true => files(&path),
        false => fs::read(&path).map(|bytes| (path, bytes)).into_iter().collect(),
    };
    fs::read_dir(folder).unwrap().flat_map(|entry| read(entry.unwrap().path())).collect()
}

/// Flips one bit at a time, at nine offsets of the accounts log after `checkpoint`. Both `check-accounts` and validator
/// startup must report the damaged file and leave it unchanged. Returns the length of the log.
fn assert_flips_are_named(bench: &Bench, checkpoint: usize) -> usize {
    let log = bench.path("ledger/accounts/00000001.log");
    let good = fs::read(&log).unwrap();
    for tenth in 1..10 {
        let mut bytes = good.clone();
        bytes[checkpoint + (good.len() - checkpoint) * tenth / 10] ^= 4;
        fs::write(&log, &bytes).unwrap();
        let before = files(&bench.path("ledger"));
        bench.fails(CHECK_ACCOUNTS, FAILED, &["00000001.log is damaged at byte"]);
        assert!(files(&bench.path("ledger")) == before, "the check changed a file");
        if tenth % 4 == 1 {
            refuses(bench, "", FAILED, &["00000001.log is damaged at byte"]);
            assert!(fs::read(&log).unwrap() == bytes, "the start changed the damaged file");
        }
    }
    fs::write(&log, &good).unwrap();
    good.len()
}

#[test]
fn a_released_ledger_opens_whole_and_its_damage_is_named_before_and_after_the_upgrade() {
    let bench = released::ledger_of("5d4af12");
    let before = files(&bench.path("ledger"));
    let checked = bench.json(CHECK_ACCOUNTS);
    assert_eq!((&checked["slot"], &checked["accounts"]), (&29.into(), &324.into()), "{checked}");
    assert_eq!(checked["lattice_checksum"], "44b1v1trDjARJAuAtahaDeK9LASCRvQ5L3SWbqcfXv9A");
    let stats = bench.json(STATS);
    assert_eq!((&stats["root"], &stats["shreds"]), (&29.into(), &2880.into()), "{stats}");
    for tool in ["slots", "shreds 5", "replay", "create-snapshot --to @archives"] {
        bench.text(&format!("-l @ledger ledger {tool}"));
    }
    assert!(files(&bench.path("ledger")) == before, "a tool changed a file");
    let migrated_at = assert_flips_are_named(&bench, 0);

    let mut node = bench.start("");
    node.wait_until("it roots new blocks", || bench.status().is_some_and(|status| status.root > 35));
    node.kill();
    assert!(bench.json(CHECK_ACCOUNTS)["slot"].as_u64() > Some(29));
    assert!(fs::read(bench.path("ledger/accounts/index")).unwrap().starts_with(b"TDMACCT2"));
    assert_flips_are_named(&bench, migrated_at);

    // The commit files also reveal a file that has lost its end.
    for (file, check) in [("accounts/00000001.log", CHECK_ACCOUNTS), ("facts", STATS), ("slots/0/5.shreds", STATS)] {
        let path = bench.path("ledger").join(file);
        let good = fs::read(&path).unwrap();
        fs::write(&path, &good[..if file.starts_with("slots") { 64 + 1208 } else { good.len() / 2 }]).unwrap();
        bench.fails(check, FAILED, &[file, "damaged"]);
        fs::write(&path, good).unwrap();
    }
}

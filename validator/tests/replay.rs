//! Checks that `validator ledger replay` of agave's blocks on top of a snapshot gives the banks that agave logged.
#![allow(clippy::unwrap_used)]

use {
    serde_json::Value,
    std::{
        collections::{BTreeMap, HashSet},
        fs,
        ops::ControlFlow,
        path::Path,
    },
    tandem_accounts::{Accounts, FrozenAccounts, StoreError, Visitor},
    tandem_bank::{RestoreError, RootView},
    tandem_capture::{Capture, GoldenBank, insert_shreds, test_capture},
    tandem_genesis::Genesis,
    tandem_lab::harness::Bench,
    tandem_ledger::{Blockstore, BlockstoreReader, Options},
    tandem_snapshot::{Compression, Snapshot, SnapshotError, Source, find_newest, load, write},
    tandem_types::{Pubkey, Slot},
};

/// The slot of the snapshot that replay starts from. It is mid-epoch, and two epoch boundaries follow.
const FROM: Slot = 220;

#[test]
fn agaves_blocks_on_top_of_a_snapshot() {
    let capture = test_capture("tower-all-features");
    let bench = Bench::new(env!("CARGO_BIN_EXE_validator"));
    let golden = Capture::read(&capture, &mut |_| ()).unwrap();
    // This is the ledger of a stopped node of that cluster. Its state becomes an archive.
    let ledger = bench.path("ledger");
    let (mut writer, _) = Blockstore::open(&ledger, Options::default()).unwrap();
    insert_shreds(&capture.join("shreds.bin.zst"), &mut writer, &mut |_| ()).unwrap();
    drop(writer);
    fs::write(ledger.join("genesis.bin"), golden.genesis.encode().unwrap()).unwrap();
    let made = bench.json(&format!("-l @ledger ledger create-snapshot --slot {FROM} --to @whole"));
    assert_eq!(made["bank_hash"], golden.golden[&FROM].hash);

    let shreds = capture.join("shreds.bin.zst").display().to_string();
    let replay =
        |folder: &str, more: &str| format!("ledger replay --snapshot @{folder} --shreds {shreds} --output json {more}");
    let compared = compare(&bench.text(&replay("whole", "")), &golden.golden, FROM);
    assert!(compared > 100, "{compared}");

    // Drop the accounts that no later block uses, as in a minimized snapshot of a live cluster.
    let gone = cut(&bench.path("whole"), &bench.path("cut"), &golden.genesis, &golden.blocks.ledger);
    assert!(gone > 0);
    bench.fails(&replay("cut", ""), 1, &["lattice hash"]);
    let cut = compare(&bench.text(&replay("cut", "--skip-accounts-verification")), &golden.golden, FROM);
    assert_eq!(cut, compared);

    bench.fails(&replay("whole", "--slot 220"), 1, &["no whole block that descends from slot 220", "--snapshot"]);
    bench.fails("ledger replay --snapshot @whole", 2, &["--shreds"]);
    let text = bench.text(&format!("ledger replay --snapshot @whole --shreds {shreds} --slot 221"));
    assert!(text.contains(&golden.golden[&221].hash) && text.contains(&golden.golden[&221].lt_hash_checksum), "{text}");
}

/// Replaying agave's blocks on a snapshot that agave wrote must give the bank hashes that agave logged.
#[test]
fn agaves_blocks_on_top_of_its_own_snapshot() {
    let capture = test_capture("tower-all-features");
    let bench = Bench::new(env!("CARGO_BIN_EXE_validator"));
    let snapshots = concat!(env!("CARGO_MANIFEST_DIR"), "/../crates/snapshot/testdata");
    let line =
        format!("ledger replay --snapshot {snapshots} --shreds {}/shreds.bin.zst --output json", capture.display());
    let golden = Capture::read(&capture, &mut |_| ()).unwrap().golden;
    assert!(compare(&bench.text(&line), &golden, 300) > 30);
}

/// An intact agave 4.2.2 snapshot must load but be reported as unusable, because its feature ids no longer exist.
#[test]
fn a_snapshot_of_a_cluster_that_is_gone_is_read_and_refused_needs_captures() {
    let folder = test_capture("snapshots");
    let banks = fs::read_to_string(folder.join("banks.jsonl")).unwrap();
    let logged = |slot: Slot| {
        let mut banks = banks.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
        banks.find(|bank| bank["slot"] == slot).unwrap()
    };
    let bench = Bench::new(env!("CARGO_BIN_EXE_validator"));
    let (full, incremental) = find_newest(&folder).unwrap().unwrap();
    for (slot, archives) in [(128, vec![&full]), (186, vec![&full, incremental.as_ref().unwrap()])] {
        let archives: String = archives.iter().map(|path| format!("{} ", path.display())).collect();
        let line = format!("ledger check-snapshot {archives} --genesis {} --output json", folder.display());
        let printed = bench.fails(&line, 1, &["the cluster was made by an older release", "(until agave 4."]);
        let (ours, agaves): (Value, Value) = (serde_json::from_str(&printed).unwrap(), logged(slot));
        assert_eq!((&ours["slot"], &ours["bank_hash"]), (&agaves["slot"], &agaves["hash"]));
        assert_eq!(ours["capitalization"], agaves["capitalization"]);
        assert_eq!(ours["lattice_hash_checksum"], agaves["lt_hash_checksum"]);
    }
    // Load the snapshot as a starting node would.
    let genesis = Genesis::load(&folder).unwrap();
    let loaded = load(&Source { full, incremental }, &genesis, Accounts::new(), |_| {});
    assert!(matches!(loaded, Err(SnapshotError::Restore(RestoreError::UnsupportedChain(_)))));
}

/// Blocks of a cluster with obsolete feature gates must replay until they diverge, and the error must blame the gates.
#[test]
fn a_capture_of_a_cluster_that_is_gone_is_replayed_as_far_as_it_goes_needs_captures() {
    for name in ["forks-real-poh", "all-features-200ms", "stakes-programs-12-epochs"] {
        let folder = test_capture(name);
        let bench = Bench::new(env!("CARGO_BIN_EXE_validator"));
        let line = format!("ledger verify --capture {} --output json", folder.display());
        let printed = bench.fails(&line, 1, &["whose rules this version does not have", "made by an older release"]);
        let report: Value = serde_json::from_str(&printed).unwrap();
        let [equal, compared] = ["equal", "compared"].map(|name| report[name].as_u64().unwrap());
        assert!(equal + 1 == compared && equal > 90, "{name}: {printed}");
    }
}

/// Asserts that each complete bank that agave logged after `from` matches ours, and returns their number.
fn compare(printed: &str, banks: &BTreeMap<Slot, GoldenBank>, from: Slot) -> usize {
    let ours: BTreeMap<Slot, Value> = printed
        .lines()
        .map(|line| serde_json::from_str::<Value>(line).unwrap())
        .map(|line| (line["slot"].as_u64().unwrap(), line))
        .collect();
    let wanted: Vec<&GoldenBank> =
        banks.range(from + 1..).map(|(_, golden)| golden).filter(|golden| golden.full).collect();
    for golden in &wanted {
        let Some(ours) = ours.get(&golden.slot) else { panic!("slot {} was not replayed", golden.slot) };
        let (hash, checksum) = (golden.hash.as_str(), golden.lt_hash_checksum.as_str());
        assert_eq!((&ours["bank_hash"], &ours["lt_hash_checksum"]), (&hash.into(), &checksum.into()), "{ours}");
        assert_eq!(ours["signature_count"], golden.signature_count, "{ours}");
        assert_eq!(ours["last_blockhash"], golden.last_blockhash, "{ours}");
        assert_eq!(ours["capitalization"], golden.capitalization, "{ours}");
    }
    wanted.len()
}

/// Copies the snapshot without the plain accounts that no later block uses, and returns how many were dropped.
fn cut(whole: &Path, to: &Path, genesis: &Genesis, blocks: &BlockstoreReader) -> usize {
    let (full, incremental) = find_newest(whole).unwrap().unwrap();
    let bank = load(&Source { full, incremental }, genesis, Accounts::new(), |_| {}).unwrap().bank;
    let entries = blocks.slots_from(FROM).filter_map(|slot| blocks.block(slot)?.ok()).flatten();
    let transactions = entries.flat_map(|entry| entry.transactions);
    let named = transactions.flat_map(|transaction| transaction.message.static_account_keys().to_vec()).collect();
    let view = RootView::of(&bank);
    let before = view.accounts.len();
    let accounts = Box::new(Part { all: view.accounts, named });
    let root = RootView { accounts, ..view };
    let written =
        write(to, Snapshot { root, base: None, compression: Compression::Zstd }, &mut |_| ControlFlow::Continue(()));
    before - usize::try_from(written.unwrap().accounts).unwrap()
}

struct Part {
    all: Box<dyn FrozenAccounts>,
    named: HashSet<Pubkey>,
}

impl FrozenAccounts for Part {
    fn for_each_after(&self, slot: Option<Slot>, visit: &mut Visitor<'_>) -> Result<(), StoreError> {
        use solana_account::ReadableAccount;
        self.all.for_each_after(slot, &mut |key, account, written| {
            let is_plain = account.owner() == &Pubkey::default() && account.data().is_empty();
            if is_plain && !self.named.contains(key) { ControlFlow::Continue(()) } else { visit(key, account, written) }
        })
    }

    fn len(&self) -> usize {
        self.all.len()
    }
}

//! Tests the size limits on archives that a node loads at startup, measuring the whole process's time and memory.

use {
    super::{MEMORY_MB_MAX, peak_mb, report, wait_until},
    bzip2::{Compression, read::BzEncoder},
    solana_account::Account,
    std::{
        fs,
        io::{self, Read},
        time::Instant,
    },
    tandem_genesis::Genesis,
    tandem_lab::harness::Bench,
    tandem_types::{Hash, Pubkey},
    tar::{EntryType, Header},
};

#[test]
fn oversized_archives_are_refused_by_name() {
    let bench = Bench::new(env!("CARGO_BIN_EXE_validator"));
    bench.make_genesis("ledger", "");
    let (one, huge) = (&1_u64.to_le_bytes()[..], &(1_u64 << 40).to_le_bytes()[..]);
    let (fields, statuses, file) = ("snapshots/7/7", "snapshots/status_cache", EntryType::Regular);
    let cases = [
        ("a GNU long name of 3 GiB", EntryType::GNULongName, "long", Vec::new(), "name and headers"),
        ("a pax header of 3 GiB", EntryType::XHeader, "pax", Vec::new(), "name and headers"),
        ("2^40 blockhashes", file, fields, [&[0; 9], huge].concat(), "at most 10000 entries"),
        ("2^40 hard forks", file, fields, [&[0; 105], huge].concat(), "times its compressed size"),
        ("2^40 status keys", file, statuses, [one, one, &[1], one, &[0; 40], huge].concat(), "keys of one blockhash"),
    ];
    let name = format!("snapshot-7-{}.tar.zst", Hash::default());
    let (path, zeros) = (bench.path("ledger").join(&name), zstd::encode_all(io::repeat(0).take(16 << 20), 1).unwrap());
    for (what, kind, member, start, cause) in cases {
        let start = zstd::encode_all(&[header(kind, member, 3 << 30), start].concat()[..], 1).unwrap();
        fs::write(&path, [start, zeros.repeat(192)].concat()).unwrap();
        assert_refused(&bench, &format!("a snapshot with {what}"), [&name, cause]);
    }

    [path, bench.path("ledger/genesis.bin")].iter().for_each(|path| fs::remove_file(path).unwrap());
    let member = io::Cursor::new(header(file, "genesis.bin", 1 << 30)).chain(io::repeat(0).take(80 << 20));
    let mut archive = fs::File::create(bench.path("ledger/genesis.tar.bz2")).unwrap();
    io::copy(&mut BzEncoder::new(member, Compression::fast()), &mut archive).unwrap();
    assert_refused(&bench, "a genesis that announces 1 GiB of zeros", ["genesis.tar.bz2", "times its compressed size"]);
}

#[test]
fn archives_of_ten_times_a_development_cluster_are_accepted() {
    let bench = Bench::new(env!("CARGO_BIN_EXE_validator"));
    bench.make_genesis("usual", "");
    let mut config = Genesis::load(&bench.path("usual")).unwrap().config;
    for account in config.accounts.clone().into_values() {
        let copy = Account { owner: Pubkey::default(), executable: false, ..account };
        config.accounts.extend((0..9).map(|_| (Pubkey::new_unique(), copy.clone())));
    }
    Genesis::new(config).unwrap().write(&bench.path("ledger")).unwrap();
    fs::remove_file(bench.path("ledger/genesis.bin")).unwrap();
    let mut node = bench.start("--snapshot-interval-slots 4 --no-incremental-snapshots");
    node.wait_until("it writes a snapshot", || tandem_snapshot::find_newest(&bench.path("ledger")).unwrap().is_some());
    node.kill();

    let (start, mut node) = (Instant::now(), bench.start("--accounts @empty"));
    let log = node.log.clone();
    node.wait_until("it loads the snapshot", || fs::read_to_string(&log).unwrap().contains("the snapshot is loaded"));
    report("accepted: a genesis and a snapshot with ten times the accounts", start.elapsed(), peak_mb(&node).unwrap());
}

fn assert_refused(bench: &Bench, what: &str, parts: [&str; 2]) {
    let (start, mut node, mut memory_mb) = (Instant::now(), bench.start(""), 0);
    wait_until("the node exits", || {
        memory_mb = peak_mb(&node).unwrap_or(memory_mb);
        memory_mb >= MEMORY_MB_MAX || node.try_wait().is_some()
    });
    report(&format!("refused: {what}"), start.elapsed(), memory_mb);
    let (log, status) = (node.log(), node.try_wait().unwrap());
    let error = log.lines().find(|line| line.starts_with("error: ")).expect(&log);
    assert!(status.code() > Some(0) && parts.iter().all(|part| error.contains(part)), "{status}: {error}");
}

fn header(kind: EntryType, name: &str, size: u64) -> Vec<u8> {
    let mut header = Header::new_gnu();
    header.set_path(name).unwrap();
    header.set_entry_type(kind);
    header.set_size(size);
    header.set_cksum();
    header.as_bytes().to_vec()
}

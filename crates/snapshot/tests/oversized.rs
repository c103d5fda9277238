//! Tests that a small archive that declares huge files or lists gets a clear error before it costs much memory.

#![allow(clippy::unwrap_used)]

use {
    std::{error::Error, fs, io::Write, path::Path},
    tandem_accounts::Accounts,
    tandem_genesis::Genesis,
    tandem_snapshot::{Source, load},
    tandem_types::Hash,
    tar::{EntryType, Header},
};

const HUGE: [u8; 8] = (1_u64 << 40).to_le_bytes();
const FIELDS: &str = "snapshots/7/7";
const STATUSES: &str = "snapshots/status_cache";

/// Loads an archive whose only member begins with `start`, and goes on with 3 GiB of zeros. Returns the error's text.
fn refusal(kind: EntryType, name: &str, start: &[u8]) -> String {
    let mut header = Header::new_gnu();
    header.set_path(name).unwrap();
    header.set_entry_type(kind);
    header.set_size(3 << 30);
    header.set_cksum();
    let mut archive = zstd::encode_all(&[header.as_bytes(), start].concat()[..], 1).unwrap();
    let mut zeros = zstd::Encoder::new(Vec::new(), 1).unwrap();
    (0..16).for_each(|_| zeros.write_all(&vec![0; 1 << 20]).unwrap());
    archive.extend(zeros.finish().unwrap().repeat(192));
    assert!(archive.len() < 200_000);

    let folder = tempfile::tempdir().unwrap();
    let full = folder.path().join(format!("snapshot-7-{}.tar.zst", Hash::default()));
    fs::write(&full, archive).unwrap();
    let genesis = Genesis::load(&Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata/genesis.tar.bz2")).unwrap();
    let source = Source { full, incremental: None };
    let error = load(&source, &genesis, Accounts::new(), |_| {}).err().unwrap();

    let status = fs::read_to_string("/proc/self/status").unwrap();
    let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:")?.trim().strip_suffix(" kB")).unwrap();
    assert!(peak.parse::<u64>().unwrap() < 200_000, "{peak} kB for {error}");
    format!("{error}: {}", error.source().map(ToString::to_string).unwrap_or_default())
}

#[track_caller]
fn assert_refused(name: &str, start: &[&[u8]], causes: [&str; 2]) {
    let text = refusal(EntryType::Regular, name, &start.concat());
    assert!(causes.iter().all(|cause| text.contains(cause)), "{text}");
}

#[test]
fn huge_tar_headers_are_refused() {
    for kind in [EntryType::GNULongName, EntryType::GNULongLink, EntryType::XHeader] {
        let text = refusal(kind, "long", &[]);
        assert!(text.contains("name and headers have more than 1048576 bytes"), "{text}");
    }
    assert_refused("version", &[b"1.2.0"], ["its version", "the limit is 64"]);
}

#[test]
fn huge_counts_in_the_fields_of_the_bank_are_refused() {
    let (member, word) = ("the fields of the bank", |number: u64| number.to_le_bytes());
    assert_refused(FIELDS, &[&[0; 9], &HUGE], [member, "at most 10000 entries"]);
    // The hard forks are a list of the SDK, which has no limit of its own.
    assert_refused(FIELDS, &[&[0; 105], &HUGE], [member, "times its compressed size"]);
    let before_stakes = &[0; VOTE_ACCOUNTS_AT][..];
    assert_refused(FIELDS, &[before_stakes, &HUGE], [member, "at most 1000000 entries"]);
    assert_refused(FIELDS, &[before_stakes, &word(1), &[0; 48], &word(2 << 30)], [member, "bytes of account data"]);
    assert_refused(FIELDS, &[before_stakes, &word(0), &HUGE], [member, "at most 50000000 entries"]);
    assert_refused(FIELDS, &[&[0; EPOCH_STAKES_AT], &word(17)], [member, "at most 16 entries"]);
    assert_refused(FIELDS, &[before_stakes, &word(0), &word(30_000_000)], [member, "times its compressed size"]);
}

#[test]
fn huge_counts_in_the_status_cache_are_refused() {
    let (member, one) = ("the status cache", &1_u64.to_le_bytes()[..]);
    assert_refused(STATUSES, &[&HUGE], [member, "slots, more than 300"]);
    assert_refused(STATUSES, &[one, one, &[1], &HUGE], [member, "blockhashes in one slot"]);
    assert_refused(STATUSES, &[one, one, &[1], one, &[0; 40], &HUGE], [member, "keys of one blockhash"]);
    assert_refused(STATUSES, &[one, one, &[1], &2_000_000_u64.to_le_bytes()], [member, "times its compressed size"]);
}

/// The byte offset of the list of vote accounts in a manifest whose other fields are all zeros.
const VOTE_ACCOUNTS_AT: usize = 113 + 41 + 8 + 16 + 48 + 32 + 16 + 33 + 8 + 66 + 33 + 48;
/// The byte offset of the list of epoch stakes in a snapshot manifest whose other fields are all zeros.
const EPOCH_STAKES_AT: usize = VOTE_ACCOUNTS_AT + 73 + 144 + 10;

//! Fuzzes the parsing of the vote store's JSON records, and of the file that holds them on a node without etcd.

use {
    crate::{
        Target,
        fixtures::{hash, pubkey, round_trip},
    },
    serde_json::json,
    sha2::{Digest, Sha256},
    std::{fmt::Debug, fs, time::Duration},
    tandem_coordination::{
        audit_log::LogRecord,
        directives::DirectivesRecord,
        fallback::FallbackStatus,
        hints::{FilesRecord, HeartbeatRecord, HoldRecord, NoteRecord, PresenceRecord},
        intent::IntentRecord,
    },
    tandem_fence::{
        kv::{Kv, Op, Txn},
        records::{AccountRecord, OwnerRecord, Record, WindowRecord},
        votes::{HistoryHead, WindowVotes},
    },
    tandem_tower_storage::{FileKv, FileKvReader},
};

pub static TARGET: Target = Target { name: "store_records", check, seeds, heap_bytes_max: 8 << 20 };

fn check(input: &[u8]) -> bool {
    if input.starts_with(b"TNDM") {
        return check_file(input);
    }
    check_record::<OwnerRecord>(input)
        | check_record::<AccountRecord>(input)
        | check_record::<WindowRecord>(input)
        | check_record::<IntentRecord>(input)
        | check_record::<LogRecord>(input)
        | check_record::<HistoryHead>(input)
        | check_record::<WindowVotes>(input)
        | check_record::<HeartbeatRecord>(input)
        | check_record::<HoldRecord>(input)
        | check_record::<DirectivesRecord>(input)
        | check_record::<FallbackStatus>(input)
        | check_record::<NoteRecord>(input)
        | check_record::<PresenceRecord>(input)
        | check_record::<FilesRecord>(input)
}

fn check_record<R: Record + PartialEq + Debug>(input: &[u8]) -> bool {
    round_trip(input, R::decode, R::encode).is_some()
}

/// Parses the fuzz input as the vote store's local file, after appending the checksum that the parser requires.
fn check_file(content: &[u8]) -> bool {
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join(FILE), [content, &Sha256::digest(content)].concat()).unwrap();
    let read_all = Txn { then: vec![Op::GetPrefix { prefix: String::new(), limit: 1_000 }], ..Txn::default() };
    let Ok(reply) = FileKvReader::new(folder.path()).txn(&read_all, Duration::MAX) else { return false };
    assert!(reply.reads[0].iter().all(|entry| (1..=reply.revision).contains(&entry.mod_revision)));
    true
}

fn seeds() -> Vec<Vec<u8>> {
    let (instance, key, block) = ("0123456789abcdef".repeat(2), pubkey(2).to_string(), hash(7));
    let records = [
        json!({"term": 3, "instance": instance, "host": "a", "version": "1", "standby_identity": key, "lease": 4,
            "slot_at_claim": 9, "preference": "primary", "nonce": 5, "vote_account": key, "moved_to": key}),
        json!({"shape": 3, "identity": key, "term": 3, "instance": instance, "nonce": 5, "forks": [null, 7],
            "chains": [{"fork": null}, {"fork": 7, "shred_version": 2, "is_current": true}]}),
        json!({"term": 3, "watermark": 12, "nonce": 5, "given_back_above": 8}),
        json!({"from": "a", "to": "b", "instance": instance, "deadline_ms": 9, "reason": "upgrade", "term_seen": 3}),
        json!({"term": 3, "instance": instance, "host": "a", "version": "1", "reason": "start", "slot_at_claim": 9,
            "claimed_at": 1, "released_at": 2, "last_vote_slot": 11, "ended": "upgrade"}),
        json!({"shape": 1, "term": 3, "nonce": 5, "closed": 4, "newest": 9}),
        json!({"8": [format!("notarize {block}"), "finalize"], "9": ["skip", format!("notarize-fallback {block}")]}),
        json!({"term": 3, "beat": 70, "tip": 9, "may_vote": true, "at": 1}),
        json!({"on": true, "by": "a", "reason": "upgrade", "at": 1, "until": 2, "count": 1}),
        json!({"shape": 1, "nonce": 5, "term": 3, "silence": {"by": "a", "at": 1, "id": 6}, "exit": null,
            "hold": {"on": true, "by": "a", "reason": "upgrade", "at": 1}, "is_sealed": false}),
        json!({"shape": 5, "identity": key, "term": 3, "instance": instance, "nonce": 5}),
        json!({"shape": 1, "nonce": 5, "term": 3, "is_sealed": true, "fallback": {
            "request": {"direction": "return", "by": "a"}, "seal": {"machine": "c", "phase": "voting",
            "is_requested": false, "process": {"pid": 7, "start_id": 8}, "last_vote": 9, "shred_version": 2}}}),
        json!({"host": "c", "version": "1", "agave_version": "4.4.0", "tip": 9, "slots_behind": 0, "has_identity": true,
            "are_votes_landing": true, "objection": "a; b", "activity": "waiting", "at": 1, "is_running": true}),
        json!({"at": 1, "by": "a", "what": "hold"}),
        json!({"host": "a", "version": "1", "role": "ACTIVE", "identity": key, "tip": 9, "caught_up": true, "at": 1,
            "shred_version": 2, "stops_at_slot": 64}),
        json!({"host": "a", "address": "127.0.0.1:8010", "genesis_hash": key, "at": 1}),
    ];
    let mut seeds = records.map(|record| record.to_string().into_bytes()).to_vec();
    let folder = tempfile::tempdir().unwrap();
    let then = ["a", "b"].map(|key| Op::Put { key: key.into(), value: seeds[2].clone() }).to_vec();
    FileKv::open(folder.path()).unwrap().txn(&Txn { then, ..Txn::default() }, Duration::MAX).unwrap();
    let mut file = fs::read(folder.path().join(FILE)).unwrap();
    // The store's id is random, and the check appends the checksum.
    file[8..16].fill(1);
    file.truncate(file.len() - 32);
    seeds.push(file);
    seeds
}

const FILE: &str = "tower-store";

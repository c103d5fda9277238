//! The files that release dad03e48 stored open whole. `testdata/README.md` says how they were made.

use {
    base64::{Engine, prelude::BASE64_STANDARD},
    serde_json::Value,
    std::{fs, process::Command, time::Duration},
    tandem_etcd::EtcdKv,
    tandem_fence::kv::{Kv, Op, Txn},
    tandem_lab::harness::{Bench, etcd::Etcd},
};

#[test]
fn an_alpenglow_ledger_with_the_file_store_opens_whole() {
    check_ledger(&unpack("alpenglow-file"));
}

#[test]
fn a_tower_bft_ledger_with_the_file_store_opens_whole() {
    check_ledger(&unpack("tower-bft-file"));
}

#[test]
fn an_alpenglow_ledger_and_its_records_in_etcd_open_whole() {
    check_ledger_with_etcd(unpack("alpenglow-etcd"));
}

#[test]
fn a_tower_bft_ledger_and_its_records_in_etcd_open_whole() {
    check_ledger_with_etcd(unpack("tower-bft-etcd"));
}

#[test]
fn a_pair_folder_keeps_its_settings_and_its_certificates_can_be_renewed() {
    let bench = unpack("");
    // The certificates expire, so these commands run on a day on which they were valid.
    let day = fs::read_to_string(bench.path("valid-on")).unwrap();
    let succeeds = |line: &str| {
        let mut command = Command::new("faketime");
        command.args(["--exclude-monotonic", day.trim(), VALIDATOR]).args(line.split(' ')).current_dir(bench.folder());
        let output = command.output().expect("faketime is installed");
        assert!(output.status.success(), "{line}: {output:?}");
    };
    let certificate = || fs::read(bench.path("pair/primary/tandem/validator.pem")).unwrap();
    let before = certificate();
    for machine in ["primary", "secondary"] {
        let shown = bench.json(&format!("config show --config pair/{machine}/tandem/validator.toml"));
        for setting in recorded(&bench, machine).as_array().unwrap() {
            assert!(shown.as_array().unwrap().contains(setting), "{setting} is not in {shown}");
        }
        succeeds(&format!("pair validate pair/{machine}/tandem"));
    }
    succeeds("certs renew --dir pair/certs");
    assert_ne!(certificate(), before);
    succeeds("pair validate pair/primary/tandem");
}

/// Returns a bench whose folder has the content of this folder of the archive.
fn unpack(folder: &str) -> Bench {
    let bench = Bench::new(VALIDATOR);
    let archive = fs::File::open(concat!(env!("CARGO_MANIFEST_DIR"), "/testdata/dad03e48.tar.zst")).unwrap();
    let unpacked = bench.path("archive");
    tar::Archive::new(zstd::Decoder::new(archive).unwrap()).unpack(&unpacked).unwrap();
    for entry in fs::read_dir(unpacked.join(folder)).unwrap().map(Result::unwrap) {
        fs::rename(entry.path(), bench.folder().join(entry.file_name())).unwrap();
    }
    bench
}

fn recorded(bench: &Bench, name: &str) -> Value {
    serde_json::from_slice(&fs::read(bench.path(&format!("{name}.json"))).unwrap()).unwrap()
}

fn check_ledger_with_etcd(mut bench: Bench) {
    let etcd = Etcd::alone(1).unwrap();
    let put = |record: &Value| Op::Put {
        key: record["key"].as_str().unwrap().to_owned(),
        value: BASE64_STANDARD.decode(record["value"].as_str().unwrap()).unwrap(),
    };
    let txn = Txn { then: recorded(&bench, "etcd").as_array().unwrap().iter().map(put).collect(), ..Txn::default() };
    assert!(EtcdKv::open(etcd.options()).unwrap().txn(&txn, Duration::from_secs(60)).unwrap().succeeded);
    bench.store = etcd.flags();
    check_ledger(&bench);
}

/// The tools must report what the release reported, and a node must go on from the stored root and votes.
fn check_ledger(bench: &Bench) {
    let show_votes = "vote-history show -i @i.json +";
    for (name, line) in [("check-accounts", "ledger check-accounts"), ("stats", "ledger stats"), ("votes", show_votes)]
    {
        assert_keeps(name, &bench.json(&format!("-l @ledger {line}")), &recorded(bench, name));
    }

    let port = bench.port(42);
    let flags = "+ --require-tower --enable-rpc-transaction-history --private-rpc";
    let mut node = bench.start(&format!("{flags} --rpc-port {port}"));
    let root = recorded(bench, "stats")["root"].as_u64().unwrap();
    let last_vote = recorded(bench, "votes")["lastVote"].as_u64();
    node.wait_until("it roots new blocks", || bench.status().is_some_and(|status| status.root > root + 4));
    let has_voted = || bench.json(&format!("-l @ledger {show_votes}"))["lastVote"].as_u64() > last_vote;
    node.wait_until("it votes again", has_voted);
    let answers = recorded(bench, "answers");
    assert_eq!(answers.as_array().unwrap().len(), 5);
    for answer in answers.as_array().unwrap() {
        let method = answer["method"].as_str().unwrap();
        let result: Value = bench.rpc(port).call(method, answer["params"].clone()).unwrap();
        assert_keeps(method, &result, &answer["response"]["result"]);
    }
}

/// Asserts that `now` has every value of `before`. A later version may add fields.
fn assert_keeps(path: &str, now: &Value, before: &Value) {
    match (now, before) {
        (Value::Object(_), Value::Object(fields)) => {
            for (name, value) in fields.iter().filter(|(name, _)| !NOT_STORED.contains(&name.as_str())) {
                assert_keeps(&format!("{path}.{name}"), &now[name], value);
            }
        }
        (Value::Array(now), Value::Array(before)) if now.len() == before.len() => {
            now.iter().zip(before).for_each(|(now, before)| assert_keeps(path, now, before));
        }
        _ => assert_eq!(now, before, "{path}"),
    }
}

const VALIDATOR: &str = env!("CARGO_BIN_EXE_validator");
/// These fields depend on the clock, or on the etcd cluster into which the records are put.
const NOT_STORED: [&str; 6] =
    ["seconds", "claimedAgeSeconds", "lastVoteAgeSeconds", "revision", "ownerRevision", "storeId"];

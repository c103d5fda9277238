//! Tests the handling of tower files in agave's format.

use {
    super::*,
    tandem_identity::read_keypair_file,
    tandem_types::{Hash, Signer},
    tandem_wire::tower_file::{LastUpdate, LastVote, SavedTower, SavedTowerFile},
};

#[test]
fn a_tower_whose_first_vote_is_its_root_verifies_and_imports() {
    let bench = tower_bft_bench();
    let write = |votes: &[(u64, u32)], root| write_tower(&bench, votes, root);
    let run = |line: &str| bench.run(line);
    let text = |output: &Output| String::from_utf8_lossy(&[&output.stdout[..], &output.stderr].concat()).into_owned();

    write(&[(900, 3), (901, 2), (902, 1)], 901);
    for command in ["tower verify @tower.bin", "tower import @tower.bin"] {
        let output = run(&format!("-l @ledger {command} -i @i.json"));
        assert!(!output.status.success() && text(&output).contains("900"), "{command}: {}", text(&output));
    }
    write(&[(900, 3), (901, 2), (902, 1)], 900);
    for command in ["tower verify @tower.bin", "tower import @tower.bin"] {
        let output = run(&format!("-l @ledger {command} -i @i.json"));
        assert_eq!(output.status.code(), Some(0), "{command}: {}", text(&output));
    }
    let shown: serde_json::Value =
        serde_json::from_slice(&run("-l @ledger tower show -i @i.json --output json").stdout).unwrap();
    assert_eq!(shown["tower"]["lastVote"], serde_json::json!(902), "{shown}");
    assert_eq!(shown["tower"]["root"], serde_json::json!(900), "{shown}");
}

#[test]
fn a_cluster_of_alpenglow_takes_no_tower() {
    let bench = empty_bench();
    bench.make_genesis("ledger", "");
    write_tower(&bench, &[(902, 1)], 901);
    bench.fails("-l @ledger tower import @tower.bin", REFUSED, &["Alpenglow since its genesis", "vote-history show"]);
    assert!(bench.json("-l @ledger vote-history show -i @i.json")["owner"].is_null(), "nothing was claimed for it");
}

/// Writes `tower.bin`, signed by the keypair in `i.json`.
fn write_tower(bench: &Bench, votes: &[(u64, u32)], root: u64) {
    let key = read_keypair_file(&bench.path("i.json")).unwrap();
    let update = LastUpdate { lockouts: votes.to_vec(), root: Some(root), hash: Hash::default(), timestamp: None };
    let last = LastVote::VoteStateUpdate(update);
    let tower = SavedTower::new(key.pubkey(), votes.iter().copied().collect(), Some(root), last);
    let file = SavedTowerFile::signed(tower, |bytes| key.sign_message(bytes));
    fs::write(bench.path("tower.bin"), file.encode()).unwrap();
}

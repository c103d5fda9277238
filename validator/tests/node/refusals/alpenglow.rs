//! A node must warn before an epoch that activates an unsupported gate or migrates to Alpenglow, and exit at its first
//! block. In a cluster that already runs Alpenglow, it must vote.

use {
    super::*,
    solana_account::{Account, AccountSharedData},
    solana_feature_gate_interface::{self as feature, Feature},
    std::collections::BTreeSet,
    tandem_audit::{Auditor, RecordKind, Vote, read_log},
    tandem_genesis::{ALPENGLOW, Genesis, gate_ids::TEST_GATE},
    tandem_lab::harness::etcd::Etcd,
    tandem_types::Pubkey,
};

/// The wire tag of a Notarize vote.
const NOTARIZE: u8 = 1;
const SLOTS_PER_EPOCH: u64 = 64;

#[test]
fn a_node_ends_where_its_cluster_begins_with_alpenglow() {
    let last = ended_with_the_epoch("--tower-bft", ALPENGLOW, "switches to Alpenglow with the next epoch", REFUSED);
    for part in ["error: ", "Alpenglow", &ALPENGLOW.to_string(), "run one that can"] {
        assert!(last.contains(part), "{last:?} lacks {part:?}");
    }
}

#[test]
fn a_node_ends_where_rules_begin_that_this_version_lacks() {
    for consensus in ["--tower-bft", "--alpenglow"] {
        let message = "whose rules this version does not have: it will exit then";
        let last = ended_with_the_epoch(consensus, TEST_GATE, message, CANNOT_FOLLOW);
        for part in [
            "error: ",
            &format!("slot {SLOTS_PER_EPOCH} "),
            &TEST_GATE.to_string(),
            "test_gate_without_rules",
            "run a newer version",
        ] {
            assert!(last.contains(part), "{last:?} lacks {part:?}");
        }
    }
}

/// Runs a node until it exits because the feature `gate` activates, and returns its last log line. Asserts that it
/// warned beforehand, signed no block of the new epoch, and released the identity.
fn ended_with_the_epoch(consensus: &str, gate: Pubkey, message: &str, status: i32) -> String {
    let etcd = Etcd::alone(1).unwrap();
    let mut bench = empty_bench();
    bench.store = etcd.flags();
    bench.make_genesis("ledger", &format!("--slots-per-epoch {SLOTS_PER_EPOCH} {consensus}"));
    let mut config = Genesis::load(&bench.path("ledger")).unwrap().config;
    let waiting: AccountSharedData = feature::create_account(&Feature { activated_at: None }, 1_000_000);
    config.accounts.insert(gate, Account::from(waiting));
    Genesis::new(config).unwrap().write(&bench.path("ledger")).unwrap();

    let mut node = bench.start(&format!("+ --release-log @released --private-rpc --rpc-port {}", bench.port(42)));
    node.wait_until("it tells what comes", || node_log(&bench).contains(message));
    let from = format!("from slot {SLOTS_PER_EPOCH} on");
    let remedy = if gate == ALPENGLOW { "let agave vote through the change" } else { "newer version" };
    bench.fails("-l @ledger features", 1, &["cannot follow", &gate.to_string(), &from, remedy]);
    assert_eq!(node.ends(Duration::from_secs(90)), Some(status), "{}", node.log());
    let slots = read_log(&bench.path("released")).unwrap().into_iter().filter_map(|record| match record.kind {
        RecordKind::Vote => Vote::from_transaction(&record.bytes).map(|vote| vote.slot),
        RecordKind::AlpenglowVote if record.bytes[1] == NOTARIZE => slot_at(&record.bytes, 2),
        RecordKind::AlpenglowVote => None,
        // The slot follows the signature and the variant byte.
        RecordKind::Shred => slot_at(&record.bytes, 65),
    });
    let slots: Vec<u64> = slots.collect();
    assert!(slots.len() > 20 && slots.iter().all(|slot| *slot < SLOTS_PER_EPOCH), "{slots:?}");

    // The identity is released, so the other machine of a pair need not wait.
    let store = bench.store[2..].join(" ");
    let owner = bench.text(&format!("-l @ledger failover status {store} --identity @i.json"));
    assert!(owner.contains("given back: anybody may claim"), "{owner}");
    node.log().lines().last().unwrap_or_default().to_owned()
}

fn slot_at(bytes: &[u8], offset: usize) -> Option<u64> {
    bytes[offset..].first_chunk().map(|slot| u64::from_le_bytes(*slot))
}

/// A sole Alpenglow validator must produce and vote for its own blocks, and continue after being killed.
#[test]
fn one_validator_alone_makes_a_chain_of_alpenglow_and_goes_on_after_a_kill() {
    let bench = empty_bench();
    bench.make_genesis("ledger", "");
    let released = || read_log(&bench.path("released")).unwrap_or_default();
    let notarized = || {
        let votes = released().into_iter().filter(|record| record.kind == RecordKind::AlpenglowVote);
        let notarized = votes.filter(|record| record.bytes[1] == NOTARIZE);
        notarized.map(|record| u64::from_le_bytes(*record.bytes[2..].first_chunk().unwrap())).collect::<BTreeSet<u64>>()
    };
    for blocks in [12, 24] {
        let mut node = bench.start("+ --release-log @released");
        node.wait_until("it has voted for its own blocks", || notarized().len() >= blocks);
        node.kill();
    }
    let mut judge = Auditor::default();
    judge.add_machine(released());
    assert_eq!(judge.verdict().findings, vec![]);
    let (slots, last) = (notarized(), notarized().last().copied().unwrap());
    assert!(slots.len() as u64 * 2 > last, "most slots have a block: {slots:?}");
}

fn node_log(bench: &Bench) -> String {
    fs::read_to_string(bench.path("log")).unwrap_or_default()
}

/// A cluster restart without a hard fork must be refused, as the node would keep blocks that the cluster drops.
#[test]
fn a_restart_of_the_cluster_without_a_hard_fork() {
    let bench = empty_bench();
    bench.make_genesis("ledger", "");
    let mut node = bench.start("");
    let root = || bench.status().map_or(0, |status| status.root);
    node.wait_until("it has a root", || root() > 4);
    let slot = root();
    node.wait_until("the chain goes on", || root() > slot + 4);
    node.signal(Signal::TERM);
    assert_eq!(node.ends(ENDS_WITHIN), Some(0));
    let made = bench.json(&format!("-l @ledger ledger create-snapshot --slot {slot} --to @made"));
    let (hash, version) = (made["bank_hash"].as_str().unwrap(), &made["shred_version"]);
    let flags = format!(
        "--wait-for-supermajority {slot} --expected-bank-hash {hash} --expected-shred-version {version} -o @refused.log"
    );
    refuses(&bench, &flags, REFUSED, &["no hard fork", &format!("create-snapshot --hard-fork {slot}")]);
}

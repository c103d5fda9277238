//! A pair in a cluster of Alpenglow whose other voters run a newer version, and activate a gate that this one lacks.

use {
    super::*,
    solana_account::{Account, AccountSharedData},
    solana_feature_gate_interface::{self as feature, Feature},
    std::os::unix::fs::PermissionsExt,
    tandem_genesis::{Genesis, gate_ids::TEST_GATE},
    tandem_lab::harness::{
        self, Ports, active,
        cluster::{Cluster, PRIMARY, Plan, SECONDARY, VOTER_A, VOTER_B},
        etcd::{self, Etcd},
        process, standing_by,
    },
    tandem_types::{EpochSchedule, Pubkey},
    tandem_witness::{RecordKind, read_log},
};

/// 38 s: long enough for all four to start on a busy machine.
const BOUNDARY: u64 = 96;
const LIMIT: Duration = Duration::from_secs(120);
/// A gate of this version whose rule does nothing in these clusters: `core_bpf_hash_validation`.
const IDLE_GATE: Pubkey = Pubkey::from_str_const("FCsQnd4V52NESBhVURWYSWBbmLFzgxEZVC2WngzHzp1u");

#[test]
fn a_pair_ends_before_an_announced_gate_and_the_cluster_goes_on() {
    if etcd::is_installed("a_pair_ends_before_an_announced_gate_and_the_cluster_goes_on") {
        pair_ends(TEST_GATE, "whose rules this version does not have: it will end there");
    }
}

#[test]
fn a_pair_ends_at_a_gate_that_it_never_heard_of_and_the_cluster_goes_on() {
    if etcd::is_installed("a_pair_ends_at_a_gate_that_it_never_heard_of_and_the_cluster_goes_on") {
        pair_ends(
            Pubkey::new_from_array([77; 32]),
            "a feature waits for the next epoch that this version does not have",
        );
    }
}

fn pair_ends(gate: Pubkey, warning: &str) {
    let (folder, ports, etcd) = (tempfile::tempdir().unwrap(), Ports::take(5).unwrap(), Etcd::alone(1).unwrap());
    let ours = Path::new(env!("CARGO_BIN_EXE_validator"));
    let plan = Plan {
        program: ours.into(),
        dir: folder.path().to_owned(),
        base_port: ports.first(),
        pair_flags: etcd.flags(),
        places: Vec::new(),
        genesis: harness::Genesis::Alpenglow,
        makes_snapshots: false,
    };
    let mut cluster = Cluster::prepare(plan).unwrap();
    let_wait(&cluster, gate);
    let newer = folder.path().join("newer-validator");
    write_version_that_knows(ours, gate, &newer);
    for (index, program) in [(VOTER_A, &*newer), (VOTER_B, &newer), (PRIMARY, ours), (SECONDARY, ours)] {
        cluster.program = program.into();
        cluster.start(index).unwrap();
    }
    cluster.wait_for(PRIMARY, "become ACTIVE", LIMIT, active).unwrap();
    cluster.wait_for(SECONDARY, "caught up", LIMIT, standing_by).unwrap();

    for index in [PRIMARY, SECONDARY] {
        let node = cluster.nodes[index].process.as_mut().unwrap();
        assert_eq!(node.ends(LIMIT), Some(CANNOT_FOLLOW), "{}", node.log());
        let log = node.log();
        let is_warning = |line: &&str| line.contains(warning) && line.contains(&gate.to_string());
        assert!(log.lines().find(is_warning).is_some_and(|line| line.contains("epoch=1")), "{log}");
        let last = log.lines().last().unwrap();
        assert!(last.contains(&gate.to_string()) && last.contains("run a newer version"), "{last}");
    }
    let released = read_log(&cluster.nodes[PRIMARY].release_log).unwrap();
    let votes = released.iter().filter(|record| record.kind == RecordKind::Ballot);
    let notarized = votes.filter(|record| record.bytes[1] == alpenglow::NOTARIZE);
    let last = notarized.filter_map(|record| alpenglow::slot_at(&record.bytes, 2)).max();
    assert!(
        last.is_some_and(|last| last < BOUNDARY),
        "it voted until the boundary, and for no block behind it: {last:?}"
    );

    let mut status = cluster.command(SECONDARY);
    status
        .args(["failover", "status"])
        .args(&etcd.flags()[2..])
        .arg("--identity")
        .arg(cluster.keys.join("validator-keypair.json"));
    let owner = process::output(status, LIMIT).unwrap();
    assert!(owner.contains("given back: anybody may claim"), "{owner}");
    cluster.wait_for(VOTER_A, "gone on without the pair", LIMIT, |status| status.root > BOUNDARY + 8).unwrap();
}

/// The gate's account, in the genesis of every node.
fn let_wait(cluster: &Cluster, gate: Pubkey) {
    let mut config = Genesis::load(&cluster.nodes[VOTER_A].ledger).unwrap().config;
    let waiting: AccountSharedData = feature::create_account(&Feature { activated_at: None }, 1_000_000);
    config.accounts.insert(gate, Account::from(waiting));
    // The newer version knows `gate` in the place of this one.
    config.accounts.remove(&IDLE_GATE);
    config.epoch_schedule = EpochSchedule::custom(BOUNDARY, BOUNDARY, false);
    let genesis = Genesis::new(config).unwrap();
    for node in &cluster.nodes {
        genesis.write(&node.ledger).unwrap();
    }
}

/// A copy of the program with another id in its table of gates: it writes the slot into that gate's account, as a newer version does.
fn write_version_that_knows(ours: &Path, gate: Pubkey, newer: &Path) {
    let mut program = fs::read(ours).unwrap();
    // The compiler may have cut the id into words.
    for (old, new) in IDLE_GATE.as_array().chunks(8).zip(gate.as_array().chunks(8)) {
        let places = program.windows(8).enumerate().filter(|(_, bytes)| bytes[0] == old[0] && *bytes == old);
        let places: Vec<usize> = places.map(|(at, _)| at).collect();
        assert!(!places.is_empty(), "the table of gates has the id");
        for at in places {
            program[at..at + 8].copy_from_slice(new);
        }
    }
    fs::write(newer, program).unwrap();
    fs::set_permissions(newer, fs::Permissions::from_mode(0o755)).unwrap();
}

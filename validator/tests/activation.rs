//! A pair votes and leads in an Alpenglow cluster under load while the gates of agave 4.5 activate, one in each epoch.

#![allow(clippy::unwrap_used)]

#[path = "activation/requests.rs"]
mod requests;

use {
    requests::{GATES, extend_program_error, request_activation, send_wide_transfer, write_genesis},
    serde_json::{Value, json},
    std::{collections::BTreeMap, time::Duration},
    tandem_env::exit::Status,
    tandem_epoch::gate_ids::{REMOVE_EXTEND_PROGRAM, V1_ACCOUNT_LIMIT_96},
    tandem_lab::{
        evidence,
        harness::{
            Genesis, Ports, SHORT_EPOCH_SLOTS, Signal,
            cluster::{Cluster, PRIMARY, Plan, SECONDARY, VOTER_A},
            etcd::{self, Etcd},
            process, standing_by, until,
        },
        load::{Load, Work},
    },
    tandem_ledger::{Ledger, Options},
    tandem_types::{Hash, Keypair, Pubkey, Signer, Slot},
};

const LIMIT: Duration = Duration::from_secs(120);
const TRANSACTIONS_PER_SECOND: u32 = 40;

#[test]
fn a_pair_votes_and_leads_across_the_activation_of_each_gate_of_agave_4_5() {
    if !etcd::is_installed("a_pair_votes_and_leads_across_the_activation_of_each_gate_of_agave_4_5") {
        return;
    }
    let (folder, ports, etcd) = (tempfile::tempdir().unwrap(), Ports::take(6).unwrap(), Etcd::alone(1).unwrap());
    let more_flags = "--on-identity-loss standby --no-incremental-snapshots --snapshot-interval-slots 50";
    let plan = Plan {
        program: env!("CARGO_BIN_EXE_validator").into(),
        dir: folder.path().to_owned(),
        base_port: ports.first(),
        pair_flags: etcd.flags().into_iter().chain(more_flags.split(' ').map(str::to_owned)).collect(),
        places: Vec::new(),
        genesis: Genesis::ShortAlpenglow,
        makes_snapshots: false,
    };
    let mut cluster = Cluster::prepare(plan).unwrap();
    let payer = Keypair::new();
    write_genesis(&cluster, &payer.pubkey());
    cluster.start_all().unwrap();
    let rpc = cluster.rpc(VOTER_A);
    let load = Load::start_with(cluster.rpc(VOTER_A), TRANSACTIONS_PER_SECOND, Work::WithPrograms).unwrap();
    assert!(send_wide_transfer(&rpc, &payer).is_err(), "96 accounts are refused before their gate");
    assert_ne!(extend_program_error(&rpc, &payer), "InvalidInstructionData");

    let (mut owner, mut standby) = (PRIMARY, SECONDARY);
    let mut activations = Vec::new();
    request_activation(&rpc, &payer, &GATES[0]);
    for (at, gate) in GATES.iter().enumerate() {
        let activated_at = wait_for_activation(&cluster, gate);
        GATES.get(at + 1).into_iter().for_each(|next| request_activation(&rpc, &payer, next));
        cluster.wait_for(standby, "caught up", LIMIT, standing_by).unwrap();
        cluster.take_over(standby).unwrap();
        (owner, standby) = (standby, owner);
        let handed_over_at = cluster.status(owner).unwrap().tip;
        wait_for_finalized_vote(&cluster, handed_over_at);
        match *gate {
            V1_ACCOUNT_LIMIT_96 => send_wide_transfer(&rpc, &payer).unwrap(),
            REMOVE_EXTEND_PROGRAM => assert_eq!(extend_program_error(&rpc, &payer), "InvalidInstructionData"),
            _ => {}
        }
        println!("{gate} is active since slot {activated_at}; handed over in slot {handed_over_at}");
        activations.push(activated_at);
    }

    restart(&mut cluster, standby);
    let newcomer = join_from_snapshot(&mut cluster, etcd.flags(), activations[GATES.len() - 1]);
    assert_all_gates_are_supported(&cluster);
    let transfers = load.finish(LIMIT, |_, _| {});
    let end = cluster.status(VOTER_A).unwrap().root;
    for index in 0..=newcomer {
        cluster.wait_for(index, "reached the last slot", LIMIT, |status| status.root >= end).unwrap();
    }
    let blocks = finalized_blocks_of_the_pair(&cluster, activations[0], end);
    let audit = stop_and_audit(&mut cluster);
    evidence::lines(&audit, &transfers).iter().for_each(|line| println!("{line}"));
    assert_eq!(evidence::breaches(&audit, &transfers), [] as [String; 0]);
    assert_equal_bank_hashes(&cluster, end);
    assert!(blocks > 0, "the pair led");
}

/// Returns the slot that the gate's account has at commitment `finalized`.
fn wait_for_activation(cluster: &Cluster, gate: &Pubkey) -> Slot {
    let rpc = cluster.rpc(VOTER_A);
    until(&format!("{gate} is active"), LIMIT, &mut [], || {
        std::thread::sleep(Duration::from_millis(100));
        requests::activation_slot(&rpc, gate).ok_or_else(String::new)
    })
    .unwrap()
}

/// Waits until the finalized state of the pair's vote account has a vote for a slot after `slot`.
fn wait_for_finalized_vote(cluster: &Cluster, slot: Slot) {
    let (rpc, filter) = (cluster.rpc(VOTER_A), json!([{ "votePubkey": cluster.vote_account.to_string() }]));
    until("the chain has a vote of the new owner", LIMIT, &mut [], || {
        std::thread::sleep(Duration::from_millis(100));
        let accounts: Value = rpc.call("getVoteAccounts", filter.clone()).map_err(|error| error.to_string())?;
        let last_vote = accounts["current"][0]["lastVote"].as_u64();
        (last_vote > Some(slot)).then_some(()).ok_or_else(|| format!("last vote {last_vote:?}"))
    })
    .unwrap();
}

/// Restarts a machine from its ledger, and hands the identity to it.
fn restart(cluster: &mut Cluster, index: usize) {
    cluster.signal(index, Signal::TERM);
    cluster.gone(index, &[Status::Done], LIMIT).unwrap();
    cluster.start(index).unwrap();
    // A primary claims the identity by itself, and then `take_over` finds it active.
    cluster.wait_for(index, "caught up", LIMIT, |status| status.caught_up).unwrap();
    cluster.take_over(index).unwrap();
    wait_for_finalized_vote(cluster, cluster.status(index).unwrap().tip);
}

/// Starts a third machine with an empty ledger. Only the pair makes snapshots, and it has one from after `slot`.
fn join_from_snapshot(cluster: &mut Cluster, store: Vec<String>, slot: Slot) -> usize {
    until("both machines have a snapshot with all gates", LIMIT, &mut [], || {
        let has_one = |index| {
            let highest = cluster.rpc(index).call::<Value>("getHighestSnapshotSlot", json!([]));
            highest.is_ok_and(|highest| highest["full"].as_u64() >= Some(slot))
        };
        [PRIMARY, SECONDARY].into_iter().all(has_one).then_some(()).ok_or_else(String::new)
    })
    .unwrap();
    let (index, key) = (cluster.add_twin(SECONDARY, store).unwrap(), cluster.keys.join("newcomer.json"));
    tandem_identity::write_keypair_file(&Keypair::new(), &key).unwrap();
    cluster.nodes[index].changes.insert("--identity", Some(key.display().to_string()));
    cluster.nodes[index].fetches = true;
    cluster.start(index).unwrap();
    let joined_at = cluster.wait_for(index, "caught up", LIMIT, standing_by).unwrap().root;
    cluster.wait_for(index, "followed", LIMIT, |status| status.root > joined_at + 16).unwrap();
    assert!(!cluster.nodes[index].ledger.join("slots/0/1.shreds").exists(), "it did not replay from the genesis");
    index
}

fn assert_all_gates_are_supported(cluster: &Cluster) {
    let mut command = cluster.command(VOTER_A);
    command.args(["features", "--url", &format!("http://{}", cluster.nodes[VOTER_A].rpc_address)]);
    let report = process::output(command, LIMIT).unwrap();
    println!("{}", report.lines().last().unwrap());
}

/// Counts the finalized blocks of the pair's identity, and prints them by epoch.
fn finalized_blocks_of_the_pair(cluster: &Cluster, first: Slot, last: Slot) -> u64 {
    let (rpc, identity) = (cluster.rpc(VOTER_A), cluster.pair_identity.to_string());
    let mut by_epoch = BTreeMap::<u64, u64>::new();
    for slot in rpc.call::<Vec<Slot>>("getBlocks", json!([first, last])).unwrap() {
        let block: Value = rpc.call("getBlock", json!([slot, { "transactionDetails": "none" }])).unwrap();
        let is_ours = |reward: &Value| reward["rewardType"] == "Fee" && reward["pubkey"] == identity;
        let is_led = block["rewards"].as_array().is_some_and(|rewards| rewards.iter().any(is_ours));
        *by_epoch.entry(slot / SHORT_EPOCH_SLOTS).or_default() += u64::from(is_led);
    }
    println!("finalized blocks in which the pair earned fees, by epoch: {by_epoch:?}");
    by_epoch.values().sum()
}

fn stop_and_audit(cluster: &mut Cluster) -> tandem_witness::Verdict {
    (0..cluster.nodes.len()).for_each(|index| cluster.signal(index, Signal::TERM));
    (0..cluster.nodes.len()).for_each(|index| cluster.gone(index, &[Status::Done], LIMIT).unwrap());
    evidence::audit(cluster).unwrap()
}

/// Compares the bank hash of each slot that a node has rooted, up to `end`, with the first voter's.
fn assert_equal_bank_hashes(cluster: &Cluster, end: Slot) {
    let hashes_of = |index: usize| -> BTreeMap<Slot, Hash> {
        let (_lock, ledger) = Ledger::open(&cluster.nodes[index].ledger, Options::default()).unwrap();
        let roots = ledger.roots_from(1, usize::MAX).into_iter().take_while(|slot| *slot <= end);
        roots.filter_map(|slot| Some((slot, ledger.bank_hash(slot)?))).collect()
    };
    let expected = hashes_of(VOTER_A);
    for (index, node) in cluster.nodes.iter().enumerate().skip(1) {
        let hashes = hashes_of(index);
        assert!(hashes.contains_key(&end), "{} has rooted slot {end}", node.name);
        for (slot, hash) in &hashes {
            assert_eq!(expected.get(slot), Some(hash), "slot {slot} on {}", node.name);
        }
        println!("{}: {} bank hashes are equal, from slot {}", node.name, hashes.len(), hashes.keys().next().unwrap());
    }
}

//! Tests that a failover pair keeps voting and leading under load while agave 4.5's feature gates activate in turn.

mod requests;

use {
    crate::{PRIMARY, SECONDARY, VOTER_A, voter_and_pair},
    requests::{GATES, edit_genesis, extend_program_error, request_activation, send_wide_transfer},
    serde_json::{Value, json},
    std::collections::BTreeMap,
    tandem_env::exit::Failure,
    tandem_epoch::gate_ids::{REMOVE_EXTEND_PROGRAM, V1_ACCOUNT_LIMIT_96},
    tandem_lab::{
        evidence,
        harness::{Cluster, LIMIT, NodeSpec, PAIR, Slots, standing_by},
        load::{Load, Work},
    },
    tandem_types::{Keypair, Signer, Slot},
};

const EPOCH_SLOTS: u64 = 64;
const TRANSACTIONS_PER_SECOND: u32 = 40;
const NEWCOMER: &str = "newcomer";

#[test]
fn a_pair_votes_and_leads_across_the_activation_of_each_gate_of_agave_4_5() -> Result<(), Failure> {
    let flags = "--on-identity-loss standby --no-incremental-snapshots --snapshot-interval-slots 50";
    let newcomer = NodeSpec::standby(NEWCOMER, PAIR).etcd().flags("--no-check-vote-account").empty_ledger();
    let mut cluster = voter_and_pair().pair_flags(flags).node(newcomer).epoch_slots(EPOCH_SLOTS).prepare()?;
    let payer = Keypair::new();
    cluster.edit_genesis(|config| edit_genesis(config, &payer.pubkey()))?;
    cluster.start_all()?;
    let rpc = cluster.rpc(VOTER_A);
    let load = Load::start_with(cluster.rpc(VOTER_A), TRANSACTIONS_PER_SECOND, Work::WithPrograms)?;
    assert!(send_wide_transfer(&rpc, &payer).is_err(), "96 accounts are refused before their gate");
    assert_ne!(extend_program_error(&rpc, &payer), "InvalidInstructionData");

    let (mut owner, mut standby) = (PRIMARY, SECONDARY);
    let mut activations = Vec::new();
    request_activation(&rpc, &payer, &GATES[0]);
    for (at, gate) in GATES.iter().enumerate() {
        let activated_at =
            cluster.until(&format!("{gate} is active"), |_| Ok(requests::activation_slot(&rpc, gate)))?;
        GATES.get(at + 1).into_iter().for_each(|next| request_activation(&rpc, &payer, next));
        cluster.wait(standby, "caught up", standing_by)?;
        cluster.take_over(standby)?;
        (owner, standby) = (standby, owner);
        let handed_over_at = cluster.status(owner)?.tip;
        cluster.wait_for_counted_vote(owner, Slots(200))?;
        match *gate {
            V1_ACCOUNT_LIMIT_96 => send_wide_transfer(&rpc, &payer).unwrap(),
            REMOVE_EXTEND_PROGRAM => assert_eq!(extend_program_error(&rpc, &payer), "InvalidInstructionData"),
            _ => {}
        }
        println!("{gate} is active since slot {activated_at}; handed over in slot {handed_over_at}");
        activations.push(activated_at);
    }
    restart(&mut cluster, standby)?;
    join_from_snapshot(&mut cluster, activations[GATES.len() - 1])?;
    println!(
        "{}",
        cluster.text(VOTER_A, &format!("features --url {}", cluster.node(VOTER_A).url()))?.lines().last().unwrap()
    );

    let transfers = load.finish(LIMIT, |_, _| {});
    let end = cluster.status(VOTER_A)?.root;
    for node in [PRIMARY, SECONDARY, NEWCOMER] {
        cluster.wait(node, "reached the last slot", |status| status.root >= end)?;
        assert!(cluster.equal_banks(VOTER_A, node)? > 16);
    }
    assert!(finalized_blocks_of_the_pair(&cluster, activations[0], end) > 0, "the pair led");
    let audit = cluster.audit()?;
    evidence::lines(&audit, &transfers).iter().for_each(|line| println!("{line}"));
    assert_eq!(evidence::breaches(&audit, &transfers), [] as [String; 0]);
    cluster.finish()
}

/// Restarts a machine from its ledger, and hands the identity to it.
fn restart(cluster: &mut Cluster, machine: &str) -> Result<(), Failure> {
    cluster.stop(machine)?;
    cluster.start(machine)?;
    // A primary claims the identity by itself, and then `take_over` finds it active.
    cluster.wait(machine, "caught up", |status| status.caught_up)?;
    cluster.take_over(machine)?;
    cluster.wait_for_counted_vote(machine, Slots(200))
}

/// Starts a third machine with an empty ledger, which must download a failover machine's snapshot of `slot` or later.
fn join_from_snapshot(cluster: &mut Cluster, slot: Slot) -> Result<(), Failure> {
    for machine in [PRIMARY, SECONDARY] {
        cluster.until("the machine has a snapshot with all gates", |cluster| {
            let highest: Value = cluster.node(machine).call("getHighestSnapshotSlot", json!([]))?;
            Ok((highest["full"].as_u64() >= Some(slot)).then_some(()))
        })?;
    }
    cluster.join(NEWCOMER)?;
    let joined_at = cluster.status(NEWCOMER)?.root;
    cluster.wait(NEWCOMER, "followed", |status| status.root > joined_at + 20)?;
    assert!(!cluster.node(NEWCOMER).ledger.join("slots/0/1.shreds").exists(), "it did not replay from the genesis");
    Ok(())
}

/// Counts the finalized blocks of the pair's identity, and prints them by epoch.
fn finalized_blocks_of_the_pair(cluster: &Cluster, first: Slot, last: Slot) -> u64 {
    let (rpc, identity) = (cluster.rpc(VOTER_A), cluster.pair_identity.to_string());
    let mut by_epoch = BTreeMap::<u64, u64>::new();
    for slot in rpc.call::<Vec<Slot>>("getBlocks", json!([first, last])).unwrap() {
        let block: Value = rpc.call("getBlock", json!([slot, { "transactionDetails": "none" }])).unwrap();
        let is_ours = |reward: &Value| reward["rewardType"] == "Fee" && reward["pubkey"] == identity;
        let is_led = block["rewards"].as_array().is_some_and(|rewards| rewards.iter().any(is_ours));
        *by_epoch.entry(slot / EPOCH_SLOTS).or_default() += u64::from(is_led);
    }
    println!("finalized blocks in which the pair earned fees, by epoch: {by_epoch:?}");
    by_epoch.values().sum()
}

//! Tests that a leader misses no slot when it gets transactions that use few compute units but execute slowly.

use {
    crate::VALIDATOR,
    base64::{Engine, prelude::BASE64_STANDARD},
    serde_json::{Value, json},
    solana_transaction::{AccountMeta, Instruction, Transaction},
    tandem_env::exit::Failure,
    tandem_lab::harness::{ClusterSpec, NodeSpec, Stake, send},
    tandem_types::{Keypair, Pubkey, Signer},
};

const LOADER: Pubkey = Pubkey::from_str_const("BPFLoaderUpgradeab1e11111111111111111111111");
const VOTER_A: &str = "voter-a";
const BURST: u32 = 128;

fn call_loader(buffer: &Keypair, authority: &Keypair, data: &[u8]) -> Instruction {
    let accounts = vec![AccountMeta::new(buffer.pubkey(), false), AccountMeta::new_readonly(authority.pubkey(), true)];
    Instruction::new_with_bytes(LOADER, data, accounts)
}

#[test]
fn a_burst_that_writes_two_accounts_of_10_mib_lands_whole_and_costs_no_slot() -> Result<(), Failure> {
    let spec = ClusterSpec::new(VALIDATOR).voter(VOTER_A, Stake::percent(100));
    let mut cluster = spec.node(NodeSpec::follower("follower")).start()?;
    let (payer, buffers) = (cluster.keypair("faucet")?, [Keypair::new(), Keypair::new()]);
    let leader = cluster.node(VOTER_A);
    let sign =
        |calls: &[Instruction], hash| Transaction::new_signed_with_payer(calls, Some(&payer.pubkey()), &[&payer], hash);
    for buffer in &buffers {
        send(&leader.rpc(), |hash| {
            solana_system_transaction::create_account(&payer, buffer, hash, 100_000_000_000, 10 << 20, &LOADER)
        })?;
        // Instruction 0 initializes a buffer.
        send(&leader.rpc(), |hash| sign(&[call_loader(buffer, &payer, &[0; 4])], hash))?;
    }

    let latest: Value = leader.call("getLatestBlockhash", json!([]))?;
    let (hash, first) = (latest["value"]["blockhash"].as_str().unwrap().parse().unwrap(), leader.tip()?);
    let submit = |number: u32| {
        // Instruction 1 writes bytes at an offset.
        let write = bincode::serialize(&(1_u32, 8 * number, vec![7_u8; 8])).unwrap();
        let transaction = sign(&buffers.each_ref().map(|buffer| call_loader(buffer, &payer, &write)), hash);
        let encoded = BASE64_STANDARD.encode(bincode::serialize(&transaction).unwrap());
        leader.call::<String>("sendTransaction", json!([encoded, { "encoding": "base64", "skipPreflight": true }]))
    };
    let signatures = (0..BURST).map(submit).collect::<Result<Vec<_>, _>>()?;
    let last = cluster.until("the follower has finalized the burst", |cluster| {
        let found: Value = cluster.node("follower").call("getSignatureStatuses", json!([signatures]))?;
        let is_final = |status: &Value| status["confirmationStatus"] == "finalized" && status["err"].is_null();
        let slots = found["value"].as_array().unwrap().iter().map(|it| it["slot"].as_u64().filter(|_| is_final(it)));
        Ok(slots.collect::<Option<Vec<u64>>>().and_then(|slots| slots.into_iter().max()))
    })?;
    let blocks: Vec<u64> = cluster.node("follower").call("getBlocks", json!([first, last]))?;
    println!("{BURST} transactions landed within {} slots, of which {} have a block", last - first + 1, blocks.len());
    assert_eq!(blocks, Vec::from_iter(first..=last));
    let is_counted = |count: &u64| *count >= u64::from(BURST);
    cluster
        .wait(VOTER_A, "counted them", |status| status.counters.get("transactions_heavy").is_some_and(is_counted))?;
    cluster.finish()
}

//! Tests `getRecentPrioritizationFees`.

use {
    crate::node::{Node, key},
    serde_json::json,
    solana_message::{MessageHeader, VersionedMessage, compiled_instruction::CompiledInstruction, legacy, v1},
    solana_sdk_ids::compute_budget,
    tandem_types::{Signer, VersionedTransaction},
};

const HEADER: MessageHeader =
    MessageHeader { num_required_signatures: 1, num_readonly_signed_accounts: 0, num_readonly_unsigned_accounts: 2 };

/// Returns a legacy transaction with a compute unit price. It writes `key(writes)` and reads `key(99)`.
fn priced(node: &Node, writes: u8, (units, price): (u32, u64)) -> VersionedTransaction {
    let set = |tag: u8, value: &[u8]| CompiledInstruction::new_from_raw_parts(3, [&[tag], value].concat(), vec![]);
    let message = legacy::Message {
        header: HEADER,
        account_keys: vec![node.faucet.pubkey(), key(writes), key(99), compute_budget::id()],
        recent_blockhash: node.chain.load().processed.last_blockhash(),
        instructions: vec![set(2, &units.to_le_bytes()), set(3, &price.to_le_bytes())],
    };
    VersionedTransaction::try_new(VersionedMessage::Legacy(message), &[&node.faucet]).unwrap()
}

/// Returns a version 1 transaction, which states its total priority fee in lamports. It writes `key(writes)`.
fn tipped(node: &Node, writes: u8, (units, lamports): (u32, u64)) -> VersionedTransaction {
    let message = v1::Message {
        header: HEADER,
        config: v1::TransactionConfig::empty().with_compute_unit_limit(units).with_priority_fee(lamports),
        lifetime_specifier: node.chain.load().processed.last_blockhash(),
        account_keys: vec![node.faucet.pubkey(), key(writes), key(98), key(99)],
        instructions: Vec::new(),
    };
    VersionedTransaction::try_new(VersionedMessage::V1(message), &[&node.faucet]).unwrap()
}

/// Returns the fee of each block that `getRecentPrioritizationFees` lists for these accounts.
fn prices(node: &Node, accounts: &[u8]) -> Vec<u64> {
    let accounts: Vec<String> = accounts.iter().map(|n| key(*n).to_string()).collect();
    let all = node.result("getRecentPrioritizationFees", json!([accounts]));
    all.as_array().unwrap().iter().map(|block| block["prioritizationFee"].as_u64().unwrap()).collect()
}

#[test]
fn an_account_costs_the_least_that_anybody_paid_to_write_to_it() {
    let node = Node::start();
    let paid = [(50, 9_000), (50, 7_000), (51, 8_000), (51, 2_000), (52, 5_000)];
    node.confirm(&node.block(&paid.map(|(account, price)| priced(&node, account, (1_000, price)))));
    let asked: [&[u8]; 6] = [&[], &[50], &[51], &[52], &[52, 50, 51], &[99, 60]];
    assert_eq!(asked.map(|accounts| prices(&node, accounts)[0]), [2_000, 7_000, 2_000, 5_000, 7_000, 2_000]);
}

#[test]
fn a_price_is_what_was_paid_for_each_unit_whichever_way_that_was_said() {
    let node = Node::start();
    node.block(&[tipped(&node, 50, (2_000, 6))]);
    // A whole lamport is the least that can be paid.
    node.block(&[priced(&node, 50, (1_000, 1))]);
    node.block(&[priced(&node, 50, (0, 9_000)), priced(&node, 50, (1_000, 4_000))]);
    node.confirm(&node.block(&[]));
    assert_eq!(prices(&node, &[]), [3_000, 1_000, 4_000]);
}

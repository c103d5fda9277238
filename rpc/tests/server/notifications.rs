//! Tests that late notifications are not lost, and that subscribers see account writes rolled back by a fork switch.

use {
    crate::{
        node::{Node, SOL, SUBSCRIPTIONS_MAX, key},
        websocket::Client,
    },
    serde_json::{Value, json},
    solana_account::AccountSharedData,
    solana_sdk_ids::sysvar,
};

fn slot_and(notification: &Value, pointer: &str) -> [u64; 2] {
    ["/context/slot", pointer].map(|pointer| notification.pointer(pointer).and_then(Value::as_u64).unwrap())
}

#[test]
fn each_block_is_reported_with_its_own_values_after_later_blocks_are_rooted() {
    let node = Node::start();
    let (mut of_account, mut of_program) = (Client::connect(&node), Client::connect(&node));
    let account = of_account.subscribe("accountSubscribe", json!([key(50).to_string(), { "encoding": "base64" }]));
    // No transaction names the clock.
    let config = json!({ "encoding": "jsonParsed", "filters": [{ "dataSize": 40 }] });
    let program = of_program.subscribe("programSubscribe", json!([sysvar::id().to_string(), config]));
    for _ in 0..5 {
        let banks = [(); 4].map(|()| node.block(&[node.transfer(key(50), SOL)]));
        node.finalize(&banks[3]);
    }
    for slot in 1..=20 {
        assert_eq!(slot_and(&of_account.expect("accountNotification", account), "/value/lamports"), [slot, slot * SOL]);
        let clock = of_program.expect("programNotification", program);
        assert_eq!(slot_and(&clock, "/value/account/data/parsed/info/slot"), [slot, slot]);
    }
}

#[test]
fn a_switch_to_another_fork_reports_the_older_state() {
    let node = Node::start();
    let first = node.block(&[node.transfer(key(50), SOL)]);
    let mut client = Client::connect(&node);
    let id = client.subscribe("accountSubscribe", json!([key(50).to_string(), { "commitment": "processed" }]));
    let mut next = || slot_and(&client.expect("accountNotification", id), "/value/lamports");
    let (transfer, later) = (node.transfer(key(50), SOL), node.transfer(key(50), 5 * SOL));
    node.block_on(&first, 4, &[transfer]);
    assert_eq!(next(), [4, 2 * SOL]);
    let other = node.block_on(&first, 2, &[]);
    assert_eq!(next(), [2, SOL]);
    node.block_on(&other, 3, &[later]);
    assert_eq!(next(), [3, 6 * SOL]);
}

#[test]
fn a_subscriber_is_disconnected_if_the_writes_that_it_needs_are_gone() {
    let node = Node::start();
    let mut client = Client::connect(&node);
    client.subscribe("accountSubscribe", json!([key(50).to_string()]));
    let large = AccountSharedData::new(1, 10 << 20, &key(1));
    let banks = [(); 60].map(|()| node.block(&[]));
    for bank in &banks {
        bank.forks().accounts().store(bank.slot(), &[(key(60), large.clone())]);
    }
    // The root is written before the subscriber may hear of it, and has more than the node keeps.
    banks[59].forks().write_root(&banks[59]).unwrap();
    node.history.root(&Vec::from_iter(banks.iter().map(|bank| (bank.slot(), 0))));
    node.announce_finalized(&banks[59]);
    assert!(matches!(client.0.read(), Err(tungstenite::Error::Protocol(_))));
}

#[test]
fn one_connection_may_use_the_limit_of_the_node_and_others_still_get_some() {
    let node = Node::start();
    let (mut client, mut other) = (Client::connect(&node), Client::connect(&node));
    let unique = || json!([tandem_types::Pubkey::new_unique().to_string(), { "commitment": "processed" }]);
    let ids = Vec::from_iter((0..SUBSCRIPTIONS_MAX).map(|_| client.subscribe("accountSubscribe", unique())));
    assert_eq!(client.call("accountSubscribe", unique())["error"]["code"], -32603);
    client.call("accountUnsubscribe", json!([ids[0]]));
    let id = client.subscribe("accountSubscribe", json!([key(50).to_string(), { "commitment": "processed" }]));
    other.subscribe("accountSubscribe", unique());
    node.block(&[node.transfer(key(50), SOL)]);
    assert_eq!(client.expect("accountNotification", id)["value"]["lamports"], SOL);
}

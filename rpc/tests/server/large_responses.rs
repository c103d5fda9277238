//! Tests that large RPC responses arrive in full, and use bounded server memory if the client stops reading.

use {
    crate::node::{Node, SOL, agent, key},
    base64::{Engine, prelude::BASE64_STANDARD},
    serde_json::{Value, json},
    solana_account::Account,
    solana_message::VersionedMessage,
    std::{
        fs,
        io::{self, Read, Write},
        net::TcpStream,
    },
};

/// Starts a node on which `key(90)` has `bytes` of data.
fn node_with_account(bytes: usize) -> Node {
    let account = Account { lamports: 1_000 * SOL, data: vec![1; bytes], owner: key(91), ..Account::default() };
    Node::start_alpenglow(|genesis| _ = genesis.accounts.insert(key(90), account))
}

fn call(id: usize, copies: usize) -> Value {
    json!({ "jsonrpc": "2.0", "id": id, "method": "getMultipleAccounts", "params": [vec![key(90).to_string(); copies]] })
}

fn peak_kilobytes() -> u64 {
    let status = fs::read_to_string("/proc/self/status").unwrap();
    status.lines().find_map(|line| line.strip_prefix("VmHWM:")?.trim().strip_suffix(" kB")?.parse().ok()).unwrap()
}

#[test]
fn a_large_batch_arrives_whole_with_and_without_the_fast_path() {
    let (node, agent) = (node_with_account(30_000), agent());
    let notification = json!({ "jsonrpc": "2.0", "method": "getSlot" });
    let batch = json!([call(0, 1), call(1, 9), call(2, 0), call(3, 20), notification]).to_string();
    for header in ["x-other", "x-other", "origin", "origin"] {
        let request = agent.post(format!("http://{}/", node.address)).header("content-type", "application/json");
        let text = request.header(header, "x").send(&batch).unwrap().body_mut().read_to_string().unwrap();
        let responses: Vec<Value> = serde_json::from_str(&text).unwrap();
        let values = responses.iter().map(|response| response["result"]["value"].as_array().unwrap());
        assert!(values.clone().map(Vec::len).eq([1, 9, 0, 20]) && text.ends_with("]\n"));
        assert!(values.flatten().all(|account| account["data"][0] == "AQEB".repeat(10_000)));
    }
}

#[test]
fn unread_batches_hold_one_response_each() {
    let node = node_with_account(131_097);
    let (before, batch) = (peak_kilobytes(), Value::from_iter((0..10).map(|id| call(id, 100))).to_string());
    let ask_and_stop_reading = |header: &str| {
        let mut stream = TcpStream::connect(node.address).unwrap();
        let head = format!("POST / HTTP/1.1\r\n{header}: x\r\ncontent-type: application/json\r\ncontent-length");
        write!(stream, "{head}: {}\r\n\r\n{batch}", batch.len()).unwrap();
        stream.read_exact(&mut [0]).unwrap();
        stream
    };
    let unread = ["x-other", "origin", "x-other", "origin"].map(ask_and_stop_reading);
    assert_eq!(node.result("getSlot", json!([])), 0);
    // Each whole batch has 175 MB.
    let grown = peak_kilobytes() - before;
    assert!(grown < 120_000, "{grown} kB");
    drop(unread);
}

/// Returns the length of a response that must have a result, without keeping it in memory.
fn result_len(node: &Node, request: &Value) -> u64 {
    let post = agent().post(format!("http://{}/", node.address)).header("content-type", "application/json");
    let mut body = post.send(request.to_string()).unwrap().into_body().into_reader();
    let mut start = [0; 100];
    body.read_exact(&mut start).unwrap();
    assert!(start.starts_with(br#"{"jsonrpc":"2.0","result""#), "{}", String::from_utf8_lossy(&start));
    100 + io::copy(&mut body, &mut io::sink()).unwrap()
}

#[test]
fn ten_accounts_of_the_largest_size_arrive_in_one_response() {
    let node = node_with_account(10 << 20);
    assert!(result_len(&node, &call(0, 10)) > 10 * (10 << 20) / 3 * 4);
}

#[test]
fn a_simulation_returns_more_account_data_than_a_transaction_can_load() {
    let node = node_with_account(4 << 20);
    let mut transaction = node.transfer(key(50), SOL);
    let VersionedMessage::Legacy(message) = &mut transaction.message else { panic!("not a legacy message") };
    message.account_keys.extend((60..80).map(key));
    let text = BASE64_STANDARD.encode(wincode::serialize(&transaction).unwrap());
    let addresses = |copies| json!({ "addresses": vec![key(90).to_string(); copies] });
    let params = |copies| json!([text, { "encoding": "base64", "accounts": addresses(copies) }]);
    assert_eq!(node.result("simulateTransaction", params(1))["value"]["accounts"][0]["space"], 4 << 20);
    let request = json!({ "jsonrpc": "2.0", "id": 0, "method": "simulateTransaction", "params": params(17) });
    assert!(result_len(&node, &request) > 17 * (4 << 20) / 3 * 4);
}

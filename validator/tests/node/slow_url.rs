//! Tests that a slow RPC node at `--url` does not make commands report a healthy vote history as behind the chain.

use {
    serde_json::{Value, json},
    std::{
        fs,
        io::{self, Read, Write},
        net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream},
        thread,
        time::{Duration, Instant},
    },
    tandem_admin::rpc_client::RpcClient,
    tandem_lab::harness::Bench,
};

#[test]
fn votes_that_land_during_a_check_do_not_make_the_vote_history_look_outdated() {
    let bench = Bench::new(env!("CARGO_BIN_EXE_validator"));
    bench.make_genesis("ledger", "");
    let node = SocketAddr::from((Ipv4Addr::LOCALHOST, bench.port(40)));
    let mut process = bench.start(&format!("--gossip-port {} --rpc-port {}", bench.port(0), node.port()));
    process.wait_until("a vote is on chain", || last_vote(&RpcClient::new(node)) > Some(0));
    let url = format!("--url http://{}", start_slow_proxy(node));

    for command in ["doctor", "vote-history verify --identity @i.json"] {
        let found = finding(&bench, &format!("-l @ledger {command} {url}"), "chain").expect("a comparison");
        assert_eq!(found["verdict"], "ok", "{command}: {found}");
    }

    // Nothing listens on this port of the test, which says nothing about the vote account.
    let subject = format!("vote account {}", bench.status().unwrap().vote_account.unwrap());
    let doctor = format!("-l @ledger doctor --url http://127.0.0.1:{}", bench.port(50));
    assert_eq!(finding(&bench, &doctor, &subject).unwrap()["fact"], "not read");
}

#[test]
fn doctor_checks_the_vote_history_of_a_node_that_has_only_the_genesis_archive() {
    let bench = Bench::new(env!("CARGO_BIN_EXE_validator"));
    bench.make_genesis("ledger", "--alpenglow");
    let doctor =
        format!("-l @ledger doctor -i @i.json --vote-account @v.json --entrypoint 127.0.0.1:{}", bench.port(0));
    fs::remove_file(bench.path("ledger/genesis.bin")).unwrap();
    assert_eq!(finding(&bench, &doctor, "vote history"), None);
    assert!(finding(&bench, &doctor, "record").is_some());
    fs::remove_file(bench.path("ledger/genesis.tar.bz2")).unwrap();
    assert_eq!(finding(&bench, &doctor, "vote history").unwrap()["fact"], "not checked");
}

/// Runs a diagnostic command and returns its finding on `subject`, even if other checks make the command fail.
fn finding(bench: &Bench, command: &str, subject: &str) -> Option<Value> {
    let output = bench.run(&format!("{command} --output json"));
    let report: Value = serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{command}: {output:?}"));
    report["findings"].as_array().unwrap().iter().find(|finding| finding["subject"] == subject).cloned()
}

fn last_vote(rpc: &RpcClient) -> Option<u64> {
    rpc.call::<Value>("getVoteAccounts", json!([])).ok()?["current"][0]["lastVote"].as_u64()
}

/// Starts a proxy that holds each `getVoteAccounts` back until a vote has landed that was cast after the request.
fn start_slow_proxy(node: SocketAddr) -> SocketAddr {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let address = listener.local_addr().unwrap();
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            thread::spawn(move || forward(client, node));
        }
    });
    address
}

fn forward(mut client: TcpStream, node: SocketAddr) -> io::Result<()> {
    let mut server = TcpStream::connect(node)?;
    let (mut from_server, mut to_client) = (server.try_clone()?, client.try_clone()?);
    thread::spawn(move || io::copy(&mut from_server, &mut to_client).and_then(|_| to_client.shutdown(Shutdown::Both)));
    let mut buffer = [0; 4_096];
    while let len @ 1.. = client.read(&mut buffer)? {
        if String::from_utf8_lossy(&buffer[..len]).contains("getVoteAccounts") {
            wait_for_a_new_vote(&RpcClient::new(node));
        }
        server.write_all(&buffer[..len])?;
    }
    server.shutdown(Shutdown::Both)
}

/// Waits for a new vote to land, but at most 5 s, so that the RPC request that the proxy delays does not time out.
fn wait_for_a_new_vote(rpc: &RpcClient) {
    let started = Instant::now();
    let tip: u64 = rpc.call("getSlot", json!([{ "commitment": "processed" }])).unwrap_or_default();
    while last_vote(rpc) <= Some(tip + 1) && started.elapsed() < Duration::from_secs(5) {
        thread::sleep(Duration::from_millis(50));
    }
}

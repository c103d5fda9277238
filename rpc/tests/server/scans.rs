//! Scans of a store that is too large to read to its end: they delay no other method, and end with their clients.

use {
    crate::node::{Node, key},
    serde_json::json,
    solana_account::AccountSharedData,
    std::{
        io::Write,
        net::TcpStream,
        sync::{
            Arc,
            atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst},
        },
        thread,
        time::{Duration, Instant},
    },
    tandem_accounts::{Accounts, Batch, FrozenAccounts, Keys, MemoryStore, RootedStore, StoreError, Visit},
    tandem_rpc::SCANS_RUNNING_MAX,
    tandem_types::{Pubkey, Slot},
};

/// Has no index by owner. While `is_endless` is set, a scan gets one account a millisecond for ever.
#[derive(Default)]
struct EndlessStore {
    accounts: MemoryStore,
    is_endless: AtomicBool,
    begun: AtomicUsize,
    ended: AtomicUsize,
}

impl RootedStore for EndlessStore {
    fn for_each(&self, visit: &mut Visit<'_>) {
        if !self.is_endless.load(SeqCst) {
            return self.accounts.for_each(visit);
        }
        self.begun.fetch_add(1, SeqCst);
        while visit(&key(200), &AccountSharedData::new(1, 0, &key(201)), 0).is_continue() {
            thread::sleep(Duration::from_millis(1));
        }
        self.ended.fetch_add(1, SeqCst);
    }

    fn keys_of(&self, _: &Pubkey) -> Option<Keys<'_>> {
        None
    }

    fn load(&self, pubkey: &Pubkey) -> Option<(AccountSharedData, Slot)> {
        self.accounts.load(pubkey)
    }

    fn commit(&self, batch: &Batch<'_>) -> Result<(), StoreError> {
        self.accounts.commit(batch)
    }

    fn note(&self, name: &str) -> Result<Option<Vec<u8>>, StoreError> {
        self.accounts.note(name)
    }

    fn frozen(&self) -> Box<dyn FrozenAccounts> {
        self.accounts.frozen()
    }

    fn len(&self) -> usize {
        self.accounts.len()
    }

    fn check(&self) -> Result<(), &StoreError> {
        Ok(())
    }

    fn is_durable(&self) -> bool {
        false
    }
}

fn start() -> (Arc<EndlessStore>, Node) {
    let store = Arc::new(EndlessStore::default());
    let node = Node::start_over(Accounts::over(store.clone()));
    store.is_endless.store(true, SeqCst);
    (store, node)
}

fn post(headers: &str, method: &str, params: serde_json::Value) -> String {
    let body = json!({ "jsonrpc": "2.0", "id": 1, "method": method, "params": params }).to_string();
    let length = body.len();
    format!("POST / HTTP/1.1\r\nContent-Type: application/json\r\n{headers}Content-Length: {length}\r\n\r\n{body}")
}

fn send(node: &Node, request: &str) -> TcpStream {
    let mut stream = TcpStream::connect(node.address).unwrap();
    stream.write_all(request.as_bytes()).unwrap();
    stream
}

fn wait_until(what: &str, holds: impl Fn() -> bool) {
    let started = Instant::now();
    while !holds() {
        assert!(started.elapsed() < Duration::from_secs(20), "not so: {what}");
        thread::sleep(Duration::from_millis(5));
    }
}

#[test]
fn every_scan_ends_when_its_client_leaves() {
    let (store, node) = start();
    let owner = key(7).to_string();
    let by_program = json!({ "programId": "TokenkegQfeZyiNwAJbNbGKPFXCWuBvf9Ss623VQ5DA" });
    let requests = [
        post("", "getProgramAccounts", json!([owner])),
        // This header sends the request through the HTTP library instead of the server's own fast path.
        post("Origin: http://wallet.example\r\n", "getProgramAccounts", json!([owner])),
        post("", "getLargestAccounts", json!([])),
        post("", "getSupply", json!([])),
        post("", "getTokenAccountsByOwner", json!([owner, by_program])),
        post("", "getTokenAccountsByDelegate", json!([owner, by_program])),
        "GET /v0/circulating-supply HTTP/1.1\r\n\r\n".to_owned(),
    ];
    for (before, request) in requests.iter().enumerate() {
        let client = send(&node, request);
        wait_until(&format!("a scan begins for {request}"), || store.begun.load(SeqCst) == before + 1);
        drop(client);
        wait_until(&format!("the scan ends for {request}"), || store.ended.load(SeqCst) == before + 1);
    }
}

#[test]
fn waiting_scans_hold_no_thread_and_other_methods_are_answered() {
    let (store, node) = start();
    let request = post("", "getProgramAccounts", json!([key(7).to_string()]));
    let clients: Vec<TcpStream> = (0..40).map(|_| send(&node, &request)).collect();
    wait_until("all turns are taken", || store.begun.load(SeqCst) >= SCANS_RUNNING_MAX);
    assert!(node.result("getVoteAccounts", json!([]))["current"].is_array());
    assert_eq!(store.begun.load(SeqCst), SCANS_RUNNING_MAX);
    store.is_endless.store(false, SeqCst);
    drop(clients);
    let stakes =
        node.result("getProgramAccounts", json!([solana_sdk_ids::stake::id().to_string(), { "encoding": "base64" }]));
    assert!(stakes.as_array().unwrap().iter().any(|found| found["pubkey"] == node.stake.to_string()));
    wait_until("all scans have ended", || store.ended.load(SeqCst) == SCANS_RUNNING_MAX);
}

//! Tests that a slow RPC account scan or read does not block other calls or the rooting of slots, returns the accounts
//! of a single slot, and stops when its client disconnects.

use {
    crate::node::{Node, SOL, key},
    serde_json::json,
    solana_account::AccountSharedData,
    std::{
        io::Write,
        net::TcpStream,
        sync::{
            Arc, Barrier, Mutex,
            atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst},
        },
        thread,
        time::{Duration, Instant},
    },
    tandem_accounts::{
        AccountIndex, Accounts, Batch, FrozenAccounts, IndexKind, Keys, MemoryStore, OwnerFilter, RootedStore,
        Selection, StoreError, Visitor,
    },
    tandem_rpc::SCANS_RUNNING_MAX,
    tandem_types::{Pubkey, Slot},
};

/// An accounts store that indexes only mints. While `is_endless` is set, scans yield an account each ms for ever.
#[derive(Default)]
struct EndlessStore {
    accounts: MemoryStore,
    is_endless: AtomicBool,
    begun: AtomicUsize,
    ended: Arc<AtomicUsize>,
    /// An account whose next read waits twice at the barrier, so that a test can act in the middle of that read.
    pause: Mutex<Option<(Pubkey, Arc<Barrier>)>>,
}

struct EndlessAccounts(Arc<AtomicUsize>);

impl FrozenAccounts for EndlessAccounts {
    fn for_each_after(&self, _: Option<Slot>, visit: &mut Visitor<'_>) -> Result<(), StoreError> {
        while visit(&key(200), &AccountSharedData::new(1, 0, &key(201)), 0).is_continue() {
            thread::sleep(Duration::from_millis(1));
        }
        Ok(())
    }

    fn len(&self) -> usize {
        usize::MAX
    }
}

impl Drop for EndlessAccounts {
    fn drop(&mut self) {
        self.0.fetch_add(1, SeqCst);
    }
}

impl RootedStore for EndlessStore {
    fn for_each(&self, visit: &mut Visitor<'_>) {
        self.accounts.for_each(visit);
    }

    fn keys_of(&self, _: &Pubkey) -> Option<Keys<'_>> {
        None
    }

    fn candidates(&self, selection: &Selection, _: usize) -> Option<Keys<'_>> {
        selection.token_mint.map(|_| Box::new(std::iter::empty()) as Keys<'_>)
    }

    fn load(&self, pubkey: &Pubkey) -> Option<(AccountSharedData, Slot)> {
        let pause = self.pause.lock().unwrap().take_if(|(key, _)| key == pubkey);
        if let Some((_, barrier)) = pause {
            barrier.wait();
            barrier.wait();
        }
        self.accounts.load(pubkey)
    }

    fn commit(&self, batch: &Batch<'_>) -> Result<(), StoreError> {
        self.accounts.commit(batch)
    }

    fn note(&self, name: &str) -> Result<Option<Vec<u8>>, StoreError> {
        self.accounts.note(name)
    }

    fn frozen(&self) -> Box<dyn FrozenAccounts> {
        if !self.is_endless.load(SeqCst) {
            return self.accounts.frozen();
        }
        self.begun.fetch_add(1, SeqCst);
        Box::new(EndlessAccounts(self.ended.clone()))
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
    let index = AccountIndex { by: [IndexKind::TokenMint].into(), keys: OwnerFilter::AllBut([].into()) };
    let node = Node::start_over(Accounts::over(store.clone()), index);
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
    let holders = node.result("getTokenLargestAccounts", json!(["So11111111111111111111111111111111111111112"]));
    assert_eq!(holders["value"], json!([]), "an indexed request needs no turn");
    assert_eq!(store.begun.load(SeqCst), SCANS_RUNNING_MAX);
    store.is_endless.store(false, SeqCst);
    drop(clients);
    let stakes =
        node.result("getProgramAccounts", json!([solana_sdk_ids::stake::id().to_string(), { "encoding": "base64" }]));
    assert!(stakes.as_array().unwrap().iter().any(|found| found["pubkey"] == node.stake.to_string()));
    wait_until("all scans have ended", || store.ended.load(SeqCst) == SCANS_RUNNING_MAX);
}

#[test]
fn roots_between_two_reads_of_a_request_neither_wait_nor_show() {
    for commitment in ["finalized", "processed"] {
        let ((store, node), barrier) = (start(), Arc::new(Barrier::new(2)));
        let pay = || {
            let bank = node.block(&[node.transfer(key(50), SOL), node.transfer(key(51), SOL)]);
            node.confirm(&bank);
            node.finalize(&bank);
        };
        pay();
        *store.pause.lock().unwrap() = Some((key(99), barrier.clone()));
        let keys = [50, 99, 51].map(|byte| key(byte).to_string());
        let answer = thread::scope(|scope| {
            let ask = || node.result("getMultipleAccounts", json!([keys, { "commitment": commitment }]));
            let asking = scope.spawn(ask);
            barrier.wait();
            (0..3).for_each(|_| pay());
            barrier.wait();
            asking.join().unwrap()
        });
        let seen = [&answer["context"]["slot"], &answer["value"][0]["lamports"], &answer["value"][2]["lamports"]];
        assert_eq!(seen, [1, SOL, SOL]);
    }
}

#[test]
fn only_the_requested_slice_counts_against_the_memory_limit() {
    let (node, sysvars) = (Node::start(), solana_sdk_ids::sysvar::id().to_string());
    assert_eq!(node.error("getProgramAccounts", json!([sysvars, { "encoding": "base64" }]))["code"], -32012);
    let config = json!({ "encoding": "base64", "dataSlice": { "offset": 30, "length": 20 } });
    let found = node.result("getProgramAccounts", json!([sysvars, config]));
    assert!(found.as_array().unwrap().len() > 5);
    for keyed in found.as_array().unwrap() {
        assert_eq!(keyed["account"], node.result("getAccountInfo", json!([keyed["pubkey"], config]))["value"]);
    }
}

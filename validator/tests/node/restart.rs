//! Repeatedly kills a single node with a file store at random moments. It must resume voting, never contradict a vote
//! or block that it has sent, and lose no finalized transfer.

mod download;

use {
    serde_json::{Value, json},
    std::{
        collections::BTreeMap,
        os::unix::process::ExitStatusExt,
        thread,
        time::{Duration, Instant},
    },
    tandem_admin::rpc_client::RpcClient,
    tandem_audit::{Auditor, RecordKind, read_log},
    tandem_env::exit::Failure,
    tandem_lab::harness::{Bench, ClusterSpec, LIMIT, NodeSpec, Process, Signal, Stake},
    tandem_status::NodeStatus,
    tandem_types::{Hash, Keypair, Pubkey, Signer, VersionedTransaction},
};

const KILLS: u32 = 20;
const FINAL_WITHIN: Duration = Duration::from_secs(60);

#[test]
fn twenty_kills_lose_nothing() {
    let node = Node::new();
    let mut process = node.run();
    process.wait_until("it confirms blocks", || node.slot("confirmed") > 2);

    let payer = Keypair::new();
    let recipient = Keypair::new().pubkey();
    node.airdrop(&mut process, &payer.pubkey());
    node.airdrop(&mut process, &recipient);
    let base = node.balance(&recipient, "finalized");

    // This maps each pending transfer's signature to its amount. The amounts count up, so all are distinct.
    let mut pending: BTreeMap<String, u64> = BTreeMap::new();
    let (mut finalized_total, mut number) = (0u64, 0u64);
    let mut random = SeededRng(0x5eed ^ u64::from(std::process::id()));
    println!("seed {:#x}", random.0);
    for kill in 1..=KILLS {
        let votes_before = node.votes();
        let until = Instant::now() + Duration::from_millis(350 + random.below(1_250));
        while Instant::now() < until {
            number += 1;
            if let Some(signature) = node.transfer(&payer, &recipient, number) {
                pending.insert(signature, number);
            }
            finalized_total += node.take_finalized(&mut pending);
            thread::sleep(Duration::from_millis(20));
        }
        node.survives_a_kill(&mut process, votes_before, &recipient, base, finalized_total);
        println!("kill {kill}: {} votes, {finalized_total} lamports final", node.votes());
    }

    // A slow machine may never root between kills, so let the last run finalize a transfer first.
    let until = Instant::now() + FINAL_WITHIN;
    while finalized_total == 0 && Instant::now() < until {
        thread::sleep(Duration::from_millis(100));
        finalized_total += node.take_finalized(&mut pending);
    }
    assert!(finalized_total > 0, "no transfer was ever finalized: the test tested nothing");
    node.survives_a_kill(&mut process, node.votes(), &recipient, base, finalized_total);
    let mut judge = Auditor::default();
    judge.add_machine(read_log(&node.bench.path("released")).expect("a release log"));
    let verdict = judge.verdict();
    assert!(verdict.clean(), "{verdict:?}");
    assert!(verdict.votes_checked > u64::from(KILLS), "{verdict:?}");
    assert!(verdict.shreds_checked > u64::from(KILLS), "{verdict:?}");
}

#[test]
fn when_all_were_restarted_a_standby_hears_of_the_cluster_within_seconds() -> Result<(), Failure> {
    // The standby's identity has never been claimed.
    let spec = ClusterSpec::new(crate::VALIDATOR).voter("voter", Stake::percent(90)).absent("idle", Stake::percent(10));
    let mut cluster = spec.node(NodeSpec::standby("standby", "idle").flags("--no-check-vote-account")).start()?;
    let tip = cluster.wait("standby", "followed the chain", |status| status.tip > 8)?.tip;
    ["voter", "standby"].into_iter().for_each(|node| cluster.kill(node));
    ["voter", "standby"].into_iter().try_for_each(|node| cluster.start(node))?;
    let follows = |status: &NodeStatus| status.caught_up && status.tip > tip + 16;
    cluster.wait_for("standby", "followed the chain again", Duration::from_secs(30), follows)?;
    cluster.finish()
}

/// On SIGBUS, which means an unreadable memory-mapped file, the node must log its accounts folder and be restartable.
#[test]
fn a_bus_error_names_the_accounts_folder_and_the_next_start_goes_on() {
    let node = Node::new();
    let mut process = node.run();
    process.wait_until("it votes", || node.votes() > 0);
    process.signal(Signal::BUS);
    assert_eq!(process.wait(LIMIT).unwrap().signal(), Some(Signal::BUS.as_raw()));
    let named = format!("the accounts index in {}", node.bench.path("ledger/accounts").display());
    assert!(process.log().contains(&named), "{}", process.log());

    let votes = node.votes();
    node.run().wait_until("it votes again", || node.votes() > votes);
}

/// The only validator of a test cluster, across all of its restarts.
struct Node {
    bench: Bench,
    rpc: RpcClient,
}

impl Node {
    fn new() -> Self {
        let bench = Bench::new(crate::VALIDATOR);
        bench.make_genesis("ledger", "");
        Self { rpc: bench.rpc(bench.port(40)), bench }
    }

    fn run(&self) -> Process {
        let ports = format!("--gossip-port {} --rpc-port {}", self.bench.port(0), self.bench.port(40));
        self.bench.start(&format!("--faucet-keypair @f.json --release-log @released {ports}"))
    }

    /// Kills and restarts the node, and asserts that it votes again and has kept the finalized transfers.
    fn survives_a_kill(
        &self,
        process: &mut Process,
        votes_before: usize,
        recipient: &Pubkey,
        base: u64,
        finalized: u64,
    ) {
        process.kill();
        *process = self.run();
        process.wait_until("it votes again", || self.votes() > votes_before);
        let balance = self.wait_for_balance(recipient, base + finalized);
        assert!(balance >= base + finalized, "{finalized} lamports were final, the balance is {balance} - {base}");
    }

    fn call(&self, method: &str, params: Value) -> Option<Value> {
        self.rpc.call(method, params).ok()
    }

    fn slot(&self, commitment: &str) -> u64 {
        self.call("getSlot", json!([{ "commitment": commitment }])).and_then(|slot| slot.as_u64()).unwrap_or_default()
    }

    fn balance(&self, account: &Pubkey, commitment: &str) -> u64 {
        let reply = self.call("getBalance", json!([account.to_string(), { "commitment": commitment }]));
        reply.and_then(|reply| reply["value"].as_u64()).unwrap_or_default()
    }

    /// Waits until the account's finalized balance reaches `wanted`. A restarted node must first root new blocks.
    fn wait_for_balance(&self, account: &Pubkey, wanted: u64) -> u64 {
        let deadline = Instant::now() + Duration::from_secs(60);
        loop {
            let balance = self.balance(account, "finalized");
            if balance >= wanted || Instant::now() > deadline {
                return balance;
            }
            thread::sleep(Duration::from_millis(100));
        }
    }

    fn airdrop(&self, process: &mut Process, account: &Pubkey) {
        self.call("requestAirdrop", json!([account.to_string(), 1_000_000_000_000u64])).expect("an airdrop");
        process.wait_until("an airdrop is final", || self.balance(account, "finalized") > 0);
    }

    fn transfer(&self, payer: &Keypair, to: &Pubkey, lamports: u64) -> Option<String> {
        let reply = self.call("getLatestBlockhash", json!([{ "commitment": "confirmed" }]))?;
        let blockhash: Hash = reply["value"]["blockhash"].as_str()?.parse().ok()?;
        let transfer = VersionedTransaction::from(solana_system_transaction::transfer(payer, to, lamports, blockhash));
        let bytes = bincode::serialize(&transfer).ok()?;
        let encoded = base64::Engine::encode(&base64::prelude::BASE64_STANDARD, bytes);
        let options = json!({ "encoding": "base64", "skipPreflight": true });
        self.call("sendTransaction", json!([encoded, options]))?.as_str().map(str::to_owned)
    }

    /// Removes the finalized transfers from `pending`, and returns their total lamports.
    fn take_finalized(&self, pending: &mut BTreeMap<String, u64>) -> u64 {
        let signatures: Vec<String> = pending.keys().take(256).cloned().collect();
        let Some(reply) = self.call("getSignatureStatuses", json!([signatures])) else { return 0 };
        let statuses = reply["value"].as_array().cloned().unwrap_or_default();
        signatures
            .iter()
            .zip(statuses)
            .filter(|(_, status)| status["confirmationStatus"] == "finalized" && status["err"].is_null())
            .filter_map(|(signature, _)| pending.remove(signature))
            .sum()
    }

    /// Returns the number of votes that the node has sent across all its restarts.
    fn votes(&self) -> usize {
        let records = read_log(&self.bench.path("released")).unwrap_or_default();
        records.iter().filter(|record| record.kind == RecordKind::AlpenglowVote).count()
    }
}

/// A small random number generator that derives the kill times from the printed seed.
struct SeededRng(u64);

impl SeededRng {
    fn below(&mut self, bound: u64) -> u64 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) % bound
    }
}

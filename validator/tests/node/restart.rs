//! A single node with the file store, killed with SIGKILL at random moments, again and again: it goes on voting, releases nothing
//! that contradicts what it released before, and loses no finalized transfer.

mod download;

use {
    serde_json::{Value, json},
    std::{
        collections::BTreeMap,
        fs, thread,
        time::{Duration, Instant},
    },
    tandem_admin::{rpc_client::RpcClient, status::NodeStatus},
    tandem_lab::harness::{Bench, Process, status},
    tandem_types::{Hash, Keypair, Pubkey, Signer, VersionedTransaction},
    tandem_witness::{Judge, RecordKind, read_log},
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

    // Transfers by signature; the amounts are powers apart from each other in no way but that each is one more.
    let mut pending: BTreeMap<String, u64> = BTreeMap::new();
    let (mut finalized_total, mut number) = (0u64, 0u64);
    let mut random = Seeded(0x5eed ^ u64::from(std::process::id()));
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

    // A slow machine is killed faster than it roots: the last run goes on until a transfer is final, and is killed then.
    let until = Instant::now() + FINAL_WITHIN;
    while finalized_total == 0 && Instant::now() < until {
        thread::sleep(Duration::from_millis(100));
        finalized_total += node.take_finalized(&mut pending);
    }
    assert!(finalized_total > 0, "no transfer was ever finalized: the test tested nothing");
    node.survives_a_kill(&mut process, node.votes(), &recipient, base, finalized_total);
    let mut judge = Judge::default();
    judge.add_machine(read_log(&node.bench.path("released")).expect("a release log"));
    let verdict = judge.verdict();
    assert!(verdict.clean(), "{verdict:?}");
    assert!(verdict.votes_checked > u64::from(KILLS), "{verdict:?}");
    assert!(verdict.shreds_checked > u64::from(KILLS), "{verdict:?}");
}

/// One voter has nine tenths of the stake; the identity of the other machine was never claimed, and stands by.
#[test]
fn when_all_were_restarted_a_standby_hears_of_the_cluster_within_seconds() {
    let bench = Bench::new(env!("CARGO_BIN_EXE_validator"));
    bench.text(
        "genesis -l @ledger --target-tick-duration 3125 --faucet-pubkey @f.json --bootstrap-validator @i.json @v.json @s.json \
         --bootstrap-validator @pair.json @pair-v.json @pair-s.json --bootstrap-validator-stake-lamports 9000000000000 \
         --bootstrap-validator-stake-lamports 1000000000000",
    );
    fs::create_dir_all(bench.path("standby")).expect("a folder");
    fs::copy(bench.path("ledger/genesis.bin"), bench.path("standby/genesis.bin")).expect("copied");
    tandem_identity::write_keypair_file(&Keypair::new(), &bench.path("own.json")).expect("a key");
    let start = || {
        let voter = bench.start(&format!("--gossip-port {} --allow-private-addr", bench.port(31)));
        let standby = bench.command(&format!(
            "-l @standby -i @own.json --authorized-voter @pair.json --vote-account @pair-v.json --no-check-vote-account \
             --entrypoint 127.0.0.1:{} --allow-private-addr --bind-address 127.0.0.1 --dynamic-port-range {}-{}",
            bench.port(31),
            bench.port(50),
            bench.port(80)
        ));
        (voter, bench.spawn("standby.log", standby))
    };
    // The cluster has gone on since that slot, and the standby with it.
    let follows = |since: u64| {
        let (voter, standby) = (bench.status(), status(&bench.path("standby")).ok());
        let is_near = |(voter, standby): (NodeStatus, NodeStatus)| {
            voter.tip > since + 8 && standby.caught_up && standby.tip + 8 > voter.tip
        };
        voter.zip(standby).is_some_and(is_near)
    };
    let (mut voter, mut standby) = start();
    standby.wait_until("it follows", || follows(0));
    let tip = bench.status().map_or(0, |status| status.tip);
    voter.kill();
    standby.kill();
    let (mut voter, mut standby) = start();
    let started = Instant::now();
    standby.wait_until("it follows again", || follows(tip));
    assert!(started.elapsed() < Duration::from_secs(30), "{:?}:\n{}", started.elapsed(), standby.log());
    voter.still_runs();
}

/// The only validator of a cluster of its own, whatever process it is at the moment.
struct Node {
    bench: Bench,
    rpc: RpcClient,
}

impl Node {
    fn new() -> Self {
        let bench = Bench::new(env!("CARGO_BIN_EXE_validator"));
        bench.make_genesis("ledger", "");
        Self { rpc: bench.rpc(bench.port(40)), bench }
    }

    fn run(&self) -> Process {
        let ports = format!("--gossip-port {} --rpc-port {}", self.bench.port(0), self.bench.port(40));
        self.bench.start(&format!("--faucet-keypair @f.json --release-log @released {ports}"))
    }

    /// After a kill and a start it votes on, and what was final still is.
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

    /// A restarted node's final block comes back with its next roots.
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

    /// Lamports of the transfers that have become final.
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

    /// Votes released so far, by all runs.
    fn votes(&self) -> usize {
        let records = read_log(&self.bench.path("released")).unwrap_or_default();
        records.iter().filter(|record| record.kind == RecordKind::Ballot).count()
    }
}

/// A small generator: the moments of the kills, by the printed seed.
struct Seeded(u64);

impl Seeded {
    fn below(&mut self, bound: u64) -> u64 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) % bound
    }
}

//! A steady stream of transactions through JSON-RPC, each followed until it is finalized.

use {
    super::{REPORT_EVERY, interrupt},
    base64::{Engine, prelude::BASE64_STANDARD},
    serde::Serialize,
    serde_json::{Value, json},
    solana_instruction::Instruction,
    solana_transaction::Transaction,
    std::{
        collections::VecDeque,
        sync::{
            Arc, Mutex, MutexGuard,
            atomic::{AtomicBool, Ordering},
        },
        thread::{self, JoinHandle},
        time::{Duration, Instant},
    },
    tandem_admin::rpc_client::{RpcClient, RpcError},
    tandem_env::exit::Failure,
    tandem_types::{Hash, Keypair, Pubkey, Signer, VersionedTransaction},
};

#[derive(Clone, Default, Debug, Serialize)]
pub struct TransferCounts {
    pub sent: u64,
    pub confirmed: u64,
    pub finalized: u64,
    /// The transfers that were finalized with an error.
    pub failed: u64,
    /// The transfers that the node accepted, and that expired without being finalized.
    pub lost: u64,
    /// The transfers that were neither finalized nor expired at the end of the run.
    pub open: u64,
    /// The transfers for which `sendTransaction` failed, so that a client would know to retry.
    pub refused: u64,
}

/// The kinds of transaction that the load sends.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Work {
    Transfers,
    /// Transfers alternate with calls of the memo program.
    WithPrograms,
}

/// A generator of transactions, which runs until `finish` is called.
pub struct Load {
    shared: Arc<Shared>,
    threads: Vec<JoinHandle<()>>,
}

struct Shared {
    rpc: RpcClient,
    stop_sending: AtomicBool,
    stop: AtomicBool,
    counts: Mutex<TransferCounts>,
    pending: Mutex<VecDeque<PendingTransfer>>,
}

struct PendingTransfer {
    signature: String,
    last_valid_height: u64,
    confirmed: bool,
}

#[derive(Clone, Copy)]
struct Blockhash {
    hash: Hash,
    last_valid_height: u64,
    since: Instant,
}

/// The number of payers, which take turns so that the transfers do not all debit one account.
const PAYERS: usize = 8;
/// How often the load generator fetches a new blockhash, so that each transfer has nearly a minute left to land.
const BLOCKHASH_AGE_MAX: Duration = Duration::from_secs(2);
const AIRDROP_TIME_MAX: Duration = Duration::from_secs(60);

impl Load {
    /// Gives the payers their first lamports by airdrop, then sends `per_second` transfers a second.
    pub fn start(rpc: RpcClient, per_second: u32) -> Result<Self, Failure> {
        Self::start_with(rpc, per_second, Work::Transfers)
    }

    /// Funds the payers by airdrop, then sends `per_second` transactions of the kind `work` each second.
    pub fn start_with(rpc: RpcClient, per_second: u32, work: Work) -> Result<Self, Failure> {
        let payers: Vec<Keypair> = (0..PAYERS).map(|_| Keypair::new()).collect();
        let recipient = Keypair::new().pubkey();
        let accounts: Vec<Pubkey> = payers.iter().map(Signer::pubkey).chain([recipient]).collect();
        airdrop(&rpc, &accounts)?;
        let shared = Arc::new(Shared {
            rpc,
            stop_sending: AtomicBool::new(false),
            stop: AtomicBool::new(false),
            counts: Mutex::default(),
            pending: Mutex::default(),
        });
        let sender = {
            let shared = shared.clone();
            thread::Builder::new()
                .name("load-send".into())
                .spawn(move || shared.send(&payers, &recipient, per_second, work))
        };
        let watcher = {
            let shared = shared.clone();
            thread::Builder::new().name("load-watch".into()).spawn(move || shared.watch())
        };
        let threads = [sender, watcher].into_iter().collect::<Result<_, _>>().map_err(Failure::failed)?;
        Ok(Self { shared, threads })
    }

    /// Stops sending, waits up to the given time until every transfer is finalized or expired, and returns the counts.
    /// Calls `progress` every few seconds with the number of pending transfers.
    pub fn finish(mut self, wait_max: Duration, progress: impl Fn(&TransferCounts, usize)) -> TransferCounts {
        self.shared.stop_sending.store(true, Ordering::Relaxed);
        let deadline = Instant::now() + wait_max;
        let mut logged_at = Instant::now();
        loop {
            let pending = lock(&self.shared.pending).len();
            if pending == 0 || Instant::now() >= deadline || interrupt::interrupted() {
                break;
            }
            if logged_at.elapsed() >= REPORT_EVERY {
                logged_at = Instant::now();
                progress(&lock(&self.shared.counts).clone(), pending);
            }
            thread::sleep(Duration::from_millis(100));
        }
        self.shared.stop.store(true, Ordering::Relaxed);
        for thread in self.threads.drain(..) {
            // A thread that panicked has already been reported by the panic hook.
            let _ = thread.join();
        }
        let mut counts = lock(&self.shared.counts).clone();
        counts.open = lock(&self.shared.pending).len() as u64;
        counts
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        self.shared.stop_sending.store(true, Ordering::Relaxed);
        self.shared.stop.store(true, Ordering::Relaxed);
    }
}

fn airdrop(rpc: &RpcClient, accounts: &[Pubkey]) -> Result<(), Failure> {
    for account in accounts {
        rpc.call::<String>("requestAirdrop", json!([account.to_string(), AIRDROP_LAMPORTS]))
            .map_err(|error| Failure::failed(format!("airdrop: {error}")))?;
    }
    let started = Instant::now();
    let mut logged_at = started;
    for (index, account) in accounts.iter().enumerate() {
        while !has_lamports(rpc, account) {
            if started.elapsed() > AIRDROP_TIME_MAX {
                return Err(Failure::failed(format!(
                    "the airdrop to {account} was not confirmed within {AIRDROP_TIME_MAX:?}"
                )));
            }
            if logged_at.elapsed() >= REPORT_EVERY {
                logged_at = Instant::now();
                println!(
                    "  {index} of {} airdrops are confirmed ({:.0} s)",
                    accounts.len(),
                    started.elapsed().as_secs_f64()
                );
            }
            interrupt::pause(Duration::from_millis(100))?;
        }
    }
    Ok(())
}

fn has_lamports(rpc: &RpcClient, account: &Pubkey) -> bool {
    let params = json!([account.to_string(), { "commitment": "confirmed" }]);
    let balance: Result<Value, RpcError> = rpc.call("getBalance", params);
    balance.is_ok_and(|balance| balance["value"].as_u64().unwrap_or_default() > 0)
}

impl Shared {
    fn send(&self, payers: &[Keypair], recipient: &Pubkey, per_second: u32, work: Work) {
        let pause = Duration::from_secs(1) / per_second.max(1);
        let mut next = Instant::now();
        let mut blockhash: Option<Blockhash> = None;
        for (number, payer) in (0u64..).zip(payers.iter().cycle()) {
            thread::sleep(next.saturating_duration_since(Instant::now()));
            if self.stop_sending.load(Ordering::Relaxed) {
                return;
            }
            // After a stall, at most one second of transactions is made up for.
            next = (next + pause).max(Instant::now().checked_sub(Duration::from_secs(1)).unwrap_or(next));
            if blockhash.is_none_or(|known| known.since.elapsed() > BLOCKHASH_AGE_MAX) {
                blockhash = self.latest_blockhash().or(blockhash);
            }
            let Some(blockhash) = blockhash else { continue };
            // The number makes the transactions of one payer and blockhash distinct.
            let transaction = match work {
                Work::WithPrograms if number.is_multiple_of(2) => memo(payer, number, blockhash.hash),
                Work::Transfers | Work::WithPrograms => {
                    solana_system_transaction::transfer(payer, recipient, 1 + number, blockhash.hash)
                }
            };
            self.submit(&VersionedTransaction::from(transaction), blockhash.last_valid_height);
        }
    }

    fn latest_blockhash(&self) -> Option<Blockhash> {
        let reply: Value = self.rpc.call("getLatestBlockhash", json!([{ "commitment": "confirmed" }])).ok()?;
        let value = &reply["value"];
        Some(Blockhash {
            hash: value["blockhash"].as_str()?.parse().ok()?,
            last_valid_height: value["lastValidBlockHeight"].as_u64()?,
            since: Instant::now(),
        })
    }

    fn submit(&self, transaction: &VersionedTransaction, last_valid_height: u64) {
        let Ok(bytes) = bincode::serialize(transaction) else { return };
        let options = json!({ "encoding": "base64", "skipPreflight": true });
        match self.rpc.call::<String>("sendTransaction", json!([BASE64_STANDARD.encode(bytes), options])) {
            Ok(signature) => {
                lock(&self.counts).sent += 1;
                lock(&self.pending).push_back(PendingTransfer { signature, last_valid_height, confirmed: false });
            }
            Err(_) => lock(&self.counts).refused += 1,
        }
    }

    fn watch(&self) {
        while !self.stop.load(Ordering::Relaxed) {
            thread::sleep(Duration::from_millis(200));
            // The height is read first, so a transfer that is then not finalized is in no block up to this height.
            let finalized_height: u64 =
                self.rpc.call("getBlockHeight", json!([{ "commitment": "finalized" }])).unwrap_or_default();
            let signatures: Vec<String> = lock(&self.pending).iter().map(|pending| pending.signature.clone()).collect();
            for batch in signatures.chunks(SIGNATURES_MAX) {
                let Ok(reply) = self.rpc.call::<Value>("getSignatureStatuses", json!([batch])) else { break };
                let Some(statuses) = reply["value"].as_array() else { break };
                self.note(batch, statuses, finalized_height);
            }
        }
    }

    fn note(&self, batch: &[String], statuses: &[Value], finalized_height: u64) {
        let mut pending = lock(&self.pending);
        let mut counts = lock(&self.counts);
        for (signature, status) in batch.iter().zip(statuses) {
            let Some(position) = pending.iter().position(|pending| pending.signature == *signature) else { continue };
            let level = status["confirmationStatus"].as_str().unwrap_or_default();
            if matches!(level, "confirmed" | "finalized") && !pending[position].confirmed {
                pending[position].confirmed = true;
                counts.confirmed += 1;
            }
            let lost = level != "finalized" && finalized_height > pending[position].last_valid_height;
            if level == "finalized" {
                counts.finalized += 1;
                counts.failed += u64::from(!status["err"].is_null());
            }
            counts.lost += u64::from(lost);
            if lost || level == "finalized" {
                pending.remove(position);
            }
        }
    }
}

/// Returns a memo transaction, which exercises the SBPF virtual machine.
fn memo(payer: &Keypair, number: u64, blockhash: Hash) -> Transaction {
    let instruction = Instruction::new_with_bytes(MEMO, number.to_string().as_bytes(), Vec::new());
    Transaction::new_signed_with_payer(&[instruction], Some(&payer.pubkey()), &[payer], blockhash)
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
}

/// The memo program, which every development genesis has.
const MEMO: Pubkey = Pubkey::from_str_const("MemoSq4gqABAXKb96qnH8TysNcWxMyWCqXgDLGmfcHr");
const AIRDROP_LAMPORTS: u64 = 1_000_000_000_000;
/// The most signatures per `getSignatureStatuses` call (agave's `MAX_GET_SIGNATURE_STATUSES_QUERY_ITEMS`).
const SIGNATURES_MAX: usize = 256;

#[cfg(test)]
mod tests {
    use super::*;

    fn shared(signatures: &[&str]) -> Shared {
        let pending = |signature: &&str| PendingTransfer {
            signature: (*signature).to_owned(),
            last_valid_height: 200,
            confirmed: false,
        };
        Shared {
            rpc: RpcClient::new(([127, 0, 0, 1], 1).into()),
            stop_sending: AtomicBool::new(true),
            stop: AtomicBool::new(true),
            counts: Mutex::default(),
            pending: Mutex::new(signatures.iter().map(pending).collect()),
        }
    }

    #[test]
    fn a_transfer_is_followed_until_it_is_finalized_or_cannot_be() {
        let batch = ["a", "b", "c", "d"].map(str::to_owned);
        let shared = shared(&["a", "b", "c", "d"]);
        let status = |level: &str| json!({ "confirmationStatus": level, "err": null });
        shared.note(&batch, &[status("processed"), status("confirmed"), Value::Null, status("finalized")], 200);
        shared.note(&batch, &[status("confirmed"), status("confirmed"), Value::Null], 200);
        {
            let counts = lock(&shared.counts);
            assert_eq!((counts.confirmed, counts.finalized, counts.lost), (3, 1, 0), "at height 200 it may still come");
        }
        let failed = json!({ "confirmationStatus": "finalized", "err": "AccountInUse" });
        shared.note(&batch, &[status("finalized"), failed, Value::Null], 201);
        let counts = lock(&shared.counts);
        assert_eq!((counts.confirmed, counts.finalized, counts.failed, counts.lost), (3, 3, 1, 1));
        assert!(lock(&shared.pending).is_empty());
    }
}

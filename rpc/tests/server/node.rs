//! A test node: an in-memory chain of banks with an RPC server on top.

use {
    arc_swap::ArcSwap,
    serde_json::{Value, json},
    solana_account::Account,
    std::{
        net::{Ipv4Addr, SocketAddr},
        sync::{
            Arc, Mutex,
            atomic::{AtomicU8, Ordering},
        },
    },
    tandem_accounts::Accounts,
    tandem_bank::{Bank, VerifyMode},
    tandem_chain::{BlockRecord, ChainEvent, ChainView, History, ObservedVote, ReceivedSignatures, TransactionRecord},
    tandem_genesis::{DevelopmentGenesis, GenesisConfig, ValidatorSpec, bls_pubkey},
    tandem_rpc::{
        AccountIndex, Context, Files, Health, Limits, PubsubConfig, RpcServer, Scans, Submission, SubmitError,
    },
    tandem_types::{Hash, Keypair, Pubkey, Signer, VersionedTransaction},
    tempfile::TempDir,
    tokio::{runtime::Runtime, sync::broadcast},
};

pub const SOL: u64 = 1_000_000_000;
pub const SUBSCRIPTIONS_MAX: usize = 3_000;

pub struct Node {
    runtime: Runtime,
    server: Option<RpcServer>,
    pub address: SocketAddr,
    pub chain: Arc<ArcSwap<ChainView>>,
    pub history: Arc<History>,
    pub events: broadcast::Sender<ChainEvent>,
    pub arrivals: broadcast::Sender<Arc<ReceivedSignatures>>,
    pub votes: broadcast::Sender<Arc<ObservedVote>>,
    pub health: Arc<Mutex<Health>>,
    pub submitted: Arc<Mutex<Vec<Submission>>>,
    pub faucet: Keypair,
    pub identity: Pubkey,
    pub vote: Pubkey,
    pub stake: Pubkey,
    /// The folder with the genesis and the snapshot archives.
    pub folder: TempDir,
}

impl Node {
    /// Starts a server on a chain that has only the finalized slot 0.
    pub fn start() -> Self {
        Self::start_with(PubsubConfig { blocks: false, votes: false }, AccountIndex::default())
    }

    pub fn start_with(pubsub: PubsubConfig, account_index: AccountIndex) -> Self {
        Self::start_from(pubsub, account_index, false, Accounts::new(), |_| {})
    }

    /// Starts a test node that stores its accounts in `accounts`, which must be empty.
    pub fn start_over(accounts: Accounts, account_index: AccountIndex) -> Self {
        Self::start_from(PubsubConfig { blocks: false, votes: false }, account_index, false, accounts, |_| {})
    }

    /// Starts a test node that runs Alpenglow. `change` edits the default test genesis first.
    pub fn start_alpenglow(change: impl FnOnce(&mut GenesisConfig)) -> Self {
        Self::start_from(
            PubsubConfig { blocks: false, votes: false },
            AccountIndex::default(),
            true,
            Accounts::new(),
            change,
        )
    }

    fn start_from(
        pubsub: PubsubConfig,
        account_index: AccountIndex,
        alpenglow: bool,
        accounts: Accounts,
        change: impl FnOnce(&mut GenesisConfig),
    ) -> Self {
        let (faucet, identity, vote, stake) = (Keypair::new_from_array([1; 32]), key(10), key(11), key(12));
        let spec = ValidatorSpec {
            identity,
            vote,
            stake,
            lamports: 500 * SOL,
            stake_lamports: 1_000 * SOL,
            bls: Some(bls_pubkey(&faucet).unwrap()),
        };
        let genesis = DevelopmentGenesis {
            slots_per_epoch: 64,
            alpenglow,
            ..DevelopmentGenesis::new(1_700_000_000, faucet.pubkey(), 1_000_000 * SOL, vec![spec])
        };
        let mut genesis = genesis.build().unwrap();
        genesis.config.accounts.insert(key(13), placed_vote_account());
        change(&mut genesis.config);
        let start = Bank::from_genesis_with(&genesis.config, genesis.hash, Default::default(), accounts).unwrap();
        start.forks().record_transactions(true);
        finish(&start);
        let view = ChainView { processed: start.clone(), confirmed: start.clone(), finalized: start };
        let chain = Arc::new(ArcSwap::from_pointee(view));
        let history = Arc::new(History::new(1 << 24));
        let (events, arrivals, votes) =
            (broadcast::Sender::new(64), broadcast::Sender::new(64), broadcast::Sender::new(64));
        let health = Arc::new(Mutex::new(Health::Ok));
        let submitted = Arc::new(Mutex::new(Vec::new()));
        let folder = TempDir::new().unwrap();
        let context = Context {
            chain: chain.clone(),
            nodes: Arc::new(ArcSwap::from_pointee(vec![tandem_rpc::ClusterNode {
                info: serde_json::from_value(json!({ "pubkey": identity.to_string() })).unwrap(),
                tpu_vote: Some(([127, 0, 0, 1], 8005).into()),
            }])),
            identity: Arc::new(ArcSwap::from_pointee(identity)),
            genesis_hash: genesis.hash,
            shred_version: genesis.shred_version,
            feature_set: 7,
            history: history.clone(),
            transaction_history: true,
            highest_shred: Box::new(|| 9),
            metrics: Arc::new(|| "tandem_tip_slot 7\n# EOF\n".to_owned()),
            is_serving: Arc::new(|| true),
            verdict: Arc::new(|| ("ok", false)),
            health: Arc::new({
                let health = health.clone();
                move || *health.lock().unwrap()
            }),
            submit: Box::new({
                let submitted = submitted.clone();
                move |submission| {
                    let mut submitted = submitted.lock().unwrap();
                    if submitted.len() == QUEUE {
                        return Err(SubmitError::Busy);
                    }
                    submitted.push(submission);
                    Ok(())
                }
            }),
            events: events.clone(),
            arrivals: arrivals.clone(),
            votes: votes.clone(),
            pubsub,
            account_index,
            files: Files { ledger: folder.path().into(), archives: folder.path().into() },
            scans: Scans::new(SCAN_BYTES),
            limits: Limits { subscriptions: SUBSCRIPTIONS_MAX, ..Limits::DEFAULT },
            faucet: Some(faucet.insecure_clone()),
        };
        let runtime = Runtime::new().unwrap();
        let (address, server) = serve(&runtime, context);
        Self {
            runtime,
            server: Some(server),
            address,
            chain,
            history,
            events,
            arrivals,
            votes,
            health,
            submitted,
            faucet,
            identity,
            vote,
            stake,
            folder,
        }
    }

    /// Adds a block with these transactions on the tip, at the commitment `processed`.
    pub fn block(&self, transactions: &[VersionedTransaction]) -> Arc<Bank> {
        let parent = self.chain.load().processed.clone();
        self.block_on(&parent, parent.slot() + 1, transactions)
    }

    pub fn block_on(&self, parent: &Arc<Bank>, slot: u64, transactions: &[VersionedTransaction]) -> Arc<Bank> {
        let bank = Bank::child(parent, slot);
        let root = self.chain.load().finalized.slot();
        let _ = self.events.send(ChainEvent::Created { slot: bank.slot(), parent: parent.slot(), root });
        let prepared: Vec<_> =
            transactions.iter().map(|tx| bank.prepare(tx.clone(), VerifyMode::Signatures).unwrap()).collect();
        let infos = bank.execute_prepared(&prepared).unwrap();
        finish(&bank);
        let records = prepared.into_iter().zip(infos).map(|(tx, info)| TransactionRecord::new(tx, info)).collect();
        self.history.add(BlockRecord::new(&bank, records));
        self.publish(|view| view.processed = bank.clone());
        let _ = self.events.send(ChainEvent::Frozen(bank.clone()));
        bank
    }

    pub fn confirm(&self, bank: &Arc<Bank>) {
        self.publish(|view| view.confirmed = bank.clone());
        let _ = self.events.send(ChainEvent::Confirmed(bank.clone()));
    }

    pub fn finalize(&self, bank: &Arc<Bank>) {
        let banks = std::iter::successors(Some(bank.clone()), |bank| bank.parent());
        let slots = banks.map(|bank| bank.slot()).filter(|slot| *slot > bank.forks().root());
        let mut chain: Vec<_> = slots.map(|slot| (slot, self.history.block_time(slot).unwrap())).collect();
        chain.reverse();
        self.publish(|view| view.finalized = bank.clone());
        self.history.root(&chain);
        bank.forks().set_root(bank).unwrap();
        let _ = self.events.send(ChainEvent::Rooted(bank.slot()));
    }

    pub fn announce_finalized(&self, bank: &Arc<Bank>) {
        self.publish(|view| view.finalized = bank.clone());
        let _ = self.events.send(ChainEvent::Rooted(bank.slot()));
    }

    fn publish(&self, change: impl FnOnce(&mut ChainView)) {
        let mut view = ChainView::clone(&self.chain.load());
        change(&mut view);
        self.chain.store(Arc::new(view));
    }

    /// Returns a transfer from the faucet, with the latest blockhash.
    pub fn transfer(&self, to: Pubkey, lamports: u64) -> VersionedTransaction {
        let blockhash = self.chain.load().processed.last_blockhash();
        solana_system_transaction::transfer(&self.faucet, &to, lamports, blockhash).into()
    }

    pub fn result(&self, method: &str, params: Value) -> Value {
        let mut reply = self.call(method, params);
        assert!(reply.get("error").is_none(), "{method}: {reply}");
        reply["result"].take()
    }

    pub fn error(&self, method: &str, params: Value) -> Value {
        let mut reply = self.call(method, params);
        assert!(reply.get("result").is_none(), "{method}: {reply}");
        reply["error"].take()
    }

    fn call(&self, method: &str, params: Value) -> Value {
        let request = json!({ "jsonrpc": "2.0", "id": 1, "method": method, "params": params });
        let (status, text) = self.post(&request.to_string());
        assert_eq!(status, 200, "{method}: {text}");
        serde_json::from_str(&text).unwrap()
    }

    pub fn post(&self, body: &str) -> (u16, String) {
        let request = agent().post(format!("http://{}/", self.address)).header("content-type", "application/json");
        let mut reply = request.send(body).unwrap();
        (reply.status().as_u16(), reply.body_mut().read_to_string().unwrap())
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        let _entered = self.runtime.enter();
        self.server.take();
    }
}

/// Builds a version 5 vote account (SIMD-0701) from raw bytes, because the vote program cannot create one yet.
fn placed_vote_account() -> Account {
    let mut data = vec![0; 951];
    let fields: [(usize, &[u8]); 12] = [
        (0, &[4]),
        (4, &[10; 32]),
        (132, &4_051_542_i32.to_le_bytes()),
        (136, &618_526_i32.to_le_bytes()),
        (140, &4_870_645_i32.to_le_bytes()),
        // These are the counts of both kinds of commission, and then the basis points.
        (152, &[1]),
        (156, &[1]),
        (192, &1_234_u16.to_le_bytes()),
        (240, &[7; 48]),
        // The latest vote is for slot 0. There is one authorized voter, and no root or rank.
        (296, &[255; 8]),
        (304, &[1]),
        (608, &[255; 10]),
    ];
    fields.iter().for_each(|(at, bytes)| data[*at..at + bytes.len()].copy_from_slice(bytes));
    Account { lamports: SOL, data, owner: solana_sdk_ids::vote::id(), ..Account::default() }
}

pub fn agent() -> ureq::Agent {
    ureq::Agent::config_builder().http_status_as_error(false).build().into()
}

pub fn key(byte: u8) -> Pubkey {
    Pubkey::new_from_array([byte; 32])
}

/// Starts the server on a loopback address that only this test uses, so that its ports are free.
fn serve(runtime: &Runtime, context: Context) -> (SocketAddr, RpcServer) {
    static NODES: AtomicU8 = AtomicU8::new(1);
    let [_, _, high, low] = std::process::id().to_be_bytes();
    let ip = Ipv4Addr::new(127, high | 128, low, NODES.fetch_add(1, Ordering::Relaxed));
    let address = SocketAddr::from((ip, 21_700));
    (address, runtime.block_on(RpcServer::start(address, 100, context)).unwrap())
}

fn finish(bank: &Bank) {
    while !bank.is_complete() {
        let mut hash = [0; 32];
        hash[..8].copy_from_slice(&bank.tick_height().to_le_bytes());
        hash[8..16].copy_from_slice(&bank.slot().to_le_bytes());
        bank.register_tick(&Hash::new_from_array(hash));
    }
    bank.freeze();
}

/// The test node's memory limit for an account scan's results. A few stake accounts fit, but the sysvars do not.
const SCAN_BYTES: usize = 64 << 10;
/// The capacity of the test node's queue of submitted transactions.
const QUEUE: usize = 3;

//! An in-memory vote store into which tests can inject network faults.

use {
    super::{VOTE, World, leader, port},
    crate::{
        stage::{Progress, Stage},
        stages::{
            store::StoreStage,
            voting::{VoteSenders, VotingStage},
        },
        topology::{StoreOut, VotingOut},
    },
    std::{
        collections::VecDeque,
        sync::{Arc, Mutex},
        time::Duration,
    },
    tandem_env::{Rx, exit::Failure, wall_clock},
    tandem_failover::{
        Durability, LastSeenStorage, OpenStore, OwnerInfo, StoreRequest, StoreSetup, inputs::VotingInput,
    },
    tandem_fence::{
        Keys,
        client::{Limits, RetryClock},
        kv::{Kv, KvError, Op, Txn, TxnReply},
        records::{Nonce, OwnerRecord, Preference, Record},
    },
    tandem_tower_storage::{Claim, ClaimRequest, LastSeen, MemoryKv, VoteStore, VoteStoreConfig},
    tandem_types::{Hash, InstanceId, MonoTime, Signer, Term, UnixMillis},
};

/// A hook that runs just before a write reaches the vote store.
pub type WriteHook = Box<dyn FnOnce() + Send>;

#[derive(Clone)]
pub struct TestKv(Arc<Mutex<State>>);

struct State {
    memory: MemoryKv,
    /// The injected fault. With `Some`, the fake vote store never replies, but `Some(true)` still applies writes.
    silent: Option<bool>,
    before: VecDeque<WriteHook>,
    writes: usize,
    genesis_hash: Hash,
}

impl TestKv {
    /// Creates an empty store for the cluster of `world`.
    pub fn new(world: &World) -> Self {
        let inside = State {
            memory: MemoryKv::new(77),
            silent: None,
            before: VecDeque::new(),
            writes: 0,
            genesis_hash: world.genesis.hash,
        };
        Self(Arc::new(Mutex::new(inside)))
    }

    fn inside<T>(&self, visit: impl FnOnce(&mut State) -> T) -> T {
        visit(&mut self.0.lock().expect("not poisoned"))
    }

    /// Makes the fake vote store drop its replies while `silent` is `Some`. With `Some(true)` it still applies writes.
    pub fn silent(&self, silent: Option<bool>) {
        self.inside(|inside| inside.silent = silent);
    }

    /// Registers a hook that runs just before the next write is applied.
    pub fn before_next_write(&self, before: impl FnOnce() + Send + 'static) {
        self.inside(|inside| inside.before.push_back(Box::new(before)));
    }

    /// Replaces the vote store with an empty one that has another store id.
    pub fn replace(&self) {
        self.inside(|inside| inside.memory = MemoryKv { revision: 99, ..MemoryKv::new(78) });
    }

    /// Returns the number of write transactions attempted so far.
    pub fn writes(&self) -> usize {
        self.inside(|inside| inside.writes)
    }

    fn keys(&self) -> Keys {
        Keys::new(&self.inside(|inside| inside.genesis_hash), &leader().pubkey())
    }

    /// Returns the vote store's record of which machine owns the test validator's identity, if there is one.
    pub fn owner(&self) -> Option<OwnerRecord> {
        let key = self.keys().owner();
        self.inside(|inside| {
            inside.memory.entries.get(&key).map(|(value, _)| OwnerRecord::decode(value).expect("a record"))
        })
    }

    /// Opens the test validator's vote store as the simulated machine number `node`.
    pub fn open(&self, node: u8) -> VoteStore {
        let opening = VoteStoreConfig {
            genesis_hash: self.inside(|inside| inside.genesis_hash),
            identity: leader().pubkey(),
            vote_account: Some(VOTE),
            instance: InstanceId([node; 16]),
            limits: Limits { call_deadline: Duration::from_millis(500), write_timeout: Duration::from_secs(5) },
        };
        VoteStore::open(Box::new(self.clone()), Box::new(FakeClock::default()), opening)
    }

    /// Claims the identity for machine `node` regardless of its owner, and returns that machine's vote store.
    pub fn claimed_by(&self, node: u8) -> VoteStore {
        self.claim(node).0
    }

    /// Claims the identity for machine `node`, and returns its vote store and the claim's result.
    pub fn claim(&self, node: u8) -> (VoteStore, Claim) {
        let mut store = self.open(node);
        let seen = store.read().expect("the store answers");
        let request = ClaimRequest {
            owner_revision: seen.owner_revision,
            term_seen: seen.owner.as_ref().map_or(Term(0), |owner| owner.term),
            previous_host: None,
            host: format!("machine {node}"),
            version: "0".into(),
            standby_identity: String::new(),
            preference: Preference::Secondary,
            slot_at_claim: 0,
            reason: "test".into(),
            claimed_at: UnixMillis(1),
            require_tower: false,
            options: Default::default(),
        };
        let claim = store.claim(request).expect("nobody else claims");
        (store, claim)
    }
}

/// The voting stage and the store stage, stepped together.
pub struct VotePath {
    voting: VotingStage,
    store: StoreStage,
}

impl VotePath {
    /// Starts the voting stage and the store stage for the leader's identity, reading from `links`.
    pub fn new(world: &World, links: (Rx<VotingInput>, Rx<StoreRequest>), open: OpenStore, owner: OwnerInfo) -> Self {
        let (keys, vote_account) = (world.keyring.vote_keys(), world.shared.node_state.vote_account());
        let identity = Some(leader().pubkey());
        let setup = StoreSetup { keys: keys.clone(), open, owner, vote_account, identity, wall_clock };
        let store = StoreStage::new(StoreOut::of(&world.writers), links.1, setup).expect("an open store");
        let senders = VoteSenders { tower: port(), alpenglow: None };
        let voting = VotingStage::new(world.shared.clone(), VotingOut::of(&world.writers), links.0, senders, keys);
        Self { voting, store }
    }
}

impl Stage for VotePath {
    fn step(&mut self, now: MonoTime) -> Result<Progress, Failure> {
        self.voting.step(now)?;
        self.store.step(now)
    }
}

/// A `LastSeenStorage` that records each save for a test to inspect.
#[derive(Clone, Default)]
pub struct TestLastSeen(Arc<Mutex<Vec<(LastSeen, Durability)>>>);

impl TestLastSeen {
    /// Returns each saved `LastSeen` state of the vote store with its requested durability, oldest first.
    pub fn kept(&self) -> Vec<(LastSeen, Durability)> {
        self.0.lock().expect("not poisoned").clone()
    }
}

impl LastSeenStorage for TestLastSeen {
    fn keep(&mut self, known: &LastSeen, when: Durability) -> Result<(), Failure> {
        self.0.lock().expect("not poisoned").push((known.clone(), when));
        Ok(())
    }
}

impl Kv for TestKv {
    fn txn(&mut self, txn: &Txn, _: Duration) -> Result<TxnReply, KvError> {
        let writes = txn.then.iter().any(|op| matches!(op, Op::Put { .. } | Op::PutLeased { .. }));
        let before = self.inside(|inside| {
            inside.writes += usize::from(writes);
            if writes { inside.before.pop_front() } else { None }
        });
        if let Some(before) = before {
            before();
        }
        self.inside(|inside| match inside.silent {
            None => Ok(inside.memory.apply(txn)),
            Some(happens) => {
                if happens {
                    inside.memory.apply(txn);
                }
                Err(KvError::Unknown { endpoint: "test store".into(), reason: "no reply".into() })
            }
        })
    }

    fn describe(&self) -> String {
        "test store".into()
    }
}

/// A fake clock that advances only when the vote store client sleeps between retries or draws a nonce.
#[derive(Default)]
struct FakeClock(Duration);

impl RetryClock for FakeClock {
    fn now(&mut self) -> Duration {
        self.0
    }

    fn pause(&mut self, span: Duration) {
        self.0 += span;
    }

    fn nonce(&mut self) -> Nonce {
        self.0 += Duration::from_nanos(1);
        Nonce(self.0.as_nanos() as u64)
    }
}

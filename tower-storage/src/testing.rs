//! Provides an in-memory stand-in for etcd that several test nodes share, with injectable network faults.

use {
    crate::{
        MemoryKv,
        store::{ClaimRequest, StoreSnapshot, VoteStore, VoteStoreConfig},
    },
    std::{
        collections::VecDeque,
        sync::{Arc, Mutex},
        time::Duration,
    },
    tandem_fence::{
        client::{Limits, RetryClock},
        kv::{Kv, KvError, Op, Txn, TxnReply},
        records::{Nonce, Preference},
        tower::{
            TowerSigner,
            check::after_vote,
            decision::{Tower, TowerVoteDecision, TowerVoteKind},
        },
    },
    tandem_types::{Hash, InstanceId, Keypair, Pubkey, Signature, Signer, Slot, Term, UnixMillis},
    tandem_wire::tower_file::SavedTower,
};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Network {
    Fine,
    Unavailable,
    Refused,
    /// The transaction is applied, but its reply is lost.
    ReplyLost,
    /// The transaction is held back until the test delivers it.
    Late,
    /// The transaction fills etcd's space quota. It is applied but returns an error, and all later writes fail.
    NoSpace,
}

/// Generates a random network fault, or more often none, for each of up to three vote store calls.
pub fn network() -> impl proptest::strategy::Strategy<Value = Vec<Network>> {
    let one = proptest::prop_oneof![
        6 => proptest::strategy::Just(Network::Fine),
        1 => proptest::strategy::Just(Network::Unavailable),
        2 => proptest::strategy::Just(Network::ReplyLost),
        2 => proptest::strategy::Just(Network::Late),
    ];
    proptest::collection::vec(one, 0..4)
}

#[derive(Debug)]
pub struct Shared {
    pub memory: MemoryKv,
    /// The network faults for the next vote store calls, one per call. Once the queue is empty, calls succeed.
    pub plan: VecDeque<Network>,
    /// The fault that applies to every call, if any.
    pub always: Option<Network>,
    pub late: Vec<Txn>,
    pub calls: usize,
    pub full: bool,
}

#[derive(Clone)]
pub struct SharedKv(pub Arc<Mutex<Shared>>);

impl SharedKv {
    /// Creates an empty store without faults.
    pub fn new() -> Self {
        let memory = MemoryKv::new(77);
        Self(Arc::new(Mutex::new(Shared {
            memory,
            plan: VecDeque::new(),
            always: None,
            late: Vec::new(),
            calls: 0,
            full: false,
        })))
    }

    /// Sets the faults for the next calls, one for each.
    pub fn plan(&self, network: &[Network]) {
        self.0.lock().unwrap().plan = network.iter().copied().collect();
    }

    /// Sets or clears a fault that applies to every call.
    pub fn always(&self, network: Option<Network>) {
        self.0.lock().unwrap().always = network;
    }

    /// Returns a copy of the store's contents.
    pub fn memory(&self) -> MemoryKv {
        self.0.lock().unwrap().memory.clone()
    }

    /// Replaces the store's contents, as a restore from a backup does.
    pub fn restore(&self, memory: MemoryKv) {
        self.0.lock().unwrap().memory = memory;
    }

    /// Applies the `n`th delayed transaction, if there is one.
    pub fn deliver(&self, n: usize) {
        let mut shared = self.0.lock().unwrap();
        if n < shared.late.len() {
            let txn = shared.late.remove(n);
            shared.memory.apply(&txn);
        }
    }
}

impl Kv for SharedKv {
    fn txn_in(&mut self, store: u64, txn: &Txn, deadline: Duration) -> Result<TxnReply, KvError> {
        let found = self.0.lock().unwrap().memory.store_id;
        if store == found { self.txn(txn, deadline) } else { Ok(TxnReply::of_another_store(found)) }
    }

    fn txn(&mut self, txn: &Txn, _: Duration) -> Result<TxnReply, KvError> {
        let mut shared = self.0.lock().unwrap();
        shared.calls += 1;
        let endpoint = self.describe();
        let unknown = KvError::Unknown { endpoint: endpoint.clone(), reason: "no reply".into() };
        let writes = txn.then.iter().any(|op| !matches!(op, Op::Get { .. } | Op::GetPrefix { .. }));
        if shared.full && writes {
            return Err(unknown);
        }
        match shared.always.or_else(|| shared.plan.pop_front()).unwrap_or(Network::Fine) {
            Network::Fine => Ok(shared.memory.apply(txn)),
            Network::Unavailable => Err(KvError::Unavailable { endpoint, reason: "refused".into() }),
            Network::Refused => Err(KvError::Refused { endpoint, reason: "no space".into() }),
            Network::ReplyLost => {
                shared.memory.apply(txn);
                Err(unknown)
            }
            Network::NoSpace => {
                shared.full = true;
                shared.memory.apply(txn);
                Err(unknown)
            }
            Network::Late => {
                shared.late.push(txn.clone());
                Err(unknown)
            }
        }
    }

    fn describe(&self) -> String {
        "test store".into()
    }
}

/// A test clock that advances only in `pause`.
#[derive(Default)]
pub struct FakeClock(Duration);

impl RetryClock for FakeClock {
    fn now(&mut self) -> Duration {
        self.0
    }

    fn pause(&mut self, span: Duration) {
        self.0 += span;
    }

    fn nonce(&mut self) -> Nonce {
        Nonce(rand::random())
    }
}

pub struct TestSigner(pub Keypair);

impl TestSigner {
    /// Returns the signer of the fixed test identity.
    pub fn new() -> Self {
        Self(Keypair::new_from_array([42; 32]))
    }
}

impl TowerSigner for TestSigner {
    fn identity(&self) -> Pubkey {
        self.0.pubkey()
    }

    fn sign_tower(&self, tower: &SavedTower) -> Option<Signature> {
        Some(self.0.sign_message(&tower.signable_bytes()))
    }
}

/// Returns the address of the tests' vote account.
pub fn vote_account() -> Pubkey {
    Pubkey::new_from_array([5; 32])
}

/// Opens the test identity's vote store as process `node`.
pub fn open(kv: &SharedKv, node: u8) -> VoteStore {
    open_with(kv, node, Hash::default())
}

/// Opens the test identity's vote store for the cluster with this genesis hash.
pub fn open_with(kv: &SharedKv, node: u8, genesis_hash: Hash) -> VoteStore {
    let opening = VoteStoreConfig {
        genesis_hash,
        identity: TestSigner::new().identity(),
        vote_account: Some(vote_account()),
        instance: InstanceId([node; 16]),
        limits: Limits { call_deadline: Duration::from_millis(500), write_timeout: Duration::from_secs(5) },
    };
    VoteStore::open(Box::new(kv.clone()), Box::new(FakeClock::default()), opening)
}

/// Returns a request to claim the identity from the owner in `snapshot`.
pub fn request(snapshot: &StoreSnapshot) -> ClaimRequest {
    ClaimRequest {
        owner_revision: snapshot.owner_revision,
        term_seen: snapshot.owner.as_ref().map_or(Term(0), |owner| owner.term),
        previous_host: None,
        host: "test".into(),
        version: "0".into(),
        standby_identity: String::new(),
        preference: Preference::Primary,
        slot_at_claim: 0,
        reason: "test".into(),
        claimed_at: UnixMillis(1),
        require_tower: false,
        options: Default::default(),
    }
}

/// Returns a legal vote for `slot` on top of `tower`. Each value of `fork` gives another bank hash.
pub fn vote(tower: &Tower, slot: Slot, fork: u8) -> TowerVoteDecision {
    let mut hash = [fork; 32];
    hash[..8].copy_from_slice(&slot.to_le_bytes());
    TowerVoteDecision {
        identity: TestSigner::new().identity(),
        vote_account: vote_account(),
        kind: TowerVoteKind::Vote,
        slot,
        hash: Hash::new_from_array(hash),
        block_id: Hash::default(),
        tower: after_vote(tower, slot),
        timestamp: Some(1_700_000_000 + slot as i64),
        recent_blockhash: Hash::default(),
        switch: false,
    }
}

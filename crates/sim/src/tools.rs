//! Runs command-line tools, which use the vote store without a validator, in no simulated time.

use {
    crate::{chain, etcd::Space, keys::identity, voting::LIMITS, world::World},
    std::{
        sync::{Arc, Mutex, PoisonError},
        time::Duration,
    },
    tandem_fence::{
        client::RetryClock,
        kv::{Kv, KvError, Txn, TxnReply},
        records::Nonce,
    },
    tandem_tower_storage::{MemoryKv, VoteStore, VoteStoreConfig},
    tandem_types::{Hash, InstanceId},
};

impl World {
    /// Runs a tool on the pair's etcd if that works, and counts it as `what`. Returns whether it has succeeded.
    pub fn run_tool(&mut self, what: &'static str, tool: impl FnOnce(&mut VoteStore) -> bool) -> bool {
        let copy = LocalKv::new(self.etcd.memory.clone());
        if self.now < self.etcd.no_leader_until || self.etcd.space != Space::Enough || !tool(&mut copy.open()) {
            return false;
        }
        self.apply_for_tool(what, &copy.contents().1);
        true
    }

    /// Applies a tool's transactions to the pair's etcd, and counts them as `what`.
    pub fn apply_for_tool(&mut self, what: &'static str, txns: &[Txn]) {
        self.count(what);
        self.note(0, what, 0);
        for txn in txns {
            let outcome = self.etcd.apply(self.now, txn, Some(TOOL), &mut self.oracle);
            outcome.events.into_iter().for_each(|event| self.watched(event));
        }
    }
}

/// An in-memory store that no validator can reach, with the transactions that were applied to it.
#[derive(Clone)]
pub struct LocalKv(Arc<Mutex<(MemoryKv, Vec<Txn>)>>);

impl LocalKv {
    /// Creates a store with this content.
    pub fn new(memory: MemoryKv) -> Self {
        Self(Arc::new(Mutex::new((memory, Vec::new()))))
    }

    /// Returns the store's content and its transactions so far.
    pub fn contents(&self) -> (MemoryKv, Vec<Txn>) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Opens the identity's vote store as a tool does.
    pub fn open(&self) -> VoteStore {
        VoteStore::open(Box::new(self.clone()), Box::new(CountingClock(0)), store_config(TOOL))
    }
}

/// Returns the settings with which the process `instance` opens the identity's vote store.
pub fn store_config(instance: InstanceId) -> VoteStoreConfig {
    let vote_account = Some(chain::vote_account());
    VoteStoreConfig { genesis_hash: Hash::default(), identity: identity(), vote_account, instance, limits: LIMITS }
}

impl Kv for LocalKv {
    fn txn(&mut self, txn: &Txn, _: Duration) -> Result<TxnReply, KvError> {
        let (memory, applied) = &mut *self.0.lock().unwrap_or_else(PoisonError::into_inner);
        applied.push(txn.clone());
        Ok(memory.apply(txn))
    }

    fn describe(&self) -> String {
        "a tool's store".into()
    }
}

struct CountingClock(u64);

impl RetryClock for CountingClock {
    fn now(&mut self) -> Duration {
        Duration::ZERO
    }

    fn pause(&mut self, _: Duration) {}

    fn nonce(&mut self) -> Nonce {
        self.0 += 1;
        Nonce(self.0)
    }
}

const TOOL: InstanceId = InstanceId([0xee; 16]);

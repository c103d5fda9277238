//! Models agave 2.3's `EtcdTowerStorage` (solana-core, consensus/tower_storage.rs). agave writes its start time to an
//! etcd key as a lock, and accesses the tower only while that value is there. A failed etcd call ends its process.

use {
    super::{oracle::RECORDS, process::ProcessId},
    crate::testing::{TestSigner, vote},
    std::{
        collections::BTreeMap,
        sync::{Mutex, PoisonError},
    },
    tandem_fence::{
        kv::{Op, Txn, TxnReply},
        tower::{StoredTower, TowerSigner},
    },
    tandem_types::Slot,
};

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Agave {
    /// The number of agave processes started so far.
    life: u8,
    lives_left: u8,
    stage: Stage,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
enum Stage {
    Gone,
    Acquired,
    /// The agave node has loaded this tower, and will cast `votes_left` more votes.
    Owns {
        tower: Vec<u8>,
        votes_left: u8,
    },
}

pub struct Request {
    /// The value that agave's instance lock in etcd must have for the request to be applied.
    pub only_at: Option<[u8; 8]>,
    pub txn: Txn,
    /// The slot that agave votes for if the request succeeds.
    pub votes: Option<Slot>,
}

impl Agave {
    /// Creates a stopped agave node that may start `lives_left` times.
    pub fn new(lives_left: u8) -> Self {
        Self { life: 0, lives_left, stage: Stage::Gone }
    }

    /// Returns the id of the current agave process.
    pub fn who(&self) -> ProcessId {
        ProcessId { node: AGAVE, life: self.life }
    }

    /// Returns whether another agave process may start.
    pub fn can_begin(&self) -> bool {
        self.lives_left > 0
    }

    /// Returns whether the agave node has loaded the tower and considers itself the identity's owner.
    pub fn owns(&self) -> bool {
        matches!(self.stage, Stage::Owns { .. })
    }

    /// Returns whether the running agave process has cast a vote.
    pub fn has_voted(&self) -> bool {
        matches!(self.stage, Stage::Owns { votes_left, .. } if votes_left < VOTES)
    }

    /// Restarts the modelled agave node, and returns its first etcd request, which takes agave's instance lock.
    pub fn begin(&mut self) -> Request {
        *self = Self { life: self.life + 1, lives_left: self.lives_left - 1, stage: Stage::Acquired };
        let put = Op::Put { key: RECORDS.instance.clone(), value: self.instance().to_vec() };
        Request { only_at: None, txn: Txn { then: vec![put], ..Txn::default() }, votes: None }
    }

    /// Returns the agave process's next request, if it has one.
    pub fn next(&self) -> Option<Request> {
        let key = RECORDS.agave_tower.clone();
        let (op, votes) = match &self.stage {
            Stage::Gone | Stage::Owns { votes_left: 0, .. } => return None,
            Stage::Acquired => (Op::Get { key }, None),
            Stage::Owns { tower, .. } => {
                let (value, slot) = after(tower);
                (Op::Put { key, value }, Some(slot))
            }
        };
        Some(Request { only_at: Some(self.instance()), txn: Txn { then: vec![op], ..Txn::default() }, votes })
    }

    /// Handles etcd's reply to `request`. On `None` (a failed precondition or no reply), the agave process exits.
    pub fn take(&mut self, request: &Request, reply: Option<&TxnReply>) {
        let found = reply.and_then(|reply| reply.reads.iter().flatten().next());
        self.stage = match (&self.stage, reply, request.txn.then.as_slice()) {
            (Stage::Acquired, Some(_), [Op::Put { .. }]) => Stage::Acquired,
            // agave does not start without a tower.
            (Stage::Acquired, Some(_), _) => {
                found.map_or(Stage::Gone, |found| Stage::Owns { tower: found.value.clone(), votes_left: VOTES })
            }
            (Stage::Owns { votes_left, .. }, Some(_), [Op::Put { value, .. }]) => {
                Stage::Owns { tower: value.clone(), votes_left: votes_left - 1 }
            }
            (Stage::Gone | Stage::Acquired | Stage::Owns { .. }, _, _) => Stage::Gone,
        };
    }

    fn instance(&self) -> [u8; 8] {
        u64::from(self.life).to_le_bytes()
    }
}

/// Returns the tower with one more vote, and that vote's slot. It is cached, because signing dominates the run time.
pub fn after(tower: &[u8]) -> NextTower {
    static KEPT: Mutex<BTreeMap<Vec<u8>, NextTower>> = Mutex::new(BTreeMap::new());
    let mut kept = KEPT.lock().unwrap_or_else(PoisonError::into_inner);
    let vote = || {
        let signer = TestSigner::new();
        let stored = StoredTower::decode(tower.to_vec(), &signer.identity()).expect("agave can read it");
        let decision = vote(stored.tower(), stored.last_slot().unwrap_or(0) + 1, AGAVE);
        let next = StoredTower::of_decision(&decision, Some(&stored), &signer).expect("the key is here");
        (next.bytes().to_vec(), decision.slot)
    };
    kept.entry(tower.to_vec()).or_insert_with(vote).clone()
}

type NextTower = (Vec<u8>, Slot);

/// The node number of the agave node. Tandem's nodes count from 1.
pub const AGAVE: u8 = 0;
const VOTES: u8 = 2;

//! Simulates a validator that has our keys but not our vote store: a rogue one, or the one that the pair replaces.

use {
    crate::{
        chain,
        fiber::SimPace,
        keys::{identity, identity_key, standby_key},
        voting::LIMITS,
    },
    std::{sync::Arc, time::Duration},
    tandem_fence::{
        kv::{Kv, KvError, Txn, TxnReply},
        records::Preference,
        tower::decision::{Tower, TowerVoteDecision, TowerVoteKind},
    },
    tandem_identity::{Keyring, Permit, VoteKeys},
    tandem_tower_storage::{ClaimRequest, MemoryKv, VoteFile, VoteStore, VoteStoreConfig},
    tandem_types::{BlockKey, Hash, InstanceId, Slot, Term, UnixMillis},
    tandem_vote::TowerState,
};

/// A Tower BFT voter with the identity's keys and a private vote store.
pub struct OutsideVoter {
    keys: VoteKeys,
    permit: Permit,
    store: VoteStore,
    tower: TowerState,
}

/// An in-memory key-value store that never fails.
struct PrivateKv(MemoryKv);

impl Kv for PrivateKv {
    fn txn(&mut self, txn: &Txn, _: Duration) -> Result<TxnReply, KvError> {
        Ok(self.0.apply(txn))
    }

    fn describe(&self) -> String {
        "a store of its own".into()
    }
}

impl OutsideVoter {
    /// Starts a voter that continues from `tower`.
    pub fn start(tower: TowerState) -> Option<Self> {
        let keyring = Arc::new(Keyring::new(standby_key(usize::from(STANDBY))));
        keyring.hold_identity(identity_key());
        let opening = VoteStoreConfig {
            genesis_hash: Hash::default(),
            identity: identity(),
            vote_account: Some(chain::vote_account()),
            instance: OUTSIDE_VOTER,
            limits: LIMITS,
        };
        let mut store = VoteStore::open(Box::new(PrivateKv(MemoryKv::new(0))), Box::new(SimPace), opening);
        let claim = ClaimRequest {
            owner_revision: store.read().ok()?.owner_revision,
            term_seen: Term(0),
            previous_host: None,
            host: "outsider".into(),
            version: "sim".into(),
            standby_identity: String::new(),
            preference: Preference::Primary,
            slot_at_claim: 0,
            reason: "alone".into(),
            claimed_at: UnixMillis(1),
            require_tower: false,
            options: Default::default(),
        };
        let permit = keyring.unlock(store.claim(claim).ok()?.term);
        store.adopt_chain_tower(recorded(&tower)).ok()?;
        Some(Self { keys: keyring.vote_keys(), permit, store, tower })
    }

    /// Returns the number of votes in the tower whose lockouts have not expired at `slot`.
    pub fn stack_at(&self, slot: Slot) -> usize {
        self.tower.live_at(slot)
    }

    /// Returns the voter's current tower.
    pub fn tower(&self) -> &TowerState {
        &self.tower
    }

    /// Returns the tower file with the voter's last vote.
    pub fn file(&self) -> Option<VoteFile> {
        Some(VoteFile::Tower(Box::new(self.store.tower()?.clone())))
    }

    /// Votes for `block`, and returns the serialized vote transaction.
    pub fn vote(&mut self, block: BlockKey) -> Option<Vec<u8>> {
        let tower = self.tower.after_vote(block.slot);
        let identity = identity();
        let decision = TowerVoteDecision {
            identity,
            vote_account: chain::vote_account(),
            kind: TowerVoteKind::Vote,
            slot: block.slot,
            hash: block.hash,
            block_id: block.hash,
            tower: recorded(&tower),
            timestamp: None,
            recent_blockhash: Hash::default(),
            switch: false,
        };
        let recorded = self.store.record(decision, &self.keys).ok()?;
        let signed = self.keys.sign_tower_vote(recorded, &self.permit, &identity).ok()?;
        self.tower = tower;
        Some(signed.bytes())
    }
}

fn recorded(tower: &TowerState) -> Tower {
    Tower { votes: tower.votes.iter().map(|vote| (vote.slot(), vote.confirmation_count())).collect(), root: tower.root }
}

/// The number from which an `OutsideVoter`'s node key and process id are derived, to differ from our machines'.
const STANDBY: u8 = 99;
pub const OUTSIDE_VOTER: InstanceId = InstanceId([STANDBY; 16]);

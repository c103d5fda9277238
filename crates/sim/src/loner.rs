//! A process with the identity's keys that does not share the machines' store: agave before the migration, or a twin that somebody
//! started with another store. It votes, and the machines' store knows nothing of it.

use {
    crate::{
        chain,
        fiber::SimPace,
        node::{identity, identity_key, standby_key},
        promise::LIMITS,
    },
    std::{sync::Arc, time::Duration},
    tandem_fence::{
        kv::{Kv, KvError, Txn, TxnReply},
        memory::Memory,
        records::Preference,
    },
    tandem_identity::{Permit, Vault, VoteKeys},
    tandem_tower_storage::{ClaimRequest, Opening, PromiseStore, Tower, TowerVoteDecision, TowerVoteKind},
    tandem_types::{BlockKey, Hash, InstanceId, Slot, Term, UnixMillis},
    tandem_vote::TowerState,
};

/// It signs as every other process does, with a store of its own in which nobody else is.
pub struct Loner {
    keys: VoteKeys,
    permit: Permit,
    store: PromiseStore,
    tower: TowerState,
}

/// Always there, and never full.
struct Alone(Memory);

impl Kv for Alone {
    fn txn(&mut self, txn: &Txn, _: Duration) -> Result<TxnReply, KvError> {
        Ok(self.0.apply(txn))
    }

    fn describe(&self) -> String {
        "a store of its own".into()
    }
}

impl Loner {
    /// Bound by `tower`, as far as that goes.
    pub fn start(tower: TowerState) -> Option<Self> {
        let vault = Arc::new(Vault::new(standby_key(usize::from(STANDBY))));
        vault.hold_identity(identity_key());
        let opening = Opening {
            genesis_hash: Hash::default(),
            identity: identity(),
            vote_account: Some(chain::vote_account()),
            instance: LONER,
            limits: LIMITS,
        };
        let mut store = PromiseStore::open(Box::new(Alone(Memory::new(0))), Box::new(SimPace), opening);
        let claim = ClaimRequest {
            owner_revision: store.read().ok()?.owner_revision,
            term_seen: Term(0),
            previous_host: None,
            host: "loner".into(),
            version: "sim".into(),
            standby_identity: String::new(),
            preference: Preference::Primary,
            slot_at_claim: 0,
            reason: "alone".into(),
            claimed_at: UnixMillis(1),
            require_tower: false,
            options: Default::default(),
        };
        let permit = vault.unlock(store.claim(claim).ok()?.term);
        store.adopt_chain_tower(promised(&tower)).ok()?;
        Some(Self { keys: vault.vote_keys(), permit, store, tower })
    }

    /// How many of its votes still bind it at `slot`.
    pub fn stack_at(&self, slot: Slot) -> usize {
        self.tower.live_at(slot)
    }

    /// What binds it.
    pub fn tower(&self) -> &TowerState {
        &self.tower
    }

    /// The vote as it goes over the wire.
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
            tower: promised(&tower),
            timestamp: None,
            recent_blockhash: Hash::default(),
            switch: false,
        };
        let promised = self.store.record(decision, &self.keys).ok()?;
        let signed = self.keys.sign_tower_vote(promised, &self.permit, &identity).ok()?;
        self.tower = tower;
        Some(signed.bytes())
    }
}

fn promised(tower: &TowerState) -> Tower {
    Tower { votes: tower.votes.iter().map(|vote| (vote.slot(), vote.confirmation_count())).collect(), root: tower.root }
}

/// Nobody's machine.
const STANDBY: u8 = 99;
pub const LONER: InstanceId = InstanceId([STANDBY; 16]);

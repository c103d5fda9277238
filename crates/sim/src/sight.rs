//! What a process has seen of the chain, and what it makes of a tower: the simulated side of the shells' ports.

use {
    crate::chain::{self, Chain},
    std::{
        collections::{BTreeMap, BTreeSet},
        sync::Arc,
    },
    tandem_identity::Vault,
    tandem_role::{
        event::{Candidate, ChainStatus, OwnerSign},
        joining::{self, Joining, Start},
        reach::Reach,
    },
    tandem_tower_storage::{StoredTower, Tower},
    tandem_types::{BlockKey, Hash, Pubkey, Slot, Tick},
    tandem_vote::{Adopted, LastVote, Lockout, TowerState, VoteTime},
};

pub struct Sight {
    pub vault: Arc<Vault>,
    pub replayed: BTreeMap<Slot, BlockKey>,
    /// The block the next one is built on, and the root, as the voter has them.
    pub processed: usize,
    pub root: Slot,
    /// The newest block here that two thirds of the stake voted for.
    pub confirmed: Slot,
    joining: Joining,
    pub own_vote_seen: Slot,
    /// The newest own vote in any replayed block. A node sees it even if its block is on another fork than the tip.
    pub own_vote_replayed: Option<Slot>,
    /// The newest slot of which a block has come, executed or not.
    pub newest: Slot,
    /// Of which others have given it a part of a block.
    pub parts: BTreeSet<Slot>,
    pub has_certificate: bool,
    /// Where the others are, by their own word.
    pub reach: Reach,
}

/// As the node's (`stages/role.rs` in `crates/node`).
pub const CAUGHT_UP_SLOTS_MAX: Slot = 8;

impl Sight {
    pub fn new(vault: Arc<Vault>, root: usize, key: BlockKey) -> Self {
        let start =
            Start { cluster: joining::Cluster::Joined, replay_until: key.slot, near_slots_max: CAUGHT_UP_SLOTS_MAX };
        Self {
            vault,
            replayed: BTreeMap::from([(key.slot, key)]),
            processed: root,
            root: key.slot,
            confirmed: key.slot,
            joining: Joining::new(start),
            own_vote_seen: 0,
            own_vote_replayed: None,
            newest: key.slot,
            parts: BTreeSet::new(),
            has_certificate: false,
            reach: Reach::default(),
        }
    }

    pub fn tip(&self, chain: &Chain) -> Slot {
        chain.blocks[self.processed].key.slot
    }

    /// Whoever signs the next vote, and whether its key is here. `with`: a key that is about to be given to this node.
    pub fn candidate(&self, chain: &Chain, with: Option<&Pubkey>) -> Candidate {
        let tip = self.tip(chain);
        let voter = chain.account.authorized_voter(tip + 1);
        Candidate {
            vote_account: Some(chain::vote_account()),
            root: self.root,
            node_at_tip: Some(chain.account.identity(tip)),
            vote_account_node: Some(chain.account.identity(self.root)),
            authorized_voter_held: with == Some(&voter) || self.vault.holds_voter(&voter),
            voter_held_until: None,
        }
    }

    /// How far a third of the stake has got, by the others' word. 0: they were not heard.
    pub fn others(&self, chain: &Chain) -> Slot {
        let stake_of = |account: &Pubkey| chain.stake_of(account);
        self.reach.slot_of_others(Some(&chain::vote_account()), stake_of, chain.total_stake())
    }

    /// What the role machine judges by (`stages/role/chain.rs` in `crates/node`).
    pub fn status(
        &mut self,
        now: Tick,
        chain: &Chain,
        adopted_vote: Option<BlockKey>,
        owner: Option<OwnerSign>,
        (has_peers, others_asked): (bool, bool),
        under_alpenglow: bool,
    ) -> ChainStatus {
        let (tip, others) = (self.tip(chain), self.others(chain));
        let judgement = self.joining.look(
            now,
            &joining::Sight {
                tip,
                root: self.root,
                confirmed: self.confirmed,
                cluster_tip: others.max(self.own_vote_seen),
                others_heard: others > 0,
                newest_shred: self.newest.max(tip),
                has_peers,
                others_asked,
                has_certificate: self.has_certificate,
                under_alpenglow,
                holds_third: chain.needs_us(),
            },
        );
        let on_chain = chain.own_landed(self.processed).last_voted_slot();
        let on_other_fork = self.own_vote_replayed.filter(|_| on_chain.is_none());
        ChainStatus {
            schedule: Default::default(),
            tip,
            slots_behind: judgement.slots_behind,
            is_silent: judgement.is_silent,
            is_deaf: judgement.is_deaf,
            begins: judgement.begins,
            arrives: judgement.arrives,
            under_alpenglow,
            is_indispensable: false,
            root_advancing: judgement.root_advancing,
            stands_still: judgement.stands_still,
            is_halted: judgement.is_halted,
            root_needs_us: judgement.root_needs_us,
            owner,
            own_vote_on_chain: on_chain,
            own_vote_in_gossip: Some(self.own_vote_seen).filter(|slot| *slot > 0).or(on_other_fork),
            candidate: self.candidate(chain, None),
            own_block: None,
            awaits_others: false,
            last_vote_replayed: adopted_vote.is_none_or(|block| self.bank_hash(block.slot, chain) == Some(block.hash)),
        }
    }

    /// The newest slot after the genesis of which there is a part of a block here.
    pub fn newest_block(&self, is_wanted: impl Fn(Slot) -> bool) -> Option<Slot> {
        let slots = self.replayed.keys().chain(&self.parts).copied();
        slots.filter(|slot| *slot > 0 && is_wanted(*slot)).max()
    }

    /// As the ledger has it, which keeps what is rooted.
    pub fn bank_hash(&self, slot: Slot, chain: &Chain) -> Option<Hash> {
        let is_rooted = || slot <= self.root && chain.slot_on_fork(slot, self.processed);
        self.replayed.get(&slot).map(|key| key.hash).or_else(|| is_rooted().then(|| chain::key(slot).hash))
    }

    /// From what is stored to what the voter adopts (`stages/role/tower.rs` in `crates/node`).
    pub fn adopted(&self, stored: &StoredTower, chain: &Chain) -> Adopted {
        let tower = state_of(stored.tower());
        let last_vote = stored.last_vote().map(|last| LastVote {
            block: BlockKey::new(last.slot, last.hash),
            block_id: last.block_id,
            timestamp: stored.last_timestamp().filter(|(slot, _)| *slot == last.slot).map(|(_, unix)| unix),
        });
        let rooted = self.rooted(&tower, chain);
        let last_timestamp = stored.last_timestamp().map(|(slot, unix)| VoteTime { slot, unix });
        Adopted { tower, last_vote, last_timestamp, rooted, outlived: None }
    }

    /// The vote account's own tower.
    pub fn chain_tower(&self, chain: &Chain) -> Result<(Adopted, Tower), String> {
        let tower = chain.own_landed(self.processed).clone();
        let votes = tower.votes.iter().map(|vote| (vote.slot(), vote.confirmation_count())).collect();
        let promised = Tower { votes, root: tower.root };
        let last_vote = match tower.last_voted_slot() {
            None => None,
            Some(slot) => {
                let hash = self.bank_hash(slot, chain).ok_or("the block of its last vote is not replayed here")?;
                Some(LastVote { block: BlockKey::new(slot, hash), block_id: Hash::default(), timestamp: None })
            }
        };
        let rooted = self.rooted(&tower, chain);
        Ok((Adopted { tower, last_vote, last_timestamp: None, rooted, outlived: None }, promised))
    }

    fn rooted(&self, tower: &TowerState, chain: &Chain) -> Vec<Slot> {
        let slots = tower.votes.iter().map(Lockout::slot).chain(tower.root);
        slots.filter(|slot| *slot <= self.root && chain.slot_on_fork(*slot, self.processed)).collect()
    }
}

fn state_of(tower: &Tower) -> TowerState {
    let lockout = |(slot, count): &(Slot, u32)| Lockout::new_with_confirmation_count(*slot, *count);
    TowerState { votes: tower.votes.iter().map(lockout).collect(), root: tower.root }
}

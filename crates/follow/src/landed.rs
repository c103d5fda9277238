//! The judge under Tower BFT: a fork weighs what the votes that have landed in blocks give it; votes on their way count for confirmation only.
//!
//! Whoever votes has a root of its own, its tower's, so moving the root is left to the caller.

mod confirm;
mod forks;
mod tally;
mod voters;

pub use {
    forks::{Forks, Node},
    tally::{Tally, is_supermajority},
    voters::{VoterIx, Voters},
};

use {
    confirm::Confirmations,
    std::collections::{BTreeMap, BTreeSet},
    tally::is_duplicate_confirming,
    tandem_types::{BlockKey, Epoch, Hash, Pubkey, Slot},
};

/// A block that was executed.
#[derive(Clone, Debug)]
pub struct Frozen {
    pub key: BlockKey,
    pub parent: BlockKey,
    pub epoch: Epoch,
    /// All stake of `epoch`.
    pub total_stake: u64,
    /// Every vote account with stake in `epoch`, as its state is in this block.
    pub votes: Vec<Vote>,
}

/// One vote account in one block.
#[derive(Clone, Copy, Debug)]
pub struct Vote {
    pub account: Pubkey,
    pub node: Pubkey,
    pub stake: u64,
    pub newest: Option<Slot>,
    /// The newest that has not expired at this block's slot: a vote for the block would pop the others (agave consensus.rs:collect_vote_lockouts).
    pub live: Option<Slot>,
    pub root: Option<Slot>,
}

/// Each is told once.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Effect {
    /// More than 2/3 of the stake voted for exactly this block, and we have frozen it too.
    OptimisticallyConfirmed(BlockKey),
    /// More than 52 % of the stake voted for this block or (landed) its descendants: another version of it is to be dumped.
    DuplicateConfirmed(BlockKey),
    /// More than 2/3 of the stake has this slot or a later one as its root.
    SupermajorityRoot(Slot),
    Ignored(Ignored),
}

/// What makes no sense.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Ignored {
    AlreadyFrozen(BlockKey),
    /// Its parent was never frozen, or was dropped since.
    UnknownParent(BlockKey),
    NotAfterParent(BlockKey),
    /// A vote account without stake in any epoch we know.
    UnknownVoter,
    /// A vote for a slot at or below the root, or absurdly far ahead of it.
    VoteOutOfRange,
    /// The same voter voted for another version of this slot, or too many versions of it are about.
    RivalVersion,
}

/// `I`: what the caller remembers of each block, for as long as that is in the tree.
#[derive(Debug)]
pub struct Follower<I> {
    forks: Forks<I>,
    voters: Voters,
    confirmations: Confirmations,
    /// Slots with several versions, and versions the cluster agreed on; of slots above the root, frozen or not.
    duplicates: BTreeSet<Slot>,
    agreed: BTreeMap<Slot, Hash>,
    confirmed: Option<BlockKey>,
    majority_root: Option<Slot>,
}

impl<I> Follower<I> {
    /// `info` is given the numbers of the block's voters, in their order.
    pub fn new(root: &Frozen, info: impl FnOnce(&[VoterIx]) -> I) -> Self {
        let mut voters = Voters::default();
        let (info, tally) = (info(&voters.learn(root)), Tally::new(root, &[]));
        Self {
            majority_root: tally.majority_root,
            forks: Forks::new(root.key, (tally, info)),
            voters,
            confirmations: Confirmations::default(),
            duplicates: BTreeSet::new(),
            agreed: BTreeMap::new(),
            confirmed: None,
        }
    }

    /// The tip is its heaviest block.
    pub fn forks(&self) -> &Forks<I> {
        &self.forks
    }

    /// Who has voted for what last.
    pub fn voters(&self) -> &Voters {
        &self.voters
    }

    /// What the caller remembers of a block.
    pub fn info_mut(&mut self, key: &BlockKey) -> Option<&mut I> {
        self.forks.info_mut(key)
    }

    /// The highest optimistically confirmed block.
    pub fn confirmed(&self) -> Option<BlockKey> {
        self.confirmed
    }

    /// The highest slot that was told to be final.
    pub fn majority_root(&self) -> Option<Slot> {
        self.majority_root
    }

    /// Parents come before children. `info`: as for `new`. False: it is not taken.
    pub fn handle_frozen(&mut self, block: &Frozen, info: impl FnOnce(&[VoterIx]) -> I, out: &mut Vec<Effect>) -> bool {
        let ignored = if self.forks.contains(&block.key) {
            Some(Ignored::AlreadyFrozen(block.key))
        } else if !self.forks.contains(&block.parent) {
            Some(Ignored::UnknownParent(block.key))
        } else if block.parent.slot >= block.key.slot {
            Some(Ignored::NotAfterParent(block.key))
        } else {
            None
        };
        if let Some(ignored) = ignored {
            out.push(Effect::Ignored(ignored));
            return false;
        }
        let path = self.forks.path_to_root(&block.parent);
        let numbers = self.voters.learn(block);
        self.forks.insert(block.key, block.parent, (Tally::new(block, &path), info(&numbers)));
        let (differences, votes) = self.voters.land(block, &numbers, &path, &self.forks);
        self.forks.shift(&differences);

        // What was known of this slot before we had it.
        if let Some(hash) = self.agreed.get(&block.key.slot) {
            if *hash == block.key.hash {
                self.forks.mark_confirmed(&block.key);
            } else {
                self.forks.mark_duplicate(&block.key);
            }
        } else if self.duplicates.contains(&block.key.slot) {
            self.forks.mark_duplicate(&block.key);
        }
        for voter in self.confirmations.voters(block.key) {
            self.voters.saw(voter, block.key);
        }
        self.announce(block.key, out);

        for (voter, key) in votes {
            self.voters.saw(voter, key);
            self.confirm(voter, key, out);
        }
        // Votes for descendants speak for a block as well, when they landed. Once a block is confirmed, so are its
        // ancestors, so this ends after a step or two.
        for key in path.iter().take_while(|key| self.forks.get(key).is_some_and(|node| !node.confirmed)) {
            let tally = &self.forks.get(&block.key).expect("invariant: it was just added").tally;
            if is_duplicate_confirming(tally.stake_voted(key.slot), tally.total_stake) {
                self.agree(*key, out);
                break;
            }
        }
        true
    }

    /// The block of this slot was dumped, and with it all that descend from it.
    pub fn handle_purged(&mut self, slot: Slot) {
        self.voters.forget(&self.forks.purge(slot));
    }

    /// Somebody's vote on its way; its signature and its authorized voter were checked.
    pub fn handle_vote(&mut self, account: &Pubkey, key: BlockKey, out: &mut Vec<Effect>) {
        let root = self.forks.root().slot;
        let Some(voter) = self.voters.get(account) else {
            out.push(Effect::Ignored(Ignored::UnknownVoter));
            return;
        };
        if key.slot <= root || key.slot > root.saturating_add(VOTE_DISTANCE_MAX) {
            out.push(Effect::Ignored(Ignored::VoteOutOfRange));
            return;
        }
        if self.forks.contains(&key) {
            self.voters.saw(voter, key);
        }
        self.confirm(voter, key, out);
    }

    /// The block that more than 2/3 of the stake has rooted, as the heaviest fork tells: final for everybody.
    pub fn final_block(&mut self, out: &mut Vec<Effect>) -> Option<BlockKey> {
        let heaviest = self.forks.heaviest();
        let slot = self.forks.get(&heaviest)?.tally.majority_root?;
        if self.majority_root < Some(slot) {
            self.majority_root = Some(slot);
            out.push(Effect::SupermajorityRoot(slot));
        }
        self.forks.ancestor_at(&heaviest, slot)
    }

    /// `root` is in the tree. Returns the blocks from the old root to it, oldest first, without `root`.
    pub fn set_root(&mut self, root: BlockKey) -> Vec<BlockKey> {
        let path = self.forks.set_root(root);
        self.confirmations.forget_before(root.slot);
        self.duplicates = self.duplicates.split_off(&root.slot);
        self.agreed = self.agreed.split_off(&root.slot);
        self.voters.forget_epochs_before(self.forks.get(&root).map_or(0, |node| node.tally.epoch));
        path
    }

    /// There is proof that the slot's leader made more than one block.
    pub fn handle_duplicate(&mut self, slot: Slot) {
        let root = self.forks.root().slot;
        if slot <= root || slot > root.saturating_add(VOTE_DISTANCE_MAX) || !self.duplicates.insert(slot) {
            return;
        }
        for key in self.forks.blocks_of(slot).collect::<Vec<_>>() {
            self.forks.mark_duplicate(&key);
        }
    }

    /// Counts a vote for exactly this block.
    fn confirm(&mut self, voter: VoterIx, key: BlockKey, out: &mut Vec<Effect>) {
        let node = self.forks.get(&key);
        // Of a block that we do not have we cannot tell the epoch; that of our heaviest one is right but at a boundary.
        let heaviest = self.forks.heaviest();
        let epoch = node.or_else(|| self.forks.get(&heaviest)).map_or(0, |node| node.tally.epoch);
        let (stake, total) = (self.voters.stake(epoch, voter), self.voters.total(epoch));
        match self.confirmations.add(voter, key, node.is_some(), stake, total) {
            Ok(reached) => {
                if reached.duplicate {
                    self.agree(key, out);
                }
                if reached.optimistic {
                    self.announce(key, out);
                }
            }
            Err(_) => out.push(Effect::Ignored(Ignored::RivalVersion)),
        }
    }

    fn announce(&mut self, key: BlockKey, out: &mut Vec<Effect>) {
        if self.forks.contains(&key) && self.confirmations.announce(key) {
            self.confirmed = self.confirmed.max(Some(key));
            out.push(Effect::OptimisticallyConfirmed(key));
        }
    }

    /// The cluster agreed on this version of a slot.
    pub fn agree(&mut self, key: BlockKey, out: &mut Vec<Effect>) {
        let root = self.forks.root().slot;
        if key.slot <= root || key.slot > root.saturating_add(VOTE_DISTANCE_MAX) || self.agreed.contains_key(&key.slot)
        {
            return;
        }
        self.agreed.insert(key.slot, key.hash);
        for rival in self.forks.blocks_of(key.slot).filter(|rival| *rival != key).collect::<Vec<_>>() {
            self.forks.mark_duplicate(&rival);
        }
        self.forks.mark_confirmed(&key);
        out.push(Effect::DuplicateConfirmed(key));
    }
}

/// The block with this slot on `path`, which has the newest first.
pub fn on_path(path: &[BlockKey], slot: Slot) -> Option<BlockKey> {
    path.binary_search_by(|key| slot.cmp(&key.slot)).ok().map(|index| path[index])
}

/// Agave cluster_info_vote_listener.rs:MAX_VOTE_SLOT_DISTANCE_FROM_ROOT.
const VOTE_DISTANCE_MAX: Slot = 50_000;

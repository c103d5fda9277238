//! Fork choice and commitment under Tower BFT. A fork's weight counts only votes that landed in blocks, while
//! confirmation counts gossip votes too. The caller sets the root, because a voting node must use its tower's root.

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

/// A frozen block with the state of its vote accounts.
#[derive(Clone, Debug)]
pub struct BlockVotes {
    pub key: BlockKey,
    pub parent: BlockKey,
    pub epoch: Epoch,
    pub total_stake: u64,
    /// The state in this block of every vote account that has stake in `epoch`.
    pub votes: Vec<Vote>,
}

/// A summary of one vote account's tower in a frozen bank.
#[derive(Clone, Copy, Debug)]
pub struct Vote {
    pub account: Pubkey,
    pub node: Pubkey,
    pub stake: u64,
    pub newest: Option<Slot>,
    /// The tower's newest vote whose lockout has not expired at this slot (agave consensus.rs:collect_vote_lockouts).
    pub live: Option<Slot>,
    pub root: Option<Slot>,
}

/// An output of Tower BFT commitment tracking. Each confirmation and root is reported once.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Effect {
    /// More than 2/3 of the stake voted for exactly this block, and we have frozen it too.
    OptimisticallyConfirmed(BlockKey),
    /// Over 52 % of the stake voted for this block, counting landed votes for its descendants. Any other block of the
    /// same slot must be dumped.
    DuplicateConfirmed(BlockKey),
    /// More than 2/3 of the stake has this slot or a later one as its root.
    SupermajorityRoot(Slot),
    Ignored(IgnoreReason),
}

/// The reason why a frozen block or a vote was ignored.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum IgnoreReason {
    AlreadyFrozen(BlockKey),
    /// The block's parent was never frozen, or has been pruned.
    UnknownParent(BlockKey),
    NotAfterParent(BlockKey),
    /// The vote account has no stake in any known epoch.
    UnknownVoter,
    /// The vote is at or below the root, or more than `VOTE_DISTANCE_MAX` slots above it.
    VoteOutOfRange,
    /// The voter has already voted for another bank hash of this slot, or too many hashes are tracked for the slot.
    RivalVersion,
}

/// The state of Tower BFT fork choice and confirmation. `I` is the caller's data for each block in the tree.
#[derive(Debug)]
#[doc(alias = "AggregateCommitmentService")]
pub struct ForkChoice<I> {
    forks: Forks<I>,
    voters: Voters,
    confirmations: Confirmations,
    /// The unrooted slots for which the leader is known to have produced several blocks, whether replayed or not.
    duplicates: BTreeSet<Slot>,
    agreed: BTreeMap<Slot, Hash>,
    confirmed: Option<BlockKey>,
    majority_root: Option<Slot>,
}

impl<I> ForkChoice<I> {
    /// Starts a fork tree at `root`. `info` gets the indexes of its voters, and returns custom data to attach to it.
    pub fn new(root: &BlockVotes, info: impl FnOnce(&[VoterIx]) -> I) -> Self {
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

    /// Returns the fork tree, whose heaviest block is the tip.
    pub fn forks(&self) -> &Forks<I> {
        &self.forks
    }

    /// Returns the vote accounts with their stakes and latest votes.
    pub fn voters(&self) -> &Voters {
        &self.voters
    }

    /// Returns the custom data that was attached to a block when it was added to the fork tree.
    pub fn info_mut(&mut self, key: &BlockKey) -> Option<&mut I> {
        self.forks.info_mut(key)
    }

    /// Returns the highest optimistically confirmed block.
    pub fn confirmed(&self) -> Option<BlockKey> {
        self.confirmed
    }

    /// Returns the highest supermajority root so far.
    pub fn majority_root(&self) -> Option<Slot> {
        self.majority_root
    }

    /// Adds a frozen block to the fork tree, with the custom data that `info` returns, and counts the votes in it.
    /// Returns false if the block is already known or has no valid parent in the tree.
    pub fn handle_frozen(
        &mut self,
        block: &BlockVotes,
        info: impl FnOnce(&[VoterIx]) -> I,
        out: &mut Vec<Effect>,
    ) -> bool {
        let ignored = if self.forks.contains(&block.key) {
            Some(IgnoreReason::AlreadyFrozen(block.key))
        } else if !self.forks.contains(&block.parent) {
            Some(IgnoreReason::UnknownParent(block.key))
        } else if block.parent.slot >= block.key.slot {
            Some(IgnoreReason::NotAfterParent(block.key))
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

        // Apply what was learned about this slot before it was frozen.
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
        // Landed votes for descendants count for a block too. The ancestors of a confirmed block are confirmed, so this
        // loop ends after a step or two.
        for key in path.iter().take_while(|key| self.forks.get(key).is_some_and(|node| !node.confirmed)) {
            let tally = &self.forks.get(&block.key).expect("invariant: it was just added").tally;
            if is_duplicate_confirming(tally.stake_voted(key.slot), tally.total_stake) {
                self.mark_confirmed(*key, out);
                break;
            }
        }
        true
    }

    /// Removes a dumped slot and its descendants, and forgets the votes for them.
    pub fn handle_purged(&mut self, slot: Slot) {
        self.voters.forget(&self.forks.purge(slot));
    }

    /// Counts a vote that is not in a block yet. The caller has verified its signature and authorized voter.
    pub fn handle_vote(&mut self, account: &Pubkey, key: BlockKey, out: &mut Vec<Effect>) {
        let root = self.forks.root().slot;
        let Some(voter) = self.voters.get(account) else {
            out.push(Effect::Ignored(IgnoreReason::UnknownVoter));
            return;
        };
        if key.slot <= root || key.slot > root.saturating_add(VOTE_DISTANCE_MAX) {
            out.push(Effect::Ignored(IgnoreReason::VoteOutOfRange));
            return;
        }
        if self.forks.contains(&key) {
            self.voters.saw(voter, key);
        }
        self.confirm(voter, key, out);
    }

    /// Returns the supermajority root on the heaviest fork, and reports it in `out` if it is new.
    pub fn final_block(&mut self, out: &mut Vec<Effect>) -> Option<BlockKey> {
        let heaviest = self.forks.heaviest();
        let slot = self.forks.get(&heaviest)?.tally.majority_root?;
        if self.majority_root < Some(slot) {
            self.majority_root = Some(slot);
            out.push(Effect::SupermajorityRoot(slot));
        }
        self.forks.ancestor_at(&heaviest, slot)
    }

    /// Moves the root to a block of the tree. Returns that block's ancestors from the old root on, oldest first.
    pub fn set_root(&mut self, root: BlockKey) -> Vec<BlockKey> {
        let path = self.forks.set_root(root);
        self.confirmations.forget_before(root.slot);
        self.duplicates = self.duplicates.split_off(&root.slot);
        self.agreed = self.agreed.split_off(&root.slot);
        self.voters.forget_epochs_before(self.forks.get(&root).map_or(0, |node| node.tally.epoch));
        path
    }

    /// Marks a slot as duplicate, after proof that its leader produced more than one block.
    pub fn handle_duplicate(&mut self, slot: Slot) {
        let root = self.forks.root().slot;
        if slot <= root || slot > root.saturating_add(VOTE_DISTANCE_MAX) || !self.duplicates.insert(slot) {
            return;
        }
        for key in self.forks.blocks_of(slot).collect::<Vec<_>>() {
            self.forks.mark_duplicate(&key);
        }
    }

    /// Counts a vote towards the optimistic and duplicate confirmation of exactly this block.
    fn confirm(&mut self, voter: VoterIx, key: BlockKey, out: &mut Vec<Effect>) {
        let node = self.forks.get(&key);
        // For an unknown block, use the heaviest block's epoch, which is wrong only at an epoch boundary.
        let heaviest = self.forks.heaviest();
        let epoch = node.or_else(|| self.forks.get(&heaviest)).map_or(0, |node| node.tally.epoch);
        let (stake, total) = (self.voters.stake(epoch, voter), self.voters.total(epoch));
        match self.confirmations.add(voter, key, node.is_some(), stake, total) {
            Ok(reached) => {
                if reached.duplicate {
                    self.mark_confirmed(key, out);
                }
                if reached.optimistic {
                    self.announce(key, out);
                }
            }
            Err(_) => out.push(Effect::Ignored(IgnoreReason::RivalVersion)),
        }
    }

    fn announce(&mut self, key: BlockKey, out: &mut Vec<Effect>) {
        if self.forks.contains(&key) && self.confirmations.announce(key) {
            self.confirmed = self.confirmed.max(Some(key));
            out.push(Effect::OptimisticallyConfirmed(key));
        }
    }

    /// Marks a block as duplicate-confirmed, and any other blocks of its slot as invalid for fork choice.
    pub fn mark_confirmed(&mut self, key: BlockKey, out: &mut Vec<Effect>) {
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

/// Finds the block of `slot` in `path`, which is sorted newest first.
pub fn on_path(path: &[BlockKey], slot: Slot) -> Option<BlockKey> {
    path.binary_search_by(|key| slot.cmp(&key.slot)).ok().map(|index| path[index])
}

/// The most slots a vote may be ahead of the root (cluster_info_vote_listener.rs:MAX_VOTE_SLOT_DISTANCE_FROM_ROOT).
const VOTE_DISTANCE_MAX: Slot = 50_000;

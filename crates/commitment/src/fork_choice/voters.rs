//! Tracks each vote account's stake and latest vote.

use {
    super::{BlockVotes, Forks, on_path},
    std::collections::{BTreeMap, HashMap},
    tandem_types::{BlockKey, Epoch, Pubkey},
};

/// The index of a vote account in `Voters`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct VoterIx(pub(super) u32);

/// All vote accounts that have had stake since the node's first root.
#[derive(Debug, Default)]
#[doc(alias = "LatestValidatorVotesForFrozenBanks")]
pub struct Voters {
    index: HashMap<Pubkey, VoterIx>,
    voters: Vec<Voter>,
    /// The stakes by voter index, for each epoch that has a block in the fork tree.
    epochs: BTreeMap<Epoch, EpochStakes>,
}

/// The node identity and latest votes of one vote account.
#[derive(Debug)]
pub struct Voter {
    pub node: Pubkey,
    /// The voter's newest landed vote, and the stake that was counted for it in the fork tree.
    pub landed: Option<(BlockKey, u64)>,
    /// The newest vote for a block we have frozen, landed or not. Votes in gossip do not weigh in fork choice (not
    /// everybody sees the same ones), but they count in switch proofs.
    pub seen: Option<BlockKey>,
}

#[derive(Debug, Default)]
struct EpochStakes {
    stakes: Vec<u64>,
    total: u64,
}

impl Voters {
    /// Returns the index of a vote account.
    pub fn get(&self, account: &Pubkey) -> Option<VoterIx> {
        self.index.get(account).copied()
    }

    /// Iterates over the voters in index order.
    pub fn iter(&self) -> impl Iterator<Item = (VoterIx, &Voter)> {
        self.voters.iter().enumerate().map(|(index, voter)| (VoterIx(index as u32), voter))
    }

    /// Returns a voter's stake in `epoch`, or 0 if the fork tree has no block of that epoch.
    pub fn stake(&self, epoch: Epoch, voter: VoterIx) -> u64 {
        self.epochs.get(&epoch).and_then(|epoch| epoch.stakes.get(voter.0 as usize)).copied().unwrap_or(0)
    }

    pub(super) fn total(&self, epoch: Epoch) -> u64 {
        self.epochs.get(&epoch).map_or(0, |epoch| epoch.total)
    }

    /// Records the voters of a frozen block and their stakes. Returns their indexes in the order of `block.votes`.
    pub(super) fn learn(&mut self, block: &BlockVotes) -> Vec<VoterIx> {
        let numbers: Vec<VoterIx> = block.votes.iter().map(|vote| self.number(vote.account, vote.node)).collect();
        let epoch = self.epochs.entry(block.epoch).or_default();
        epoch.total = block.total_stake;
        epoch.stakes.resize(self.voters.len(), 0);
        for (number, vote) in numbers.iter().zip(&block.votes) {
            epoch.stakes[number.0 as usize] = vote.stake;
        }
        numbers
    }

    /// Updates each voter's latest vote from the vote accounts in `block`, whose ancestors are `path`, newest first.
    /// Returns how much stake each block of the fork tree gains or loses, and the block that each voter voted for.
    pub(super) fn land<I>(
        &mut self,
        block: &BlockVotes,
        numbers: &[VoterIx],
        path: &[BlockKey],
        forks: &Forks<I>,
    ) -> (BTreeMap<BlockKey, i128>, Vec<(VoterIx, BlockKey)>) {
        let mut differences: BTreeMap<BlockKey, i128> = BTreeMap::new();
        let mut votes = Vec::with_capacity(numbers.len());
        for (number, landed) in numbers.iter().zip(&block.votes) {
            // A vote lands only where the block it is for is an ancestor, so the slot names the block. Votes older
            // than the root weigh the same on every fork that is left.
            let Some(key) = landed.newest.and_then(|slot| on_path(path, slot)) else { continue };
            votes.push((*number, key));
            if !self.is_newer(*number, key) {
                continue;
            }
            let epoch = forks.get(&key).map_or(block.epoch, |node| node.tally.epoch);
            let stake = self.stake(epoch, *number);
            let voter = &mut self.voters[number.0 as usize];
            if let Some((before, counted)) = voter.landed.replace((key, stake)) {
                *differences.entry(before).or_default() -= i128::from(counted);
            }
            *differences.entry(key).or_default() += i128::from(stake);
        }
        (differences, votes)
    }

    /// Records a landed or gossip vote for a frozen block, if it is the voter's newest.
    pub(super) fn saw(&mut self, voter: VoterIx, key: BlockKey) {
        let seen = &mut self.voters[voter.0 as usize].seen;
        if seen.is_none_or(|before| before.slot < key.slot) {
            *seen = Some(key);
        }
    }

    /// Forgets the votes for dumped blocks, so that a vote for the correct version of the slot counts as new.
    pub(super) fn forget(&mut self, purged: &[BlockKey]) {
        for voter in &mut self.voters {
            if voter.landed.is_some_and(|(key, _)| purged.contains(&key)) {
                voter.landed = None;
            }
            if voter.seen.is_some_and(|key| purged.contains(&key)) {
                voter.seen = None;
            }
        }
    }

    pub(super) fn forget_epochs_before(&mut self, epoch: Epoch) {
        self.epochs = self.epochs.split_off(&epoch);
    }

    /// Returns whether a vote replaces the voter's latest one. The later slot wins, and within a slot the smaller hash
    /// (agave heaviest_subtree_fork_choice.rs).
    fn is_newer(&self, voter: VoterIx, key: BlockKey) -> bool {
        self.voters[voter.0 as usize]
            .landed
            .is_none_or(|(before, _)| key.slot > before.slot || (key.slot == before.slot && key.hash < before.hash))
    }

    fn number(&mut self, account: Pubkey, node: Pubkey) -> VoterIx {
        let next = VoterIx(u32::try_from(self.voters.len()).expect("invariant: fewer than 2^32 vote accounts"));
        let number = *self.index.entry(account).or_insert(next);
        if number == next {
            self.voters.push(Voter { node, landed: None, seen: None });
        }
        self.voters[number.0 as usize].node = node;
        number
    }
}

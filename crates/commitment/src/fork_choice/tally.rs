//! Sums the stake of the votes that have landed in a block, and defines the stake thresholds.

use {
    super::{BlockVotes, on_path},
    std::collections::BTreeMap,
    tandem_types::{BlockKey, Epoch, Slot},
};

/// The voted stake by slot and the supermajority root, according to one frozen bank's vote accounts.
#[derive(Debug, Default)]
pub struct Tally {
    pub epoch: Epoch,
    pub total_stake: u64,
    /// The largest slot that more than 2/3 of the stake has rooted, as this block sees it.
    pub majority_root: Option<Slot>,
    /// For each slot from the root on, newest first, the stake of the voters whose newest unexpired vote is for it.
    voted: Vec<(Slot, u64)>,
}

impl Tally {
    /// Sums a block's votes. `path` lists the block's ancestors, newest first.
    pub(super) fn new(block: &BlockVotes, path: &[BlockKey]) -> Self {
        let live = block.votes.iter().map(|vote| (vote.live.filter(|slot| on_path(path, *slot).is_some()), vote.stake));
        let (epoch, total_stake) = (block.epoch, block.total_stake);
        Self { epoch, total_stake, majority_root: majority_root(block), voted: by_slot(live) }
    }

    /// Returns the stake that voted for the ancestor `slot` or one of its descendants. All votes that have landed in a
    /// block are on its own fork, so every later slot is a descendant.
    pub fn stake_voted(&self, slot: Slot) -> u64 {
        self.voted.iter().take_while(|(voted, _)| *voted >= slot).map(|(_, stake)| stake).sum()
    }
}

/// Returns whether `stake` exceeds 2/3 of `total`. It is exact, whereas agave's VOTE_THRESHOLD_SIZE is a float.
pub fn is_supermajority(stake: u64, total: u64) -> bool {
    u128::from(stake) * 3 > u128::from(total) * 2
}

/// Returns whether `stake` is over the 52 % that duplicate-confirm a block (replay_stage.rs:DUPLICATE_THRESHOLD).
pub(super) fn is_duplicate_confirming(stake: u64, total: u64) -> bool {
    u128::from(stake) * 100 > u128::from(total) * 52
}

/// Returns the highest slot rooted by over 2/3 of the stake (commitment_service.rs:get_highest_super_majority_root).
fn majority_root(block: &BlockVotes) -> Option<Slot> {
    let mut sum = 0u64;
    by_slot(block.votes.iter().map(|vote| (vote.root, vote.stake))).into_iter().find_map(|(slot, stake)| {
        sum = sum.saturating_add(stake);
        is_supermajority(sum, block.total_stake).then_some(slot)
    })
}

/// Sums the stakes by slot, and returns the newest slot first.
fn by_slot(stakes: impl Iterator<Item = (Option<Slot>, u64)>) -> Vec<(Slot, u64)> {
    let mut sums: BTreeMap<Slot, u64> = BTreeMap::new();
    for (slot, stake) in stakes.filter_map(|(slot, stake)| Some((slot?, stake))) {
        let sum = sums.entry(slot).or_default();
        *sum = sum.saturating_add(stake);
    }
    sums.into_iter().rev().collect()
}

//! Checks that our latest leader block has propagated. Building or voting on top of a block that the cluster has not
//! seen would leave us alone on a fork.

use {
    crate::{Config, info::Forks},
    std::collections::BTreeSet,
    tandem_commitment::fork_choice::Voters,
    tandem_types::{BlockKey, Pubkey},
};

/// Our leader blocks that are known to have reached more than a third of the stake.
#[derive(Debug, Default)]
#[doc(alias = "PropagatedStats")]
pub(crate) struct Propagation {
    seen: BTreeSet<BlockKey>,
}

impl Propagation {
    /// Returns our newest unrooted block on `path` if it has not propagated yet. `path` runs from a tip to the root.
    pub fn missing(&mut self, config: &Config, forks: &Forks, voters: &Voters, path: &[BlockKey]) -> Option<BlockKey> {
        let unrooted = path.split_last().map_or(path, |(_root, above)| above);
        let own = unrooted.iter().find(|key| forks.get(key).is_some_and(|node| node.info.leader == config.identity))?;
        if self.seen.contains(own) {
            return None;
        }
        if !has_spread(config, forks, voters, own) {
            return Some(*own);
        }
        self.seen.insert(*own);
        None
    }

    /// Forgets the blocks below `root`.
    pub fn forget_before(&mut self, root: BlockKey) {
        self.seen = self.seen.split_off(&root);
    }
}

/// Returns whether over a third of the stake has our block, counting ourselves and those that voted or built on it.
/// Agave also uses EpochSlots (replay_stage.rs:update_fork_propagated_threshold_from_votes).
fn has_spread(config: &Config, forks: &Forks, voters: &Voters, own: &BlockKey) -> bool {
    let Some(tally) = forks.get(own).map(|node| &node.tally) else { return true };
    let mut builders: BTreeSet<Pubkey> = BTreeSet::from([config.identity]);
    for (key, node) in forks.iter() {
        if key.slot > own.slot && forks.descends(key, own) {
            builders.insert(node.info.leader);
        }
    }
    let ours = voters.get(&config.vote_account);
    let stake = voters
        .iter()
        .filter(|(number, voter)| {
            let voted = [voter.landed.map(|(key, _)| key), voter.seen];
            Some(*number) == ours
                || builders.contains(&voter.node)
                || voted.into_iter().flatten().any(|key| forks.descends(&key, own))
        })
        .fold(0u64, |sum, (number, _)| sum.saturating_add(voters.stake(tally.epoch, number)));
    tally.total_stake == 0 || is_superminority(stake, tally.total_stake)
}

/// Returns whether `stake` exceeds 1/3 of `total` (agave replay_stage.rs:SUPERMINORITY_THRESHOLD).
fn is_superminority(stake: u64, total: u64) -> bool {
    u128::from(stake) * 3 > u128::from(total)
}

//! Selects the frozen block to vote for, if any, and the block to build on.

use {
    crate::{
        Config, HoldReason, LastVote, TowerState,
        info::{BlockInfo, Forks},
        propagation::Propagation,
        switch::{self, Switch},
    },
    std::collections::BTreeSet,
    tandem_commitment::fork_choice::{Node, Voters, is_supermajority, on_path},
    tandem_types::{BlockKey, Slot},
};

/// The fork tree and our tower, from which Tower BFT selects the block to vote for and the block to build on.
pub(crate) struct ChoiceContext<'a> {
    pub config: &'a Config,
    pub forks: &'a Forks,
    pub voters: &'a Voters,
    pub rooted: &'a RootedSlots,
    pub tower: &'a TowerState,
    pub last: Option<&'a LastVote>,
    pub last_height: Option<u64>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Choice {
    pub vote: Option<Vote>,
    /// The block to build on. `None` keeps the current one, if our last vote's fork is unknown and we may not switch.
    pub reset: Option<BlockKey>,
    /// The tip of the last vote's fork, where a refreshed vote could land.
    pub same_fork: Option<BlockKey>,
    /// The reason for not voting for the heaviest block, if that is newer than our last vote.
    pub hold: Option<HoldReason>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Vote {
    pub block: BlockKey,
    pub switch: bool,
}

impl ChoiceContext<'_> {
    /// Selects the vote and reset blocks (agave consensus/fork_choice.rs:select_vote_and_reset_forks).
    pub fn choose(&self, propagation: &mut Propagation) -> Choice {
        let heaviest = self.forks.heaviest();
        let same_fork = self.tip_of_last_vote();
        let last_is_rooted = self.last.is_some_and(|last| self.is_rooted(&last.block));
        let switch = switch::check(self.forks, self.voters, self.last, last_is_rooted, &heaviest);
        let (candidate, reset, hold) = match switch {
            Switch::SameFork => (Some((heaviest, false)), Some(heaviest), None),
            Switch::Proven => (Some((heaviest, true)), Some(heaviest), None),
            Switch::Failed { stake, total } => {
                // Keep building on our own fork. It may look light only because its votes have not landed, and if all
                // its voters left it, no block would be produced in which they could land.
                let hold = HoldReason::Switch { slot: heaviest.slot, stake, total };
                let candidate = same_fork.filter(|tip| !self.last_vote_can_land(tip)).map(|tip| (tip, false));
                (candidate, same_fork, Some(hold))
            }
            // Somebody has to start a fork without the duplicate, for both sides to switch to.
            Switch::Rollback { duplicate } => {
                (None, Some(heaviest), Some(HoldReason::DuplicateRollback { slot: heaviest.slot, duplicate }))
            }
        };
        let choice = Choice { vote: None, reset, same_fork, hold };
        let Some((block, switch)) = candidate else { return self.only_if_recent(choice, &heaviest) };
        if !self.is_recent(block.slot) {
            return self.only_if_recent(choice, &heaviest);
        }
        match self.forbidden(&block, propagation) {
            Some(hold) => self.only_if_recent(Choice { hold: choice.hold.or(Some(hold)), ..choice }, &heaviest),
            None => Choice { vote: Some(Vote { block, switch }), reset: Some(block), hold: None, ..choice },
        }
    }

    fn is_rooted(&self, block: &BlockKey) -> bool {
        *block == self.forks.root()
            || (block.slot < self.forks.root().slot && self.rooted.contains(block.slot, self.forks))
    }

    /// Drops the reported reason for not voting if the heaviest block is too old to vote for anyway.
    fn only_if_recent(&self, choice: Choice, heaviest: &BlockKey) -> Choice {
        Choice { hold: choice.hold.filter(|_| self.is_recent(heaviest.slot)), ..choice }
    }

    fn is_recent(&self, slot: Slot) -> bool {
        slot > self.forks.root().slot && self.tower.last_voted_slot().is_none_or(|last| slot > last)
    }

    /// Returns the tip of our last vote's fork. It may descend from an unconfirmed duplicate block, because that block
    /// can be confirmed only by votes that land on its fork (agave's `heaviest_slot_on_same_voted_fork`).
    fn tip_of_last_vote(&self) -> Option<BlockKey> {
        let last = self.last?.block;
        let Some(node) = self.forks.get(&last) else {
            return self.is_rooted(&last).then(|| self.forks.heaviest());
        };
        if node.invalid_ancestor.is_none() { self.forks.best_of(&last) } else { self.forks.deepest_of(&last) }
    }

    /// Returns whether our last vote has landed on the fork of `tip`, or is still recent enough to land there. If not,
    /// and we may not switch forks, the caller votes for `tip`, which needs no switching proof.
    fn last_vote_can_land(&self, tip: &BlockKey) -> bool {
        let Some(last) = self.last.map(|last| last.block.slot) else { return true };
        let Some(info) = self.forks.get(tip).map(|node| &node.info) else { return true };
        let Some(landed) = info.our_last_landed else { return true };
        let distance = self.last_height.map_or(tip.slot.saturating_sub(last), |height| info.block_height - height);
        landed >= last || last >= tip.slot || distance <= SLOT_HASHES_MAX
    }

    /// Returns the lockout, threshold or propagation rule that forbids a vote for `block`, if any (agave
    /// fork_choice.rs:can_vote_on_candidate_bank, consensus.rs:is_locked_out).
    fn forbidden(&self, block: &BlockKey, propagation: &mut Propagation) -> Option<HoldReason> {
        let path = self.forks.path_to_root(block);
        let is_ancestor = |slot: Slot| on_path(&path, slot).is_some() || self.rooted.contains(slot, self.forks);
        let slot = block.slot;
        let live = self.tower.votes.iter().take(self.tower.live_at(slot));
        if let Some(vote) = live.rev().find(|vote| !is_ancestor(vote.slot())) {
            return Some(HoldReason::LockedOut { slot, by: vote.slot(), until: vote.last_locked_out_slot() });
        }
        let after = self.tower.after_vote(slot);
        if let Some(root) = after.root.filter(|root| !is_ancestor(*root)) {
            return Some(HoldReason::RootMissing { slot, root });
        }
        if let Some(hold) = self.threshold(block, &after) {
            return Some(hold);
        }
        // Our vote is what propagates our own block.
        let is_own = self.forks.get(block).is_some_and(|node| node.info.leader == self.config.identity);
        let missing = if is_own { None } else { propagation.missing(self.config, self.forks, self.voters, &path) };
        missing.map(|own| HoldReason::NotPropagated { slot, own: own.slot })
    }

    /// Runs Tower's threshold check: 2/3 of the stake must have landed votes for the slot of our ninth newest vote, or
    /// for its descendants. agave's shallower thresholds are left out, because it only logs them (consensus.rs).
    fn threshold(&self, block: &BlockKey, after: &TowerState) -> Option<HoldReason> {
        let deep = after.nth_recent(THRESHOLD_DEPTH)?;
        // After many votes have expired, the tower grows again over votes that already passed the threshold.
        let is_unchanged = self.tower.votes.contains(deep);
        if is_unchanged || deep.slot() <= self.forks.root().slot {
            return None;
        }
        let tally = &self.forks.get(block)?.tally;
        let stake = tally.stake_voted(deep.slot());
        (!is_supermajority(stake, tally.total_stake)).then_some(HoldReason::Threshold {
            slot: block.slot,
            deep: deep.slot(),
            stake,
            total: tally.total_stake,
        })
    }
}

/// The slots of the rooted chain, as far back as a tower may refer to them.
#[derive(Debug, Default)]
pub(crate) struct RootedSlots(BTreeSet<Slot>);

impl RootedSlots {
    /// Returns whether the rooted chain has a block at `slot`. It is always false above the root.
    pub fn contains(&self, slot: Slot, forks: &Forks) -> bool {
        slot == forks.root().slot || (slot < forks.root().slot && self.0.contains(&slot))
    }

    /// Adds slots of the rooted chain.
    pub fn extend(&mut self, slots: impl IntoIterator<Item = Slot>) {
        self.0.extend(slots);
    }

    /// Forgets old rooted slots, but keeps those that `tower` has votes for, as their lockouts must still be checked.
    pub fn trim(&mut self, root: Slot, tower: Option<&TowerState>) {
        let horizon = root.saturating_sub(ROOTED_SLOTS_KEPT);
        let is_voted = |slot: Slot| {
            tower.is_some_and(|tower| {
                tower.root == Some(slot) || tower.votes.binary_search_by_key(&slot, |vote| vote.slot()).is_ok()
            })
        };
        let recent = self.0.split_off(&horizon);
        self.0.retain(|slot| is_voted(*slot));
        self.0.extend(recent);
    }
}

/// Returns the slot of our newest landed vote on any fork, and a block that shows it.
pub(crate) fn newest_landed(forks: &Forks) -> Option<(Slot, BlockKey)> {
    let landed = |(key, node): (&BlockKey, &Node<BlockInfo>)| node.info.our_last_landed.map(|slot| (slot, *key));
    forks.iter().filter_map(landed).max()
}

/// The threshold check's depth: the ninth newest vote, counting the new one (consensus.rs:VOTE_THRESHOLD_DEPTH).
const THRESHOLD_DEPTH: usize = 8;
/// The capacity of the SlotHashes sysvar. A vote can land only while its slot is in there.
const SLOT_HASHES_MAX: u64 = 512;
/// How far below the root, in slots, rooted slots are remembered, to tell if a loaded tower's votes are on our fork.
const ROOTED_SLOTS_KEPT: Slot = 8192;

//! Decides which of the pair's votes miss their reward. Rewards are paid by a hundred leaders of equal stake, although
//! fewer validators make the simulated blocks.

use {
    crate::rng::Rng,
    std::collections::BTreeMap,
    tandem_types::{NUM_CONSECUTIVE_LEADER_SLOTS, Slot},
    tandem_votor::NUM_SLOTS_FOR_REWARD,
};

/// The leaders that do not hear the pair, and the votes that a lossy line has dropped.
pub struct RewardLosses {
    schedule_seed: u64,
    deaf_percent: u64,
    /// The first slot whose leader can be deaf.
    deaf_from: Slot,
    /// Whether the vote was dropped, for each slot that was voted in over the lossy line.
    dropped: BTreeMap<Slot, bool>,
}

impl RewardLosses {
    /// Draws the leader schedule, and whether the deaf leaders hear the pair at first.
    pub fn new(deaf_percent: u64, rng: &mut Rng) -> Self {
        Self { schedule_seed: rng.next(), deaf_percent, deaf_from: rng.pick(&[0, 150]), dropped: BTreeMap::new() }
    }

    /// Returns the number of the leader that writes the footer of `slot`. A large deaf stake belongs to one leader.
    pub fn leader(&self, slot: Slot) -> u64 {
        let leader = Rng::new(self.schedule_seed ^ (slot / NUM_CONSECUTIVE_LEADER_SLOTS)).below(100);
        if leader < self.deaf_percent && self.deaf_percent > 10 { 0 } else { leader }
    }

    /// Notes a vote on a lossy line. It drops votes at random, and also whenever it is one vote short of its rate.
    pub fn note_lossy_vote(&mut self, slot: Slot, percent: u64, rng: &mut Rng) {
        let (sent, lost) = (self.dropped.len() as u64, self.dropped.values().filter(|it| **it).count() as u64);
        self.dropped.entry(slot).or_insert_with(|| rng.permille(10 * percent) || (lost + 1) * 100 <= sent * percent);
    }

    /// Returns whether the footer of `slot` lacks a vote that the pair has sent.
    pub fn omits(&self, slot: Slot) -> bool {
        slot >= self.deaf_from && self.leader(slot) < self.deaf_percent
            || self.dropped.get(&slot.saturating_sub(NUM_SLOTS_FOR_REWARD)) == Some(&true)
    }
}

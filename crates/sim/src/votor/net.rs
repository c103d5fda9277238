//! The stakes, the leader schedule and the network of a Votor simulation.

use {
    super::faults::Plan,
    crate::rng::Rng,
    std::{ops::RangeInclusive, time::Duration},
    tandem_types::{NUM_CONSECUTIVE_LEADER_SLOTS, Slot},
    tandem_votor::{Epoch, Stakes},
};

/// The stakes and the leader schedule. Stakes are indexed by validator, because ranks change with each epoch.
#[derive(Clone, Debug)]
pub struct Cluster {
    pub stakes: Vec<u64>,
    schedule: u64,
}

impl Cluster {
    /// Draws seven to twelve validators, whose stakes differ by a factor of up to about three.
    pub fn draw(rng: &mut Rng) -> Self {
        let voters = rng.between(7, 12);
        Self { stakes: (0..voters).map(|_| rng.between(50, 160)).collect(), schedule: rng.next() }
    }

    /// Returns the total stake.
    pub fn total(&self) -> u64 {
        self.stakes.iter().sum()
    }

    /// Returns an epoch's slots, stakes by rank and block time, as Votor takes them.
    pub fn epoch(&self, number: u64) -> Epoch {
        let first = number * EPOCH;
        let stakes = (0..self.stakes.len()).map(|rank| self.stakes[self.voter(rank, first)]).collect();
        let block_time = BLOCK_TIMES[number as usize % BLOCK_TIMES.len()];
        Epoch { slots: first..=first + EPOCH - 1, stakes: Stakes::new(stakes), block_time }
    }

    /// Returns the time that the leader has to produce the block of `slot`.
    pub fn block_time(slot: Slot) -> Duration {
        BLOCK_TIMES[(slot / EPOCH) as usize % BLOCK_TIMES.len()]
    }

    /// Returns the rank of a validator in the epoch of `slot`.
    pub fn rank(&self, voter: usize, slot: Slot) -> usize {
        (voter + (slot / EPOCH) as usize) % self.stakes.len()
    }

    /// Returns the validator that has this rank in the epoch of `slot`.
    pub fn voter(&self, rank: usize, slot: Slot) -> usize {
        let count = self.stakes.len();
        (rank + count - (slot / EPOCH) as usize % count) % count
    }

    /// Returns the leader of the window that contains `slot`.
    pub fn leader(&self, slot: Slot) -> usize {
        let window = slot / NUM_CONSECUTIVE_LEADER_SLOTS;
        Rng::new(self.schedule ^ window).index(self.stakes.len())
    }
}

/// The partitions, loss and delay of the simulated network.
#[derive(Clone, Debug)]
pub struct Net {
    /// The partition of each node. Messages between different partitions are lost.
    pub side: Vec<u8>,
    pub loss_permille: u64,
    pub delay_ms: RangeInclusive<u64>,
}

impl Net {
    /// Returns an unpartitioned network with the loss and delay of `plan`.
    pub fn new(nodes: usize, plan: &Plan) -> Self {
        Self { side: vec![0; nodes], loss_permille: plan.loss_permille, delay_ms: 2..=plan.delay_max_ms }
    }

    /// Removes all partitions and loss, and makes the delays short.
    pub fn heal(&mut self) {
        *self = Self { side: vec![0; self.side.len()], loss_permille: 0, delay_ms: 2..=60 };
    }

    /// Draws the delay of a message, or returns `None` if it is lost.
    pub fn travel(&self, rng: &mut Rng, from: usize, to: usize) -> Option<Duration> {
        let arrives = self.side[from] == self.side[to] && !rng.permille(self.loss_permille);
        arrives.then(|| Duration::from_millis(rng.between(*self.delay_ms.start(), *self.delay_ms.end())))
    }
}

/// The slots per epoch, which are few so that a run has several epochs.
pub const EPOCH: u64 = 48;
const BLOCK_TIMES: [Duration; 3] = [Duration::from_millis(400), Duration::from_millis(300), Duration::from_millis(200)];

//! The leader's PoH generator, which hashes, mixes in transactions and produces ticks.

use {
    crate::chain::{hash_times, sha256},
    tandem_types::Hash,
};

/// A PoH hash chain that counts down to its next tick. Without `hashes_per_tick` the caller decides when to tick.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Poh {
    hash: [u8; 32],
    num_hashes: u64,
    /// The hashes in one tick, or `u64::MAX` in low-power ("sleep") mode.
    hashes_per_tick: u64,
    remaining: u64,
    ticks: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PohEntry {
    pub num_hashes: u64,
    pub hash: Hash,
}

impl Poh {
    /// Starts a PoH chain at `hash`. Like agave, panics if `hashes_per_tick` is below 2, as no transaction would fit.
    pub fn new(hash: Hash, hashes_per_tick: Option<u64>) -> Self {
        let hashes_per_tick = hashes_per_tick.unwrap_or(NO_HASH_COUNT);
        assert!(hashes_per_tick > 1, "a tick needs at least two hashes");
        Self { hash: hash.to_bytes(), num_hashes: 0, hashes_per_tick, remaining: hashes_per_tick, ticks: 0 }
    }

    /// Restarts the PoH chain at `hash`, the last blockhash of the block that the leader now builds on.
    pub fn reset(&mut self, hash: Hash, hashes_per_tick: Option<u64>) {
        *self = Self::new(hash, hashes_per_tick);
    }

    /// Returns the chain's newest hash.
    pub fn current(&self) -> Hash {
        Hash::new_from_array(self.hash)
    }

    /// Returns the hashes in one tick, or `None` in low-power mode.
    pub fn hashes_per_tick(&self) -> Option<u64> {
        (self.hashes_per_tick != NO_HASH_COUNT).then_some(self.hashes_per_tick)
    }

    /// Returns how many more hashes complete the next tick, or `None` in low-power mode (no `hashes_per_tick`).
    pub fn remaining_until_tick(&self) -> Option<u64> {
        self.hashes_per_tick().map(|_| self.remaining)
    }

    /// Returns the number of ticks since the chain was created or reset.
    pub fn ticks(&self) -> u64 {
        self.ticks
    }

    /// Hashes up to `max` times, but leaves a tick's last hash to `Self::tick`. Returns whether that call is now due.
    pub fn hash(&mut self, max: u64) -> bool {
        let count = max.min(self.remaining - 1);
        hash_times(&mut self.hash, count);
        self.num_hashes += count;
        self.remaining -= count;
        self.remaining == 1
    }

    /// Mixes a hash of transactions into the chain. Returns `None` if `tick` must be called first.
    pub fn record(&mut self, mixin: Hash) -> Option<PohEntry> {
        if self.remaining == 1 {
            return None;
        }
        self.hash = sha256(&[&self.hash, mixin.as_ref()]);
        self.remaining -= 1;
        Some(self.emit())
    }

    /// Hashes once, and returns a tick if that completes one. In low-power mode every call returns a tick.
    pub fn tick(&mut self) -> Option<PohEntry> {
        hash_times(&mut self.hash, 1);
        self.remaining -= 1;
        if self.hashes_per_tick != NO_HASH_COUNT && self.remaining != 0 {
            self.num_hashes += 1;
            return None;
        }
        self.remaining = self.hashes_per_tick;
        self.ticks += 1;
        Some(self.emit())
    }

    /// Returns the entry that ends at the current hash, and restarts the hash count.
    fn emit(&mut self) -> PohEntry {
        let num_hashes = self.num_hashes + 1;
        self.num_hashes = 0;
        PohEntry { num_hashes, hash: Hash::new_from_array(self.hash) }
    }
}

const NO_HASH_COUNT: u64 = u64::MAX;

#[cfg(test)]
mod tests {
    use {
        super::*,
        crate::{
            chain::{hash_transactions, verify_chain},
            entry::Entry,
            testing::transfer,
            ticks::TickVerifier,
        },
    };

    #[test]
    fn ticks_come_when_the_hashes_are_used_up() {
        let mut poh = Poh::new(Hash::default(), Some(3));
        assert_eq!(poh.tick(), None);
        assert_eq!(poh.remaining_until_tick(), Some(2));
        assert!(poh.hash(1_000_000), "stops before the tick's own hash");
        assert!(poh.hash(1_000_000), "and stays there");
        assert_eq!(poh.record(Hash::default()), None, "a mix would take the tick's hash");
        assert_eq!(poh.tick().unwrap().num_hashes, 3);
        assert_eq!(poh.ticks(), 1);
        assert_eq!(poh.remaining_until_tick(), Some(3));
        assert_eq!(poh.record(Hash::default()).unwrap().num_hashes, 1);
    }

    #[test]
    fn sleep_mode_ticks_on_every_call() {
        let mut poh = Poh::new(Hash::default(), None);
        assert_eq!(poh.tick().unwrap().num_hashes, 1);
        assert!(!poh.hash(4));
        assert_eq!(poh.tick().unwrap().num_hashes, 5);
        assert_eq!(poh.remaining_until_tick(), None);
    }

    #[test]
    fn what_it_makes_verifies() {
        for hashes_per_tick in [Some(7), Some(100), None] {
            let start = Hash::new_from_array([1; 32]);
            let mut poh = Poh::new(start, hashes_per_tick);
            let mut entries = Vec::new();
            for slot_tick in 0..4u8 {
                poh.hash(2);
                let transactions = vec![transfer(slot_tick)];
                let PohEntry { num_hashes, hash } = poh.record(hash_transactions(&transactions)).unwrap();
                entries.push(Entry { num_hashes, hash, transactions });
                let PohEntry { num_hashes, hash } = loop {
                    poh.hash(3);
                    if let Some(tick) = poh.tick() {
                        break tick;
                    }
                };
                entries.push(Entry { num_hashes, hash, transactions: vec![] });
            }
            assert!(verify_chain(&start, &entries));
            assert_eq!(TickVerifier::new(4, hashes_per_tick).check(&entries, true), Ok(()));
        }
    }
}

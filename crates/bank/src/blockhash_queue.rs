//! The recent blockhashes. Their fee rates no longer set fees, but still enter the bank hash via sysvars and nonces.

use {
    serde::{Deserialize, Serialize},
    std::collections::HashMap,
    tandem_types::Hash,
};

/// The last 301 blockhashes of a fork with their fee rates (solana-accounts-db-4.4.0/src/blockhash_queue.rs).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BlockhashQueue {
    last_index: u64,
    last: Hash,
    infos: HashMap<Hash, Info>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Info {
    index: u64,
    lamports_per_signature: u64,
}

impl BlockhashQueue {
    /// Creates a queue that holds only the genesis hash.
    pub fn from_genesis(hash: Hash, lamports_per_signature: u64) -> Self {
        let infos = HashMap::from([(hash, Info { index: 0, lamports_per_signature })]);
        Self { last_index: 0, last: hash, infos }
    }

    /// Creates the queue from a snapshot, which lists each hash with its index and fee rate.
    pub fn restored(last_index: u64, last: Hash, hashes: impl IntoIterator<Item = (Hash, u64, u64)>) -> Self {
        // An index above the last one would make its age underflow. Only a forged snapshot can have one.
        let infos = hashes
            .into_iter()
            .map(|(hash, index, lamports_per_signature)| {
                (hash, Info { index: index.min(last_index), lamports_per_signature })
            })
            .collect();
        Self { last_index, last, infos }
    }

    /// Adds a block's blockhash, and evicts the hashes that are more than 300 blocks old.
    pub fn register(&mut self, hash: Hash, lamports_per_signature: u64) {
        self.last_index += 1;
        // The purge comes before the insertion and only when the queue is full, so it holds up to 301 hashes.
        if self.infos.len() as u64 >= AGE_KEPT_MAX {
            let last_index = self.last_index;
            self.infos.retain(|_, info| last_index - info.index <= AGE_KEPT_MAX);
        }
        // A hash that comes again (slot 0 of a cluster without a hash count) moves to the front.
        self.infos.insert(hash, Info { index: self.last_index, lamports_per_signature });
        self.last = hash;
    }

    /// Returns the newest blockhash.
    pub fn last(&self) -> Hash {
        self.last
    }

    /// Returns the index of the newest blockhash. The genesis hash has index 0.
    pub fn last_index(&self) -> u64 {
        self.last_index
    }

    /// Iterates over each hash with its index and fee rate, in no particular order.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (&Hash, u64, u64)> {
        self.infos.iter().map(|(hash, info)| (hash, info.index, info.lamports_per_signature))
    }

    /// Returns how many blockhashes were registered after `hash`, or `None` if it is not in the queue.
    pub fn age(&self, hash: &Hash) -> Option<u64> {
        self.infos.get(hash).map(|info| self.last_index - info.index)
    }

    /// Returns whether `hash` is in the queue and at most `age_max` blocks old.
    pub fn is_valid(&self, hash: &Hash, age_max: u64) -> bool {
        self.age(hash).is_some_and(|age| age <= age_max)
    }

    /// Returns the fee rate that was registered with `hash`.
    pub fn lamports_per_signature(&self, hash: &Hash) -> Option<u64> {
        self.infos.get(hash).map(|info| info.lamports_per_signature)
    }

    /// Returns the newest `count` hashes with their fee rates, newest first.
    pub fn newest_first(&self, count: usize) -> Vec<(Hash, u64)> {
        let mut entries: Vec<_> = self.infos.iter().collect();
        entries.sort_unstable_by_key(|(_, info)| std::cmp::Reverse(info.index));
        entries.into_iter().take(count).map(|(hash, info)| (*hash, info.lamports_per_signature)).collect()
    }
}

const AGE_KEPT_MAX: u64 = solana_clock::MAX_RECENT_BLOCKHASHES as u64;

#[cfg(test)]
mod tests {
    use super::*;

    fn hash(n: u64) -> Hash {
        let mut bytes = [0; 32];
        bytes[..8].copy_from_slice(&n.to_le_bytes());
        Hash::new_from_array(bytes)
    }

    fn queue(count: u64) -> BlockhashQueue {
        let mut queue = BlockhashQueue::from_genesis(hash(0), 0);
        (1..=count).for_each(|n| queue.register(hash(n), n));
        queue
    }

    #[test]
    fn an_age_of_150_admits_151_hashes() {
        let queue = queue(200);
        let valid = (0..=200).filter(|n| queue.is_valid(&hash(*n), 150)).collect::<Vec<_>>();
        assert_eq!(valid, (50..=200).collect::<Vec<_>>());
    }

    #[test]
    fn up_to_301_hashes_are_kept() {
        let queue = queue(1000);
        assert_eq!(queue.infos.len(), 301);
        assert_eq!(queue.age(&hash(700)), Some(300));
        assert_eq!(queue.age(&hash(699)), None);
    }

    #[test]
    fn a_repeated_hash_moves_to_the_front() {
        let mut queue = queue(3);
        queue.register(hash(0), 9);
        assert_eq!(queue.last(), hash(0));
        assert_eq!(queue.newest_first(2), [(hash(0), 9), (hash(3), 3)]);
        assert_eq!(queue.age(&hash(0)), Some(0));
    }
}

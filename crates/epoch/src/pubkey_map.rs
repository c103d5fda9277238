//! A map keyed by `Pubkey` that is cheap to clone for every bank, and needs little more memory than an array.

use {
    rayon::prelude::*,
    std::{collections::BTreeMap, iter, sync::Arc},
    tandem_types::Pubkey,
};

/// A copy-on-write map, sharded by the keys' leading bits so that iteration is in key order. The first write after a
/// clone copies only the list of shards and the recent writes of one shard.
#[derive(Clone, Debug)]
pub struct PubkeyMap<V> {
    shards: Arc<Vec<Arc<Shard<V>>>>,
    len: usize,
}

#[derive(Clone, Debug)]
struct Shard<V> {
    /// The shard's base entries, sorted by key. They never change, so all clones of the map share them.
    array: Arc<[(Pubkey, V)]>,
    /// The shard's recent writes, which override its immutable base entries in `array`. `None` marks a removed key.
    changes: BTreeMap<Pubkey, Option<V>>,
}

impl<V> Shard<V> {
    fn new(sorted: Vec<(Pubkey, V)>) -> Self {
        Self { array: sorted.into(), changes: BTreeMap::new() }
    }

    fn in_array(&self, key: &Pubkey) -> Option<&V> {
        self.array.binary_search_by(|(other, _)| other.cmp(key)).ok().map(|index| &self.array[index].1)
    }

    fn iter(&self) -> impl Iterator<Item = (&Pubkey, &V)> {
        let (mut array, mut changes) = (self.array.iter().peekable(), self.changes.iter().peekable());
        iter::from_fn(move || {
            loop {
                let comes_first = |(key, _): &&(Pubkey, V)| changes.peek().is_none_or(|(changed, _)| key < *changed);
                if let Some((key, value)) = array.next_if(comes_first) {
                    return Some((key, value));
                }
                let (key, value) = changes.next()?;
                array.next_if(|(replaced, _)| replaced == key);
                if let Some(value) = value {
                    return Some((key, value));
                }
            }
        })
    }
}

impl<V> Default for PubkeyMap<V> {
    fn default() -> Self {
        let empty = Arc::new(Shard::new(Vec::new()));
        Self { shards: Arc::new(vec![empty; SHARDS]), len: 0 }
    }
}

impl<V> PubkeyMap<V> {
    /// Returns the number of entries.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Returns whether the map has no entries.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Returns the value of `key`, if any.
    pub fn get(&self, key: &Pubkey) -> Option<&V> {
        let shard = &self.shards[shard_of(key)];
        shard.changes.get(key).map_or_else(|| shard.in_array(key), Option::as_ref)
    }

    /// Returns whether `key` has a value.
    pub fn contains_key(&self, key: &Pubkey) -> bool {
        self.get(key).is_some()
    }

    /// Iterates in the order of the keys.
    pub fn iter(&self) -> impl Iterator<Item = (&Pubkey, &V)> {
        self.shards.iter().flat_map(|shard| shard.iter())
    }

    /// Iterates over the values in the order of their keys.
    pub fn values(&self) -> impl Iterator<Item = &V> {
        self.iter().map(|(_, value)| value)
    }
}

impl<V: Send + Sync> PubkeyMap<V> {
    /// Builds a map in parallel from ascending `keys`. `value` gets a key's index, and returns `None` to omit the key.
    pub fn par_from_keys(keys: &[Pubkey], value: impl Fn(usize) -> Option<V> + Sync) -> Self {
        assert!(keys.is_sorted_by(|first, second| first < second), "the keys are distinct and ascending");
        let first_of = |shard: usize| keys.partition_point(|key| shard_of(key) < shard);
        Self::par_from_shards(|shard| {
            (first_of(shard)..first_of(shard + 1)).filter_map(|index| Some((keys[index], value(index)?))).collect()
        })
    }

    /// Returns a parallel iterator over the map's entries.
    pub fn par_iter(&self) -> impl ParallelIterator<Item = (&Pubkey, &V)> {
        self.shards.par_iter().flat_map_iter(|shard| shard.iter())
    }

    /// Builds another map on all cores from the keys for which `change` returns a value.
    pub fn par_filter_map(&self, change: impl Fn(&V) -> Option<V> + Sync) -> Self {
        Self::par_from_shards(|shard| {
            self.shards[shard].iter().filter_map(|(key, value)| Some((*key, change(value)?))).collect()
        })
    }

    fn par_from_shards(sorted: impl Fn(usize) -> Vec<(Pubkey, V)> + Sync) -> Self {
        let shards: Vec<_> = (0..SHARDS).into_par_iter().map(|shard| Arc::new(Shard::new(sorted(shard)))).collect();
        Self { len: shards.iter().map(|shard| shard.array.len()).sum(), shards: Arc::new(shards) }
    }
}

impl<V: Clone> PubkeyMap<V> {
    /// Sets the value of `key`, and returns its previous value.
    pub fn insert(&mut self, key: Pubkey, value: V) -> Option<V> {
        let shard = self.shard_mut(&key);
        let old = shard.changes.insert(key, Some(value)).unwrap_or_else(|| shard.in_array(&key).cloned());
        self.len += usize::from(old.is_none());
        old
    }

    /// Removes `key`, and returns its value.
    pub fn remove(&mut self, key: &Pubkey) -> Option<V> {
        // A miss must not copy a shard: votes of unknown accounts would then cost one per block.
        let old = self.get(key)?.clone();
        self.shard_mut(key).changes.insert(*key, None);
        self.len -= 1;
        Some(old)
    }

    /// Returns a mutable reference to the value of `key`. Changes through it do not affect clones of the map.
    pub fn get_mut(&mut self, key: &Pubkey) -> Option<&mut V> {
        let value = self.get(key)?.clone();
        self.shard_mut(key).changes.entry(*key).or_insert(Some(value)).as_mut()
    }

    /// Returns the key's shard for writing, after merging its `changes` into its sorted array if there are many.
    fn shard_mut(&mut self, key: &Pubkey) -> &mut Shard<V> {
        let shard = &mut Arc::make_mut(&mut self.shards)[shard_of(key)];
        if shard.changes.len() >= CHANGES_MAX {
            *shard = Arc::new(Shard::new(shard.iter().map(|(key, value)| (*key, value.clone())).collect()));
        }
        Arc::make_mut(shard)
    }
}

impl<V: Clone> FromIterator<(Pubkey, V)> for PubkeyMap<V> {
    fn from_iter<I: IntoIterator<Item = (Pubkey, V)>>(entries: I) -> Self {
        let mut map = Self::default();
        for (key, value) in entries {
            map.insert(key, value);
        }
        map
    }
}

impl<V: PartialEq> PubkeyMap<V> {
    /// Returns the keys whose entries differ from those in `earlier`, an older clone. It skips shards that both share.
    pub fn changed_since<'a>(&'a self, earlier: &'a Self) -> impl Iterator<Item = &'a Pubkey> {
        let shards = self.shards.iter().zip(earlier.shards.iter()).filter(|(now, then)| !Arc::ptr_eq(now, then));
        shards.flat_map(move |(now, then)| {
            let written = now.iter().filter(move |(key, value)| earlier.get(key) != Some(value));
            written.chain(then.iter().filter(move |(key, _)| !self.contains_key(key))).map(|(key, _)| key)
        })
    }
}

impl<V: PartialEq> PartialEq for PubkeyMap<V> {
    fn eq(&self, other: &Self) -> bool {
        self.len == other.len && self.iter().eq(other.iter())
    }
}

fn shard_of(key: &Pubkey) -> usize {
    let [first, second, ..] = key.to_bytes();
    usize::from(u16::from_be_bytes([first, second]) >> (16 - SHARD_BITS))
}

/// The number of leading key bits that select a shard. With a million stake accounts, a shard has about 4,000.
const SHARD_BITS: u32 = 8;
const SHARDS: usize = 1 << SHARD_BITS;
/// The number of changed keys at which a shard's sorted array is rebuilt. Stake rewards change about 16 per block.
const CHANGES_MAX: usize = 128;

#[cfg(test)]
mod tests {
    use {super::*, proptest::prelude::*};

    proptest! {
        /// The map behaves like a `BTreeMap`, and a clone never sees later changes to the original.
        #[test]
        fn same_as_btree_map(operations in prop::collection::vec((any::<[u8; 2]>(), any::<Option<u8>>()), 0..200)) {
            let mut ours = PubkeyMap::default();
            let mut model = BTreeMap::new();
            let mut snapshots = Vec::new();
            for ([first, second], value) in operations {
                let mut bytes = [0; 32];
                bytes[0] = first;
                bytes[31] = second;
                let key = Pubkey::new_from_array(bytes);
                snapshots.push((ours.clone(), model.clone()));
                match value {
                    Some(value) => prop_assert_eq!(ours.insert(key, value), model.insert(key, value)),
                    None => prop_assert_eq!(ours.remove(&key), model.remove(&key)),
                }
            }
            snapshots.push((ours, model));
            for (ours, model) in snapshots {
                prop_assert_eq!(ours.len(), model.len());
                prop_assert!(ours.iter().eq(model.iter()));
            }
        }
    }

    #[test]
    fn a_shard_with_many_changes_equals_a_plain_map_and_leaves_its_clones_alone() {
        let key = |n: u32| {
            Pubkey::new_from_array(std::array::from_fn(|at| if at < 28 { 0 } else { n.to_be_bytes()[at - 28] }))
        };
        let mut map = PubkeyMap::par_from_keys(&Vec::from_iter((0..300).map(key)), |_| Some(0));
        let mut model: BTreeMap<Pubkey, u32> = (0..300).map(|n| (key(n), 0)).collect();
        let (first, first_model) = (map.clone(), model.clone());
        for step in 0..3_000_u32 {
            let key = key((step.wrapping_mul(2_654_435_761) >> 8) % 500);
            match step % 3 {
                0 => assert_eq!(map.insert(key, step), model.insert(key, step)),
                1 => assert_eq!(map.remove(&key), model.remove(&key)),
                _ => {
                    assert_eq!(map.get_mut(&key).map(|value| *value += 1), model.get_mut(&key).map(|value| *value += 1))
                }
            }
            assert!(map.len() == model.len() && map.iter().eq(&model), "step {step}");
        }
        assert!(first.iter().eq(&first_model));
    }
}

//! A growable bit set of shred indices. Unlike `FixedBitSet`, it accepts indices and ranges beyond its length.

use {fixedbitset::FixedBitSet, std::ops::Range};

#[derive(Clone, Debug, Default)]
pub struct Bits(FixedBitSet);

impl Bits {
    /// Returns whether `index` is in the set.
    pub fn contains(&self, index: u32) -> bool {
        self.0.contains(index as usize)
    }

    /// Adds `index`, growing the set if necessary.
    pub fn insert(&mut self, index: u32) {
        self.0.grow_and_insert(index as usize);
    }

    /// Removes `index` if it is in the set.
    pub fn remove(&mut self, index: u32) {
        if self.contains(index) {
            self.0.remove(index as usize);
        }
    }

    /// Returns how many indices in `range` are in the set.
    pub fn count(&self, range: Range<u32>) -> usize {
        self.ones(range).count()
    }

    /// Returns the indices in `range` that are in the set, ascending.
    pub fn ones(&self, range: Range<u32>) -> impl Iterator<Item = u32> + '_ {
        let end = range.end.min(self.0.len() as u32);
        (range.start..end).filter(|index| self.contains(*index))
    }

    /// Returns the indices in `range` that are not in the set, ascending.
    pub fn zeros(&self, range: Range<u32>) -> impl Iterator<Item = u32> + '_ {
        range.filter(|index| !self.contains(*index))
    }

    /// Returns the first index from `start` on that is not in the set.
    pub fn first_zero(&self, start: u32) -> u32 {
        self.zeros(start..u32::MAX).next().unwrap_or(u32::MAX)
    }

    /// Returns the highest index plus one, or 0 if the set is empty.
    pub fn end(&self) -> u32 {
        self.0.maximum().map_or(0, |last| last as u32 + 1)
    }
}

#[cfg(test)]
mod tests {
    use {super::*, proptest::prelude::*, std::collections::BTreeSet};

    proptest! {
        #[test]
        fn is_a_set(inserted in proptest::collection::vec(0u32..300, 0..200), removed in proptest::collection::vec(0u32..300, 0..50), start in 0u32..320) {
            let mut bits = Bits::default();
            let mut set = BTreeSet::new();
            for index in inserted {
                bits.insert(index);
                set.insert(index);
            }
            for index in removed {
                bits.remove(index);
                set.remove(&index);
            }
            prop_assert_eq!(bits.end(), set.last().map_or(0, |last| last + 1));
            prop_assert_eq!(bits.first_zero(start), (start..).find(|index| !set.contains(index)).unwrap());
            prop_assert_eq!(bits.ones(start..400).collect::<Vec<_>>(), set.range(start..400).copied().collect::<Vec<_>>());
            prop_assert_eq!(bits.count(0..u32::MAX), set.len());
            prop_assert_eq!(bits.zeros(start..310).collect::<Vec<_>>(), (start..310).filter(|index| !set.contains(index)).collect::<Vec<_>>());
        }
    }
}

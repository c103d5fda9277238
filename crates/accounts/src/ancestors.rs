//! The ancestor slots of a bank.

use {
    crate::pins::{Pin, PinLink},
    tandem_types::Slot,
};

/// The slots whose writes a bank sees: its own, and its ancestors that were unrooted when it was created.
///
/// Rooted slots need not be listed, because their writes are in the rooted store, which every bank sees.
#[derive(Debug, Default)]
pub struct Ancestors {
    ascending: Vec<Slot>,
    pub(crate) link: PinLink,
}

impl Ancestors {
    /// Creates a set that contains only `slot`.
    pub fn only(slot: Slot) -> Self {
        Self { ascending: vec![slot], ..Self::default() }
    }

    /// Returns the ancestors of a child bank at `slot`, without the slots up to `root`.
    pub fn child(&self, slot: Slot, root: Slot) -> Self {
        assert!(self.ascending.last().is_none_or(|tip| *tip < slot), "a child's slot is after its parent's");
        let rooted_count = self.ascending.partition_point(|ancestor| *ancestor <= root);
        let mut ascending = Vec::with_capacity(self.ascending.len() - rooted_count + 1);
        ascending.extend_from_slice(&self.ascending[rooted_count..]);
        ascending.push(slot);
        Self { ascending, ..Self::default() }
    }

    /// Returns these ancestors without the bank's own slot, to read accounts as they were before the block.
    pub fn without_tip(&self) -> Self {
        let mut parents = self.ascending.clone();
        parents.pop();
        Self { ascending: parents, ..Self::default() }
    }

    pub(crate) fn without_pin(&self) -> Self {
        Self { ascending: self.ascending.clone(), ..Self::default() }
    }

    pub(crate) fn pin(&self) -> Option<Pin> {
        self.link.get()
    }

    /// Returns whether `slot` is listed. Rooted ancestors may be missing.
    pub fn contains(&self, slot: Slot) -> bool {
        self.ascending.binary_search(&slot).is_ok()
    }

    /// Returns the highest listed slot.
    pub fn tip(&self) -> Option<Slot> {
        self.ascending.last().copied()
    }

    /// Iterates over the slots in ascending order.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = Slot> + '_ {
        self.ascending.iter().copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_child_sees_its_line_down_to_the_root() {
        let line = Ancestors::only(1).child(2, 0).child(5, 1);
        assert_eq!(line.iter().collect::<Vec<_>>(), [2, 5]);
        assert!(line.contains(5) && line.contains(2) && !line.contains(1) && !line.contains(3));
        assert_eq!(line.without_tip().iter().collect::<Vec<_>>(), [2]);
        assert_eq!(line.tip(), Some(5));
    }
}

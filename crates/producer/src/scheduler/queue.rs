//! Holds the waiting units of one queue in their order of service, and hides those that are set aside.

use {
    super::Unit,
    ahash::AHashMap,
    std::{cmp::Reverse, collections::BTreeSet, ops::Bound},
    tandem_types::Pubkey,
};

/// Orders units: the best paying comes first, and among equals the oldest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Rank {
    priority: Reverse<u64>,
    arrival: u64,
    pub(super) id: u64,
}

impl Rank {
    pub(super) fn of(unit: &Unit, arrival: u64) -> Self {
        Self { priority: Reverse(if unit.queue.is_ordered() { 0 } else { unit.priority() }), arrival, id: unit.id }
    }

    pub(super) fn pays_more_than(self, other: Self) -> bool {
        self.priority.0 > other.priority.0
    }
}

/// Names units that are alike in what holds them up, so that the best of them can stand for all. A size class is the
/// binary logarithm of a size: a large unit that does not fit must not hide a small one that does.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) enum Group {
    /// These units need an account that was locked or at its cost limit.
    Account { key: Pubkey, is_written: bool, cost_class: u32 },
    /// These units did not fit into what was left of a block.
    Block { cost_class: u32 },
    /// These units allocate more account data than was left for a block.
    Allocation { bytes_class: u32 },
    /// These units copy more account data than was left for a block, or for the account that is named.
    Copying { key: Option<Pubkey>, bytes_class: u32 },
    /// The bank refused these units in the block with this number.
    RefusedBy { block: u64 },
    /// These ordered units conflict with an earlier one that is not done.
    Behind,
    /// These units pay tips, which would go to somebody else.
    Tips,
}

#[derive(Default)]
pub(super) struct WaitingQueue {
    all: BTreeSet<Rank>,
    transactions: usize,
    /// Holds the units without a group, and the best unit of each group.
    visible: BTreeSet<Rank>,
    groups: AHashMap<Group, BTreeSet<Rank>>,
}

impl WaitingQueue {
    pub(super) fn transactions(&self) -> usize {
        self.transactions
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Rank> {
        self.all.iter()
    }

    pub(super) fn worst(&self) -> Option<Rank> {
        self.all.last().copied()
    }

    /// Returns the best visible unit that is worse than `after`.
    pub(super) fn next_visible(&self, after: Option<Rank>) -> Option<Rank> {
        self.visible.range((after.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded)).next().copied()
    }

    pub(super) fn insert(&mut self, rank: Rank, transactions: usize, group: Option<Group>) {
        assert!(self.all.insert(rank), "a unit waits once");
        self.transactions += transactions;
        self.join(rank, group);
    }

    pub(super) fn remove(&mut self, rank: Rank, transactions: usize, group: Option<Group>) {
        assert!(self.all.remove(&rank), "only a waiting unit is removed");
        self.transactions -= transactions;
        self.leave(rank, group);
    }

    pub(super) fn regroup(&mut self, rank: Rank, from: Option<Group>, to: Option<Group>) {
        self.leave(rank, from);
        self.join(rank, to);
    }

    fn join(&mut self, rank: Rank, group: Option<Group>) {
        if let Some(members) = group.map(|group| self.groups.entry(group).or_default()) {
            let best = members.first().copied();
            members.insert(rank);
            match best {
                Some(best) if best < rank => return,
                Some(best) => _ = self.visible.remove(&best),
                None => {}
            }
        }
        self.visible.insert(rank);
    }

    fn leave(&mut self, rank: Rank, group: Option<Group>) {
        self.visible.remove(&rank);
        let Some(group) = group else { return };
        let members = self.groups.get_mut(&group).expect("invariant: a group exists while it has a unit");
        members.remove(&rank);
        match members.first() {
            Some(best) => _ = self.visible.insert(*best),
            None => _ = self.groups.remove(&group),
        }
    }

    #[cfg(test)]
    pub(super) fn visible(&self) -> usize {
        self.visible.len()
    }
}

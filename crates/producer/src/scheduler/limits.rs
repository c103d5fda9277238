//! Tracks a block's budget. The protocol limits compute units in all and for each written account, allocated bytes and
//! entry bytes (protocol.md 8.3). Our own limits on copied bytes let followers replay the block in time.

use {super::Unit, ahash::AHashMap, tandem_types::Pubkey};

/// Holds the limits of one block.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct BlockLimits {
    pub cost: u64,
    pub account_cost: u64,
    pub alloc_bytes: u64,
    pub entry_bytes: u64,
    pub copied_bytes: u64,
    /// Limits the units that write one account, because they run one after the other. This is at most `copied_bytes`.
    pub account_copied_bytes: u64,
}

/// Holds how much of its limits a block has used.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct BlockUse {
    pub cost: u64,
    pub alloc_bytes: u64,
    pub entry_bytes: u64,
}

/// Counts what one block has committed, and what its batches in flight have reserved.
pub(super) struct CostTracker {
    limits: BlockLimits,
    total: BlockUse,
    by_account: AHashMap<Pubkey, u64>,
    /// Counts the copied bytes for each written account, and for the whole block under `None`.
    copied: AHashMap<Option<Pubkey>, u64>,
}

impl CostTracker {
    pub fn new(limits: BlockLimits) -> Self {
        Self { limits, total: BlockUse::default(), by_account: AHashMap::new(), copied: AHashMap::new() }
    }

    pub fn total(&self) -> BlockUse {
        self.total
    }

    /// Returns whether an empty block has room for the unit.
    pub fn could_ever_fit(&self, unit: &Unit) -> bool {
        unit.cost <= self.limits.account_cost.min(self.limits.cost)
            && unit.alloc_bytes <= self.limits.alloc_bytes
            && unit.entry_bytes <= self.limits.entry_bytes
    }

    pub fn fits_block(&self, unit: &Unit) -> bool {
        unit.cost <= self.limits.cost - self.total.cost
            && unit.entry_bytes <= self.limits.entry_bytes - self.total.entry_bytes
    }

    pub fn fits_allocation(&self, unit: &Unit) -> bool {
        unit.alloc_bytes <= self.limits.alloc_bytes - self.total.alloc_bytes
    }

    pub fn fits_account(&self, key: &Pubkey, unit: &Unit) -> bool {
        unit.cost <= self.limits.account_cost - self.by_account.get(key).copied().unwrap_or(0)
    }

    /// Returns the written account that has no room for the bytes that the unit copies, or `Some(None)` for the block.
    pub fn copying_obstacle(&self, unit: &Unit) -> Option<Option<Pubkey>> {
        let BlockLimits { copied_bytes, account_copied_bytes, .. } = self.limits;
        self.copies(unit).find_map(|(key, bytes)| {
            let limit = if key.is_some() { account_copied_bytes } else { copied_bytes };
            (self.copied.get(&key).unwrap_or(&0) + bytes > limit).then_some(key)
        })
    }

    /// Returns the counters that a heavy unit adds to. A unit beyond the limit of an account counts as that limit, so
    /// that it can still run first.
    fn copies<'a>(&self, unit: &'a Unit) -> impl Iterator<Item = (Option<Pubkey>, u64)> + use<'a> {
        let bytes = unit.copied_bytes.min(self.limits.account_copied_bytes);
        let keys = [None].into_iter().chain(unit.writes.iter().copied().map(Some));
        keys.take_while(move |_| bytes > 0).map(move |key| (key, bytes))
    }

    pub fn reserve(&mut self, unit: &Unit) {
        self.copies(unit).for_each(|(key, bytes)| *self.copied.entry(key).or_default() += bytes);
        self.total.cost += unit.cost;
        self.total.alloc_bytes += unit.alloc_bytes;
        self.total.entry_bytes += unit.entry_bytes;
        for key in &unit.writes {
            let used = self.by_account.entry(*key).or_default();
            *used += unit.cost;
            assert!(*used <= self.limits.account_cost, "an account stays within its cost limit");
        }
        assert!(self.total.cost <= self.limits.cost, "a block stays within its cost limit");
    }

    /// Gives back the whole reservation of a unit that is not in the block.
    pub fn release(&mut self, unit: &Unit) {
        self.copies(unit).for_each(|(key, bytes)| *self.copied.entry(key).or_default() -= bytes);
        self.total.alloc_bytes -= unit.alloc_bytes;
        self.total.entry_bytes -= unit.entry_bytes;
        self.settle(unit, 0);
    }

    /// Replaces the reservation of a committed unit by its actual cost.
    pub fn settle(&mut self, unit: &Unit, actual: u64) {
        // The bank never lets a transaction use more than was reserved.
        let unused = unit.cost.saturating_sub(actual);
        self.total.cost -= unused;
        for key in &unit.writes {
            if let Some(used) = self.by_account.get_mut(key) {
                *used -= unused;
            }
        }
    }
}

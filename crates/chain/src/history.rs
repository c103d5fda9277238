//! The history of blocks and transactions: what `getBlock`, `getTransaction` and `getSignaturesForAddress` read.
//!
//! The newest blocks are kept in memory, up to a number of bytes. With a disk, a block stays in memory until it is
//! written. The writer polls `unwritten` and `unfiled` for work, so replay does not wait for the disk. If unwritten
//! blocks exceed `UNFILED_MAX` times that memory, the oldest are dropped and counted.

#[cfg(test)]
mod tests;

use {
    crate::{
        disk::Disk,
        prices::Prices,
        record::{BlockRecord, Found},
        samples::{Sample, Sampler},
    },
    std::{
        collections::{BTreeMap, BTreeSet, HashMap, HashSet},
        ops::Range,
        sync::{Arc, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard},
    },
    tandem_bank::Bank,
    tandem_epoch::RewardInfo,
    tandem_types::{Pubkey, Signature, Slot, UnixTimestamp},
};

pub struct History {
    bytes_max: usize,
    disk: Option<Arc<Disk>>,
    inner: RwLock<Inner>,
}

#[derive(Default)]
struct Inner {
    blocks: BTreeMap<Slot, Arc<BlockRecord>>,
    by_signature: HashMap<Signature, (Slot, usize)>,
    bytes: usize,
    /// Slots of the rooted chain and their times, without gaps from the first to the last; of these many more are kept than of blocks.
    rooted: BTreeMap<Slot, UnixTimestamp>,
    sampler: Sampler,
    /// Of the newest blocks that have any, those of dead forks too.
    prices: BTreeMap<Slot, Arc<Prices>>,
    /// Those of `blocks` that the disk does not have yet.
    unwritten: BTreeSet<Slot>,
    /// Those of `blocks` that are rooted, and the disk has not heard of it yet.
    unfiled: BTreeSet<Slot>,
    /// Blocks that left before they were on disk.
    lost: u64,
}

impl History {
    pub fn new(bytes_max: usize) -> Self {
        Self { bytes_max, disk: None, inner: RwLock::default() }
    }

    /// What follows `root`; with it, if it is the genesis, of which nothing else will tell. `disk` has what was before.
    pub fn since(root: &Bank, bytes_max: usize, disk: Option<Arc<Disk>>) -> Self {
        let history = Self { disk, ..Self::new(bytes_max) };
        history.write().sampler = Sampler::after(history.disk.as_ref().map(|disk| disk.samples()).unwrap_or_default());
        if root.slot() == 0 {
            history.add(BlockRecord::new(root, Vec::new()));
            history.root(&[(0, root.genesis_creation_time())]);
        }
        history
    }

    /// A block was frozen. Blocks of forks that die are dropped by `root`, old ones by `make_room`.
    pub fn add(&self, block: BlockRecord) {
        let (slot, prices) = (block.slot, Prices::of(&block));
        let mut inner = self.write();
        inner.remove(slot);
        inner.note_prices(slot, prices, self.bytes_max / PRICES_SHARE);
        inner.bytes += block.bytes();
        inner.index(&block);
        inner.blocks.insert(slot, Arc::new(block));
        if self.disk.is_some() {
            inner.unwritten.insert(slot);
        }
    }

    /// After each block, when those who wait for it are told: to let go of a full one takes milliseconds.
    pub fn make_room(&self) {
        // Freed when the readers can go on.
        let mut gone = Vec::new();
        let mut inner = self.write();
        while inner.bytes > self.bytes_max {
            let Some(oldest) = inner.blocks.keys().next().copied() else { break };
            if self.disk.is_some() && !inner.is_filed(oldest) {
                if inner.bytes <= self.bytes_max.saturating_mul(UNFILED_MAX) {
                    break;
                }
                inner.lost += 1;
            }
            gone.extend(inner.remove(oldest));
        }
    }

    /// The slots of `chain` are final, with their times; what lies between them is not.
    pub fn root(&self, chain: &[(Slot, UnixTimestamp)]) {
        let Some((highest, _)) = chain.iter().max() else { return };
        let mut inner = self.write();
        let from = inner.rooted.keys().next_back().map_or(0, |slot| slot + 1);
        let kept: HashSet<Slot> = chain.iter().map(|(slot, _)| *slot).collect();
        let newer = inner.blocks.range(from..=(*highest).max(from)).map(|(slot, _)| *slot);
        let dead: Vec<Slot> = newer.filter(|slot| slot <= highest && !kept.contains(slot)).collect();
        for slot in dead {
            inner.remove(slot);
        }
        let mut chain = chain.to_vec();
        chain.sort_unstable();
        for (slot, time) in chain {
            let block = inner.blocks.get(&slot).cloned();
            inner.sampler.count(slot, time, block.as_deref());
            if let Some(block) = block {
                // A transaction may have been in a block that died, too: now this one is where it is.
                inner.index(&block);
                if self.disk.is_some() {
                    inner.unfiled.insert(slot);
                }
            }
            inner.rooted.insert(slot, time);
        }
        while inner.rooted.len() > ROOTED_MAX {
            inner.rooted.pop_first();
        }
    }

    pub fn block(&self, slot: Slot) -> Option<Arc<BlockRecord>> {
        self.recent(slot).or_else(|| self.disk.as_ref()?.block(slot).map(Arc::new))
    }

    /// If it is still in memory: for those who must not wait for a disk.
    pub fn recent(&self, slot: Slot) -> Option<Arc<BlockRecord>> {
        self.read().blocks.get(&slot).cloned()
    }

    /// What was paid in the block of `slot`.
    pub fn rewards(&self, slot: Slot) -> Option<Vec<(Pubkey, RewardInfo)>> {
        let recent = self.recent(slot).map(|block| block.rewards.clone());
        recent.or_else(|| self.disk.as_ref()?.rewards(slot))
    }

    pub fn is_rooted(&self, slot: Slot) -> bool {
        let inner = self.read();
        let is_older = inner.rooted.keys().next().is_none_or(|first| slot < *first);
        let is_here = inner.rooted.contains_key(&slot);
        drop(inner);
        is_here || is_older && self.disk.as_ref().is_some_and(|disk| disk.is_final(slot))
    }

    /// Ascending, at most `limit`.
    pub fn rooted(&self, from: Slot, to: Slot, limit: usize) -> Vec<Slot> {
        if from > to {
            return Vec::new();
        }
        let first = self.read().rooted.keys().next().copied().unwrap_or(Slot::MAX);
        let older = self.disk.as_ref().filter(|_| from < first);
        let mut slots = older.map(|disk| disk.slots(from..to.saturating_add(1).min(first), limit)).unwrap_or_default();
        let inner = self.read();
        slots.extend(inner.rooted.range(from..=to).take(limit - slots.len()).map(|(slot, _)| *slot));
        slots
    }

    pub fn highest_rooted(&self) -> Option<Slot> {
        self.read().rooted.keys().next_back().copied()
    }

    /// The oldest that is still here.
    pub fn first_block(&self) -> Option<Slot> {
        let recent = self.read().blocks.keys().next().copied();
        let older = self.disk.as_ref().and_then(|disk| disk.first());
        recent.into_iter().chain(older).min()
    }

    pub fn block_time(&self, slot: Slot) -> Option<UnixTimestamp> {
        let inner = self.read();
        let time = inner.blocks.get(&slot).map(|block| block.block_time).or_else(|| inner.rooted.get(&slot).copied());
        drop(inner);
        time.or_else(|| self.disk.as_ref()?.block_time(slot))
    }

    /// `is_on_chain`: whether a recent block counts. All older ones do.
    pub fn transaction(&self, signature: &Signature, is_on_chain: impl Fn(Slot) -> bool) -> Option<Found> {
        let recent = || {
            let inner = self.read();
            let (slot, index) = inner.by_signature.get(signature)?;
            Some((inner.blocks.get(slot)?.clone(), *index))
        };
        let recent = recent().filter(|(block, _)| is_on_chain(block.slot));
        recent.and_then(|(block, index)| block.found(index)).or_else(|| self.disk.as_ref()?.transaction(signature))
    }

    /// Recent blocks up to `highest`, newest first. A copy, so that whoever walks it does not hold up the chain.
    pub fn newest(&self, highest: Slot, limit: usize) -> Vec<Arc<BlockRecord>> {
        self.read().blocks.range(..=highest).rev().take(limit).map(|(_, block)| block.clone()).collect()
    }

    /// What a place has cost in recent blocks up to `highest`, on whatever fork; newest first.
    pub fn prices(&self, highest: Slot) -> Vec<(Slot, Arc<Prices>)> {
        self.read().prices.range(..=highest).rev().map(|(slot, prices)| (*slot, prices.clone())).collect()
    }

    /// The newest transactions on disk that name `address` and have their places (slot, and number in the block) in `range`, newest first.
    pub fn older_of(&self, address: &Pubkey, range: Range<(Slot, usize)>, limit: usize) -> Vec<Found> {
        self.disk.as_ref().map(|disk| disk.of_address(address, range, limit)).unwrap_or_default()
    }

    /// Newest first.
    pub fn samples(&self, limit: usize) -> Vec<Sample> {
        self.read().sampler.samples().iter().rev().take(limit).copied().collect()
    }

    /// The oldest block that is to be written to disk.
    pub fn unwritten(&self) -> Option<Arc<BlockRecord>> {
        let inner = self.read();
        inner.unwritten.first().and_then(|slot| inner.blocks.get(slot)).cloned()
    }

    /// It is on disk now. Another version of it may have come meanwhile, and is not.
    pub fn written(&self, block: &Arc<BlockRecord>) {
        let mut inner = self.write();
        if inner.blocks.get(&block.slot).is_some_and(|now| Arc::ptr_eq(now, block)) {
            inner.unwritten.remove(&block.slot);
        }
    }

    /// The oldest block that became final and is not known on disk as such.
    pub fn unfiled(&self) -> Option<Arc<BlockRecord>> {
        let inner = self.read();
        inner.unfiled.first().and_then(|slot| inner.blocks.get(slot)).cloned()
    }

    /// Makes the final blocks up to `slot` durable, as far as they are on disk. Returns whether all of them are.
    pub fn sync(&self, slot: Slot) -> Result<bool, tandem_env::DiskError> {
        let Some(disk) = &self.disk else { return Ok(true) };
        let missing = self.read().unfiled.first().copied().filter(|missing| *missing <= slot);
        disk.sync(missing.map_or(slot, |missing| missing.saturating_sub(1))).map(|()| missing.is_none())
    }

    /// Now it is.
    pub fn filed(&self, slot: Slot) {
        self.write().unfiled.remove(&slot);
    }

    /// Returns the estimated memory of the blocks that are kept in memory.
    pub fn bytes(&self) -> usize {
        self.read().bytes
    }

    /// Blocks that the disk was too slow for, since the start.
    pub fn lost(&self) -> u64 {
        self.read().lost
    }

    fn read(&self) -> RwLockReadGuard<'_, Inner> {
        self.inner.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn write(&self) -> RwLockWriteGuard<'_, Inner> {
        self.inner.write().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Inner {
    fn index(&mut self, block: &BlockRecord) {
        for (index, record) in block.transactions.iter().enumerate() {
            self.by_signature.insert(record.info.signature, (block.slot, index));
        }
    }

    fn note_prices(&mut self, slot: Slot, prices: Option<Prices>, bytes_max: usize) {
        self.prices.remove(&slot);
        self.prices.extend(prices.map(|prices| (slot, Arc::new(prices))));
        while self.prices.len() > PRICED_MAX || self.prices.values().map(|it| it.bytes()).sum::<usize>() > bytes_max {
            self.prices.pop_first();
        }
    }

    fn is_filed(&self, slot: Slot) -> bool {
        let is_rooted = self.rooted.keys().next_back().is_some_and(|highest| slot <= *highest);
        is_rooted && !self.unwritten.contains(&slot) && !self.unfiled.contains(&slot)
    }

    fn remove(&mut self, slot: Slot) -> Option<Arc<BlockRecord>> {
        let block = self.blocks.remove(&slot)?;
        self.unwritten.remove(&slot);
        self.unfiled.remove(&slot);
        self.bytes -= block.bytes();
        for record in &block.transactions {
            if self.by_signature.get(&record.info.signature).is_some_and(|(known, _)| *known == slot) {
                self.by_signature.remove(&record.info.signature);
            }
        }
        Some(block)
    }
}

/// Over four days of 400 ms slots.
const ROOTED_MAX: usize = 1_000_000;
/// Blocks that the disk does not have yet may take so many times the memory of the others.
const UNFILED_MAX: usize = 4;
/// Clients are told of 150; the others may be dead, or not confirmed yet.
const PRICED_MAX: usize = 256;
/// Prices may take one such part of the blocks' memory, beside it.
const PRICES_SHARE: usize = 2;

//! Keeps the account writes of rooted blocks in memory until every subscriber (`WriteWatch`) has advanced past them.

use {
    solana_account::{AccountSharedData, ReadableAccount},
    std::{
        collections::BTreeMap,
        sync::{
            Arc, Weak,
            atomic::{AtomicU64, Ordering::SeqCst},
        },
    },
    tandem_types::{Pubkey, Slot},
};

/// The last value of each account that a block wrote, sorted by address. A deleted account has no lamports.
pub type BlockWrites = Arc<[(Pubkey, AccountSharedData)]>;

/// A guard that keeps rooted blocks' account writes readable, until it is advanced past them or dropped.
pub struct WriteWatch(Arc<AtomicU64>);

impl WriteWatch {
    /// Declares that this subscriber no longer needs the account writes of the blocks up to `slot`.
    pub fn advance(&self, slot: Slot) {
        self.0.store(slot, SeqCst);
    }
}

#[derive(Default)]
pub(crate) struct RootedWrites {
    watches: Vec<Weak<AtomicU64>>,
    blocks: BTreeMap<Slot, (BlockWrites, usize)>,
}

impl RootedWrites {
    pub(crate) fn watch(&mut self) -> WriteWatch {
        let watch = Arc::default();
        self.watches.push(Arc::downgrade(&watch));
        WriteWatch(watch)
    }

    /// Keeps the account writes of a block that is being rooted, if a `WriteWatch` has not passed its slot.
    pub(crate) fn add(&mut self, slot: Slot, writes: impl FnOnce() -> Option<BlockWrites>) {
        self.watches.retain(|watch| watch.strong_count() > 0);
        let seen = self.watches.iter().filter_map(Weak::upgrade).map(|watch| watch.load(SeqCst)).min();
        let seen = seen.unwrap_or(Slot::MAX);
        if let Some(writes) = (slot > seen).then(writes).flatten() {
            let bytes = writes.iter().map(|(_, account)| ENTRY_BYTES + account.data().len()).sum();
            self.blocks.insert(slot, (writes, bytes));
        }
        self.blocks.retain(|slot, _| *slot > seen);
        let mut bytes: usize = self.blocks.values().map(|(_, bytes)| bytes).sum();
        while bytes > WATCHED_BYTES_MAX && self.blocks.len() > 1 {
            bytes -= self.blocks.pop_first().map_or(0, |(_, (_, bytes))| bytes);
        }
    }

    pub(crate) fn get(&self, slot: Slot) -> Option<BlockWrites> {
        self.blocks.get(&slot).map(|(writes, _)| writes.clone())
    }
}

/// The memory limit for rooted blocks' writes that subscribers have yet to read. Above it, the oldest are dropped.
pub(crate) const WATCHED_BYTES_MAX: usize = 512 << 20;
const ENTRY_BYTES: usize = 160;

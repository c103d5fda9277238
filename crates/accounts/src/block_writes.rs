//! Keeps what rooted blocks wrote until every watcher has seen it. Nothing is kept while no watcher is behind the root.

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

/// Holds the last value of each account that a block wrote, sorted by address. A deleted account has no lamports.
pub type BlockWrites = Arc<[(Pubkey, AccountSharedData)]>;

/// Keeps the writes of blocks readable after they are rooted, until it is advanced past them or dropped.
pub struct WriteWatch(Arc<AtomicU64>);

impl WriteWatch {
    /// Releases the writes of all blocks up to `slot`.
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

    /// Takes the writes of a block that is being rooted, if a watcher still needs them.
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

/// The memory limit for the writes that are kept for watchers. Above it, the oldest blocks are dropped.
pub(crate) const WATCHED_BYTES_MAX: usize = 512 << 20;
const ENTRY_BYTES: usize = 160;

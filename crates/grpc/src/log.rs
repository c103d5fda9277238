//! Keeps the newest gRPC updates in memory. Each subscriber reads them at its own pace, so a slow one delays nobody.

use {
    crate::Update,
    std::{
        collections::VecDeque,
        sync::{
            Arc, OnceLock, PoisonError, RwLock, RwLockReadGuard,
            atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
        },
    },
    tandem_chain::{BlockRecord, TransactionRecord},
    tandem_stream::Output,
    tandem_types::Slot,
    tokio::sync::watch,
};

pub struct Log {
    state: RwLock<State>,
    bytes_max: usize,
    /// The log position after the last update for which subscribers were woken.
    pub(crate) announced: watch::Sender<u64>,
    pub(crate) subscribers: AtomicU64,
}

pub(crate) struct State {
    chunks: VecDeque<Arc<Chunk>>,
    bytes: usize,
    /// The log position that the next appended update gets.
    pub(crate) end: u64,
    /// The oldest slot that a client can stream from. The in-memory update log has every block from this slot on.
    pub(crate) first_available: Slot,
    pub(crate) gaps: u64,
    pub(crate) newest_bank_id: u64,
}

/// A batch of subscriber updates that were appended to the log together.
pub(crate) struct Chunk {
    pub(crate) first: u64,
    pub(crate) items: Vec<Item>,
    pub(crate) unix_nanos: u64,
    /// The id of the bank that all updates in this chunk belong to, if any. Readers of other banks skip the chunk.
    pub(crate) only_bank: Option<u64>,
    newest_bank_slot: Option<Slot>,
    bytes: usize,
}

pub(crate) struct Item {
    pub(crate) update: Update,
    /// Whether a later update of the same bank has written this update's account again.
    pub(crate) is_overwritten: AtomicBool,
    /// The protobuf encoding of a transaction update, which is made on first use and shared by all subscribers.
    pub(crate) encoded: OnceLock<Box<[u8]>>,
}

#[derive(Clone, Copy, Debug)]
pub struct LogStats {
    pub subscribers: u64,
    pub bytes: u64,
    pub first_available: Slot,
}

impl Log {
    /// Creates an empty log that begins after the block of `root`.
    pub fn new(bytes_max: usize, root: Slot) -> Self {
        let (chunks, first_available) = (VecDeque::new(), root + 1);
        let state = State { chunks, bytes: 0, end: 0, first_available, gaps: 0, newest_bank_id: 0 };
        Self { state: RwLock::new(state), bytes_max, announced: watch::Sender::new(0), subscribers: AtomicU64::new(0) }
    }

    /// Appends a batch of updates to the log, and drops the oldest ones beyond the memory limit.
    pub fn append(&self, output: Output<TransactionRecord, BlockRecord>, unix_nanos: u64) {
        let Output { first, updates, overwritten, gap } = output;
        let banks = || updates.iter().filter_map(Update::bank);
        let (newest_bank_slot, newest_id) = (banks().map(|it| it.slot).max(), banks().map(|it| it.id).max());
        let only_bank = newest_id.filter(|id| banks().all(|bank| bank.id == *id));
        let bytes = size_of::<Chunk>() + updates.iter().map(bytes_of).sum::<usize>();
        let item = |update| Item { update, is_overwritten: AtomicBool::new(false), encoded: OnceLock::new() };
        let items = Vec::from_iter(updates.into_iter().map(item));

        let mut state = self.state.write().unwrap_or_else(PoisonError::into_inner);
        if let Some(first_available) = gap {
            (state.gaps, state.first_available) = (state.gaps + 1, state.first_available.max(first_available));
        }
        if !items.is_empty() {
            (state.end, state.bytes) = (first + items.len() as u64, state.bytes + bytes);
            state.newest_bank_id = state.newest_bank_id.max(newest_id.unwrap_or_default());
            state.chunks.push_back(Arc::new(Chunk { first, items, unix_nanos, only_bank, newest_bank_slot, bytes }));
        }
        for position in overwritten {
            state.chunk_at(position).inspect(|chunk| chunk.item(position).is_overwritten.store(true, Relaxed));
        }
        let mut evicted = Vec::new();
        while state.bytes > self.bytes_max
            && state.chunks.len() > 1
            && let Some(oldest) = state.chunks.pop_front()
        {
            state.bytes -= oldest.bytes;
            state.first_available = state.first_available.max(oldest.newest_bank_slot.map_or(0, |slot| slot + 1));
            evicted.push(oldest);
        }
        // The evicted updates are freed without the lock.
        drop(state);
    }

    /// Wakes the subscribers for the updates that were added since the last call.
    pub fn wake_subscribers(&self) {
        let end = self.read().end;
        self.announced.send_if_modified(|announced| std::mem::replace(announced, end) != end);
    }

    /// Returns the current values of the log's metrics.
    pub fn stats(&self) -> LogStats {
        let (state, subscribers) = (self.read(), self.subscribers.load(Relaxed));
        LogStats { subscribers, bytes: state.bytes as u64, first_available: state.first_available }
    }

    pub(crate) fn read(&self) -> RwLockReadGuard<'_, State> {
        self.state.read().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    /// Returns the position of the oldest update.
    pub(crate) fn start(&self) -> u64 {
        self.chunks.front().map_or(self.end, |chunk| chunk.first)
    }

    pub(crate) fn chunk_at(&self, position: u64) -> Option<&Arc<Chunk>> {
        let after = self.chunks.partition_point(|chunk| chunk.first <= position);
        self.chunks.get(after.checked_sub(1)?).filter(|chunk| position < chunk.end())
    }
}

impl Chunk {
    pub(crate) fn end(&self) -> u64 {
        self.first + self.items.len() as u64
    }

    pub(crate) fn item(&self, position: u64) -> &Item {
        &self.items[(position - self.first) as usize]
    }
}

/// Estimates an update's bytes in memory. A transaction counts twice, because its protobuf encoding may be cached too.
fn bytes_of(update: &Update) -> usize {
    let held = match update {
        Update::Account(_, write) => write.account.capacity() + 64,
        Update::Transaction { transaction, .. } => 2 * transaction.bytes(),
        Update::BlockMeta(_, summary) => 256 + 64 * summary.meta.rewards.len(),
        Update::Footer(..) => 2_048,
        _ => 0,
    };
    size_of::<Item>() + held
}

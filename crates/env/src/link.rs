//! Links are bounded queues between stages, which ring the receiver's doorbell and count overflows. The three senders
//! differ in what they do when the link fills up: [`LossySender`], [`BlockingSender`] and [`ReplySender`].
//!
//! ```text
//!   |<------- lossy -------->|<- blocking -->|<-- replies -->|
//!   0                      3/4 N             N            N + ANSWERS
//! ```
//!
//! Lossy traffic therefore never crowds out other items, and a reply finds room where a request would not.
//!
//! The queue uses a mutex, because the reader of a lock-free queue spins on a half-written item. If the writer was
//! preempted and has a lower priority, as JSON-RPC has, both then stall for up to 20 ms.

use {
    crate::{Doorbell, exit::Failure},
    std::{
        collections::VecDeque,
        sync::{
            Arc, Mutex, MutexGuard, PoisonError,
            atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed},
        },
        thread,
        time::Duration,
    },
};

/// The sending end of a bounded queue between stages. It provides a `LossySender`, `BlockingSender` or `ReplySender`.
pub struct Tx<T> {
    queue: Arc<Queue<T>>,
    bell: Doorbell,
    name: &'static str,
    capacity: usize,
    dropped: Arc<AtomicU64>,
    waited: Arc<AtomicU64>,
}

/// The receiving end of a link, which is a bounded queue between stages.
pub struct Rx<T> {
    queue: Arc<Queue<T>>,
}

struct Queue<T> {
    /// The queued items, or `None` once the receiver is dropped.
    items: Mutex<Option<VecDeque<T>>>,
    /// The queue's length, which the metrics thread reads without taking the lock. That thread has a low priority, so
    /// it could be preempted while holding the lock, which would stall the queue and delay votes.
    len: AtomicUsize,
}

impl<T> Queue<T> {
    fn items(&self) -> MutexGuard<'_, Option<VecDeque<T>>> {
        self.items.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The reason why a queue between stages did not accept an item.
pub enum LinkError<T> {
    Full(T),
    /// The receiver was dropped.
    Gone,
}

/// A sender that drops items when the queue is nearly full. It is for data whose loss is harmless, such as packets.
pub struct LossySender<T>(Tx<T>);

/// A sender that blocks while the queue is full. A cycle of such senders between stages could deadlock.
pub struct BlockingSender<T>(Tx<T>);

/// A sender of replies to another stage's requests. It never blocks, because the two stages could then wait for each
/// other forever. Instead, the queue reserves room for many more replies than are ever outstanding.
pub struct ReplySender<T>(Tx<T>);

const REPLY_RESERVE: usize = 1_024;
const RETRY_EVERY: Duration = Duration::from_micros(500);

/// Creates a queue between stages, for `capacity` items plus a reserve for replies. Metrics and errors show `name`.
pub fn link<T>(name: &'static str, capacity: usize, bell: &Doorbell) -> (Tx<T>, Rx<T>) {
    let queue = Arc::new(Queue { items: Mutex::new(Some(VecDeque::new())), len: AtomicUsize::new(0) });
    let (dropped, waited) = (Arc::default(), Arc::default());
    (Tx { queue: queue.clone(), bell: bell.clone(), name, capacity, dropped, waited }, Rx { queue })
}

impl<T> Tx<T> {
    /// Returns a sender that drops items once the queue is three quarters full.
    pub fn lossy(&self) -> LossySender<T> {
        LossySender(self.clone())
    }

    /// Returns a sender that blocks while the queue is full.
    pub fn blocking(&self) -> BlockingSender<T> {
        BlockingSender(self.clone())
    }

    /// Returns a sender that may use the capacity reserved for replies.
    pub fn reply_sender(&self) -> ReplySender<T> {
        ReplySender(self.clone())
    }

    /// Returns the queue's name in metrics and errors.
    pub fn name(&self) -> &'static str {
        self.name
    }

    /// Returns the number of queued items, without taking the lock.
    pub fn waiting(&self) -> usize {
        self.queue.len.load(Relaxed)
    }

    /// Returns the percentage of the queue's capacity that is in use.
    pub fn fill_percent(&self) -> usize {
        100 * self.waiting() / self.capacity
    }

    /// Returns how many items lossy senders have dropped.
    pub fn dropped(&self) -> u64 {
        self.dropped.load(Relaxed)
    }

    /// Returns how many sends have blocked on a full queue.
    pub fn waited(&self) -> u64 {
        self.waited.load(Relaxed)
    }

    /// Queues an item without waking the receiver. Call `ring` after a batch of them.
    pub fn put_silently(&self, item: T) -> Result<(), LinkError<T>> {
        self.put_below(item, self.capacity)
    }

    /// Wakes the receiving stage.
    pub fn ring(&self) {
        self.bell.ring();
    }

    /// Queues the item and wakes the receiver. Fails if the queue already holds `below` or more items.
    fn put(&self, item: T, below: usize) -> Result<(), LinkError<T>> {
        self.put_below(item, below)?;
        self.bell.ring();
        Ok(())
    }

    fn put_below(&self, item: T, below: usize) -> Result<(), LinkError<T>> {
        match &mut *self.queue.items() {
            None => return Err(LinkError::Gone),
            Some(items) if items.len() >= below => return Err(LinkError::Full(item)),
            Some(items) => {
                items.push_back(item);
                self.queue.len.store(items.len(), Relaxed);
            }
        }
        Ok(())
    }
}

impl<T> LossySender<T> {
    /// Queues the item and returns true. If the queue is three quarters full, it counts the item as dropped instead.
    pub fn offer(&self, item: T) -> bool {
        let Self(link) = self;
        let taken = link.put(item, link.capacity - link.capacity / 4).is_ok();
        if !taken {
            link.dropped.fetch_add(1, Relaxed);
        }
        taken
    }

    /// Returns the percentage of the queue's capacity that is in use. This sender drops items from 75 % on.
    pub fn fill_percent(&self) -> usize {
        self.0.fill_percent()
    }
}

impl<T> BlockingSender<T> {
    /// Queues the item, blocking while the queue is full. Fails if the receiver is gone because the node is stopping.
    pub fn send(&self, item: T) -> Result<(), Failure> {
        let Self(link) = self;
        let mut next = item;
        let mut waited = false;
        loop {
            next = match link.put(next, link.capacity) {
                Ok(()) => return Ok(()),
                Err(LinkError::Gone) => return Err(gone(link.name)),
                Err(LinkError::Full(back)) => back,
            };
            if !std::mem::replace(&mut waited, true) {
                link.waited.fetch_add(1, Relaxed);
            }
            thread::sleep(RETRY_EVERY);
        }
    }

    /// Returns the number of queued items.
    pub fn waiting(&self) -> usize {
        self.0.waiting()
    }
}

impl<T> ReplySender<T> {
    /// Queues a reply without blocking. It is a fatal error if the receiver is gone or the room for replies is full.
    pub fn answer(&self, item: T) -> Result<(), Failure> {
        let Self(link) = self;
        link.put(item, link.capacity + REPLY_RESERVE).map_err(|refused| match refused {
            LinkError::Gone => gone(link.name),
            LinkError::Full(_) => Failure::failed(format!(
                "{} answers wait unread in the link {:?}: the stage that reads it is stuck",
                link.waiting(),
                link.name
            )),
        })
    }
}

fn gone(link: &str) -> Failure {
    Failure::failed(format!("the stage that reads the link {link:?} has stopped"))
}

impl<T> Clone for Tx<T> {
    fn clone(&self) -> Self {
        Self {
            queue: self.queue.clone(),
            bell: self.bell.clone(),
            name: self.name,
            capacity: self.capacity,
            dropped: self.dropped.clone(),
            waited: self.waited.clone(),
        }
    }
}

impl<T> Clone for LossySender<T> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<T> Clone for BlockingSender<T> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<T> Rx<T> {
    /// Takes the oldest item, without waiting for one.
    pub fn pop(&self) -> Option<T> {
        let mut items = self.queue.items();
        let items = items.as_mut()?;
        let item = items.pop_front();
        self.queue.len.store(items.len(), Relaxed);
        item
    }

    /// Returns whether no item is queued.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the number of queued items.
    pub fn len(&self) -> usize {
        self.queue.items().as_ref().map_or(0, VecDeque::len)
    }
}

impl<T> Drop for Rx<T> {
    fn drop(&mut self) {
        // Drop the unread items outside the lock, because they may hold senders of this link.
        let unread = self.queue.items().take();
        drop(unread);
    }
}

//! Links between stages: bounded, counted when full, and they ring the reader's doorbell. A sender has one of three ends, by what it does when
//! there is no room: [`Drops`], [`Waits`], [`Owes`].
//!
//! ```text
//!   |<-- what may be lost -->|<- who waits ->|<-- answers -->|
//!   0                      3/4 N             N            N + ANSWERS
//! ```
//!
//! So nothing that may be lost keeps out what must not be, and an answer finds room when a question would not.
//!
//! The items are behind a lock, and not in a queue without one: there, a reader that comes upon an item half written turns in a loop until it is whole. When the writer
//! was interrupted just then, and has the lower priority, as JSON-RPC has, both stand still for up to 20 ms. A lock lets the writer go on.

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

/// The writing end, whole. Who wires the stages has it, and gives each of them the end that suits its place.
pub struct Tx<T> {
    queue: Arc<Queue<T>>,
    bell: Doorbell,
    name: &'static str,
    capacity: usize,
    dropped: Arc<AtomicU64>,
    waited: Arc<AtomicU64>,
}

/// The reading end.
pub struct Rx<T> {
    queue: Arc<Queue<T>>,
}

struct Queue<T> {
    /// `None`: the reader has gone.
    items: Mutex<Option<VecDeque<T>>>,
    /// How many there are, for who must not take the lock: the page of metrics is written with a low priority, and would hold up votes if it were interrupted there.
    len: AtomicUsize,
}

impl<T> Queue<T> {
    fn items(&self) -> MutexGuard<'_, Option<VecDeque<T>>> {
        self.items.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// An item that was not taken.
pub enum Refused<T> {
    Full(T),
    /// The reader has gone.
    Gone,
}

/// For what may be lost (packets, hints): the network or the next look makes up for it.
pub struct Drops<T>(Tx<T>);

/// For what must not be lost: waits for room. No circle of stages may wait for each other like this.
pub struct Waits<T>(Tx<T>);

/// For answers, and for what comes of what the reader itself has sent: never waits, since the reader may be waiting for us. There is
/// room for many more than are ever outstanding.
pub struct Owes<T>(Tx<T>);

/// Room behind that of the others, for those who may not wait.
const ANSWERS: usize = 1_024;
/// Between two looks for room.
const LOOK_EVERY: Duration = Duration::from_micros(500);

/// A link that holds `capacity` items and some answers. `name` is for metrics and errors.
pub fn link<T>(name: &'static str, capacity: usize, bell: &Doorbell) -> (Tx<T>, Rx<T>) {
    let queue = Arc::new(Queue { items: Mutex::new(Some(VecDeque::new())), len: AtomicUsize::new(0) });
    let (dropped, waited) = (Arc::default(), Arc::default());
    (Tx { queue: queue.clone(), bell: bell.clone(), name, capacity, dropped, waited }, Rx { queue })
}

impl<T> Tx<T> {
    pub fn drops(&self) -> Drops<T> {
        Drops(self.clone())
    }

    pub fn waits(&self) -> Waits<T> {
        Waits(self.clone())
    }

    pub fn owes(&self) -> Owes<T> {
        Owes(self.clone())
    }

    pub fn name(&self) -> &'static str {
        self.name
    }

    /// Items that wait for the reader.
    pub fn waiting(&self) -> usize {
        self.queue.len.load(Relaxed)
    }

    /// Returns the share of the capacity that is in use.
    pub fn fill_percent(&self) -> usize {
        100 * self.waiting() / self.capacity
    }

    /// Items that were offered and not taken.
    pub fn dropped(&self) -> u64 {
        self.dropped.load(Relaxed)
    }

    /// How often a sender had to wait for room.
    pub fn waited(&self) -> u64 {
        self.waited.load(Relaxed)
    }

    /// For who puts many and rings once behind them.
    pub fn put_silently(&self, item: T) -> Result<(), Refused<T>> {
        self.put_below(item, self.capacity)
    }

    /// Wakes the reader.
    pub fn ring(&self) {
        self.bell.ring();
    }

    /// Gives the item back when the link is full.
    fn put(&self, item: T, below: usize) -> Result<(), Refused<T>> {
        self.put_below(item, below)?;
        self.bell.ring();
        Ok(())
    }

    fn put_below(&self, item: T, below: usize) -> Result<(), Refused<T>> {
        match &mut *self.queue.items() {
            None => return Err(Refused::Gone),
            Some(items) if items.len() >= below => return Err(Refused::Full(item)),
            Some(items) => {
                items.push_back(item);
                self.queue.len.store(items.len(), Relaxed);
            }
        }
        Ok(())
    }
}

impl<T> Drops<T> {
    /// Drops and counts when the link is full. True if it was taken.
    pub fn offer(&self, item: T) -> bool {
        let Self(link) = self;
        let taken = link.put(item, link.capacity - link.capacity / 4).is_ok();
        if !taken {
            link.dropped.fetch_add(1, Relaxed);
        }
        taken
    }

    /// Works like `Tx::fill_percent`. Offers are dropped from 75 % on.
    pub fn fill_percent(&self) -> usize {
        self.0.fill_percent()
    }
}

impl<T> Waits<T> {
    /// Waits while the link is full, and counts that it had to. Fails when its reader has gone: the node is stopping.
    pub fn send(&self, item: T) -> Result<(), Failure> {
        let Self(link) = self;
        let mut next = item;
        let mut waited = false;
        loop {
            next = match link.put(next, link.capacity) {
                Ok(()) => return Ok(()),
                Err(Refused::Gone) => return Err(gone(link.name)),
                Err(Refused::Full(back)) => back,
            };
            if !std::mem::replace(&mut waited, true) {
                link.waited.fetch_add(1, Relaxed);
            }
            thread::sleep(LOOK_EVERY);
        }
    }

    /// Items that wait for the reader.
    pub fn waiting(&self) -> usize {
        self.0.waiting()
    }
}

impl<T> Owes<T> {
    /// Never waits. Fails when the reader has gone, and when it has left so much unread that it must be stuck: the node cannot go on
    /// without it.
    pub fn answer(&self, item: T) -> Result<(), Failure> {
        let Self(link) = self;
        link.put(item, link.capacity + ANSWERS).map_err(|refused| match refused {
            Refused::Gone => gone(link.name),
            Refused::Full(_) => Failure::failed(format!(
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

impl<T> Clone for Drops<T> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<T> Clone for Waits<T> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<T> Rx<T> {
    pub fn pop(&self) -> Option<T> {
        let mut items = self.queue.items();
        let items = items.as_mut()?;
        let item = items.pop_front();
        self.queue.len.store(items.len(), Relaxed);
        item
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub fn len(&self) -> usize {
        self.queue.items().as_ref().map_or(0, VecDeque::len)
    }
}

impl<T> Drop for Rx<T> {
    fn drop(&mut self) {
        // What nobody will read ends with the reader, and not under the lock: it may hold ends of this link.
        let unread = self.queue.items().take();
        drop(unread);
    }
}

//! Limits the number of open RPC connections. The HTTP library counts only requests in progress, so idle connections
//! could otherwise use up all file descriptors.
//!
//! At the limit, a new connection evicts the first of these that exists:
//!
//! 1. A connection that has sent no request in time.
//! 2. A connection that has long been idle. One that trickles a request without finishing it counts as idle.
//! 3. The idlest connection of the IP address with the most connections, if the new client has at least two fewer.
//!
//! Otherwise the new connection is refused. An evicted connection is tracked until its socket is closed.

use {
    futures_util::task::AtomicWaker,
    std::{
        collections::{BTreeMap, HashMap},
        io,
        net::{IpAddr, Ipv6Addr},
        pin::Pin,
        sync::{
            Arc, Mutex, PoisonError,
            atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
        },
        task::{Context, Poll},
        time::Instant,
    },
    tokio::io::{AsyncRead, AsyncWrite, ReadBuf},
};

#[derive(Clone)]
pub(crate) struct ConnectionLimiter {
    opened: Instant,
    table: Arc<Mutex<Table>>,
}

/// A time in milliseconds since the connection limiter was created.
type Millis = u64;

struct Table {
    max: usize,
    next: u64,
    open: BTreeMap<u64, Arc<Activity>>,
    /// The number of connections from each client address, except those being evicted. Zero counts are removed.
    staying: HashMap<IpAddr, usize>,
    staying_count: usize,
    /// No connection can be evicted as idle before this time, so until then the search for an idle one is skipped.
    nobody_quiet_before: Millis,
}

/// The activity of one connection. It changes several times per request, so it uses atomics instead of a lock.
struct Activity {
    from: IpAddr,
    has_asked: AtomicBool,
    heard_at: AtomicU64,
    /// The time of the first byte of the unanswered request, or `NEVER` if there is none.
    asks_since: AtomicU64,
    is_evicted: AtomicBool,
    reader: AtomicWaker,
}

impl Activity {
    fn new(from: IpAddr, now: Millis) -> Self {
        Self {
            from,
            has_asked: AtomicBool::new(false),
            heard_at: AtomicU64::new(now),
            asks_since: AtomicU64::new(NEVER),
            is_evicted: AtomicBool::new(false),
            reader: AtomicWaker::new(),
        }
    }

    /// Returns the time since which the connection counts as idle. The value never decreases.
    fn quiet_since(&self) -> Millis {
        self.heard_at.load(Relaxed).min(self.asks_since.load(Relaxed).saturating_add(ANSWER_TIME_MAX))
    }

    /// Returns the time from which the connection can be evicted if it stays idle.
    fn evictable_at(&self) -> Millis {
        let idle_max = if self.has_asked.load(Relaxed) { QUIET_MIN } else { FIRST_REQUEST_WITHIN };
        self.quiet_since().saturating_add(idle_max)
    }
}

impl Table {
    /// Returns the connection to evict for a new one from `from`, if any.
    fn eviction_candidate(&mut self, now: Millis, from: IpAddr) -> Option<u64> {
        if now >= self.nobody_quiet_before {
            let loser = self.staying().filter(|(_, activity)| activity.evictable_at() <= now);
            let loser = loser.min_by_key(|(_, activity)| (activity.has_asked.load(Relaxed), activity.quiet_since()));
            if let Some((number, _)) = loser {
                return Some(number);
            }
            self.nobody_quiet_before = self.staying().map(|(_, activity)| activity.evictable_at()).min().unwrap_or(now);
        }
        let (greediest, places) = self.staying.iter().max_by_key(|(_, places)| **places)?;
        let own = self.staying.get(&from).copied().unwrap_or(0);
        if own + 1 >= *places {
            return None;
        }
        let theirs = self.staying().filter(|(_, activity)| activity.from == *greediest);
        theirs.min_by_key(|(_, activity)| activity.quiet_since()).map(|(number, _)| number)
    }

    fn staying(&self) -> impl Iterator<Item = (u64, &Activity)> {
        let open = self.open.iter().map(|(number, activity)| (*number, &**activity));
        open.filter(|(_, activity)| !activity.is_evicted.load(Relaxed))
    }

    fn evict(&mut self, number: u64) {
        let Some(activity) = self.open.get(&number).cloned() else { return };
        activity.is_evicted.store(true, Relaxed);
        activity.reader.wake();
        self.uncount(activity.from);
    }

    /// Decrements the number of connections that are counted for the address `from`.
    fn uncount(&mut self, from: IpAddr) {
        if let Some(places) = self.staying.get_mut(&from) {
            self.staying_count -= 1;
            *places -= 1;
            if *places == 0 {
                self.staying.remove(&from);
            }
        }
    }
}

impl ConnectionLimiter {
    /// Returns a limiter that admits at most `max` connections.
    pub fn new(max: usize) -> Self {
        let table = Table {
            max,
            next: 0,
            open: BTreeMap::new(),
            staying: HashMap::new(),
            staying_count: 0,
            nobody_quiet_before: 0,
        };
        Self { opened: Instant::now(), table: Arc::new(Mutex::new(table)) }
    }

    /// Admits a new connection, evicting another if needed. Returns `None` if it is refused.
    pub fn admit<S>(&self, from: IpAddr, stream: S) -> Option<AdmittedStream<S>> {
        self.admit_at(self.now(), from, stream)
    }

    fn now(&self) -> Millis {
        self.opened.elapsed().as_millis() as Millis
    }

    fn admit_at<S>(&self, now: Millis, from: IpAddr, stream: S) -> Option<AdmittedStream<S>> {
        let from = client_prefix(from);
        let mut table = self.table();
        if table.staying_count >= table.max {
            // Evicted connections still hold their sockets, so their number is limited too.
            if table.open.len() - table.staying_count > table.max / LEAVING_SHARE {
                return None;
            }
            let loser = table.eviction_candidate(now, from)?;
            table.evict(loser);
        }
        let number = table.next;
        table.next += 1;
        let activity = Arc::new(Activity::new(from, now));
        table.nobody_quiet_before = table.nobody_quiet_before.min(activity.evictable_at());
        table.open.insert(number, activity.clone());
        *table.staying.entry(from).or_default() += 1;
        table.staying_count += 1;
        Some(AdmittedStream { stream, number, activity, places: self.clone() })
    }

    fn table(&self) -> std::sync::MutexGuard<'_, Table> {
        self.table.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// An admitted connection, which counts against the limit until it is dropped.
pub(crate) struct AdmittedStream<S> {
    stream: S,
    number: u64,
    activity: Arc<Activity>,
    places: ConnectionLimiter,
}

impl<S> AdmittedStream<S> {
    fn stays(&self) -> bool {
        !self.activity.is_evicted.load(Relaxed)
    }

    fn has_asked_at(&self, now: Millis) {
        self.activity.heard_at.store(now, Relaxed);
        if self.activity.asks_since.load(Relaxed) == NEVER {
            self.activity.asks_since.store(now, Relaxed);
        }
        self.activity.has_asked.store(true, Relaxed);
    }

    fn is_answered_at(&self, now: Millis) {
        self.activity.heard_at.store(now, Relaxed);
        self.activity.asks_since.store(NEVER, Relaxed);
    }
}

impl<S> Drop for AdmittedStream<S> {
    fn drop(&mut self) {
        let mut table = self.places.table();
        if table.open.remove(&self.number).is_some() && self.stays() {
            table.uncount(self.activity.from);
        }
    }
}

/// Returns the address under which a client's connections count. For IPv6 it is the /64, as one client has it all.
fn client_prefix(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() & !u128::from(u64::MAX)).into(),
        address @ IpAddr::V4(_) => address,
    }
}

fn eviction_error() -> io::Error {
    io::Error::new(io::ErrorKind::ConnectionAborted, "this idle connection was evicted for a new one")
}

impl<S: AsyncRead + Unpin> AsyncRead for AdmittedStream<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        // The waker is registered first, so that an eviction after the check below wakes this task.
        self.activity.reader.register(context.waker());
        if !self.stays() {
            return Poll::Ready(Err(eviction_error()));
        }
        let before = buffer.filled().len();
        let polled = Pin::new(&mut self.stream).poll_read(context, buffer);
        if buffer.filled().len() > before {
            self.has_asked_at(self.places.now());
        }
        polled
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for AdmittedStream<S> {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let polled = Pin::new(&mut self.stream).poll_write(context, bytes);
        if matches!(polled, Poll::Ready(Ok(_))) {
            self.is_answered_at(self.places.now());
        }
        if self.stays() { polled } else { Poll::Ready(Err(eviction_error())) }
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

const SECOND: Millis = 1_000;
const NEVER: Millis = Millis::MAX;
/// The time after which a new connection that has sent nothing can be evicted.
const FIRST_REQUEST_WITHIN: Millis = SECOND;
/// New connections are refused while evicted ones that are still open exceed the connection limit divided by this.
const LEAVING_SHARE: usize = 8;
/// The idle time after which an RPC connection can be evicted. It outlasts a client's wait for an account scan.
const QUIET_MIN: Millis = 10 * SECOND;
/// How long a request without a response keeps its connection from counting as idle, measured from its first byte.
const ANSWER_TIME_MAX: Millis = 30 * SECOND;

#[cfg(test)]
mod tests {
    use super::*;

    const HOME: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(10, 0, 0, 1));
    const ELSEWHERE: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(10, 0, 0, 2));

    fn asks(activity: &AdmittedStream<()>, now: Millis) {
        activity.has_asked_at(now);
        activity.is_answered_at(now);
    }

    #[test]
    fn who_never_ends_its_request_makes_room() {
        let places = ConnectionLimiter::new(2);
        let after = |seconds| seconds * SECOND;
        let [slow, honest] = [0, 0].map(|second| places.admit_at(after(second), HOME, ()).unwrap());
        for second in 0..40 {
            slow.has_asked_at(after(second));
            asks(&honest, after(second));
            assert!(places.admit_at(after(second), HOME, ()).is_none(), "second {second}");
        }
        assert!(places.admit_at(after(41), HOME, ()).is_some());
        assert!(!slow.stays() && honest.stays());
    }

    #[test]
    fn the_quietest_makes_room_and_nobody_else_does() {
        let places = ConnectionLimiter::new(2);
        let after = |seconds| seconds * SECOND;
        let [one, two] = [0, 5].map(|second| {
            let activity = places.admit_at(after(second), HOME, ()).unwrap();
            asks(&activity, after(second));
            activity
        });
        assert!(places.admit_at(after(9), HOME, ()).is_none(), "both spoke within ten seconds");
        let three = places.admit_at(after(11), HOME, ()).expect("one was quiet for longer");
        asks(&three, after(11));
        assert!(!one.stays() && two.stays() && three.stays());
        assert!(places.admit_at(after(100), HOME, ()).is_none(), "not before one has gone");
        drop(one);
        assert!(places.admit_at(after(100), HOME, ()).is_some(), "now two");
        assert!(!two.stays());
    }

    #[test]
    fn who_asks_nothing_makes_room_at_once() {
        let places = ConnectionLimiter::new(64);
        let start = 5 * SECOND;
        let idle: Vec<_> = (0..63).map(|_| places.admit_at(start, HOME, ()).unwrap()).collect();
        let honest = places.admit_at(start, HOME, ()).unwrap();
        asks(&honest, start);
        assert!(places.admit_at(start + FIRST_REQUEST_WITHIN / 2, HOME, ()).is_none(), "a question may be on its way");
        let later = start + FIRST_REQUEST_WITHIN;
        let newcomers: Vec<_> = std::iter::from_fn(|| places.admit_at(later, HOME, ())).collect();
        assert_eq!(newcomers.len(), 64 / LEAVING_SHARE + 1, "several at a time, and not all");
        assert_eq!(idle.iter().filter(|activity| !activity.stays()).count(), newcomers.len());
        assert!(honest.stays());
    }

    #[test]
    fn a_silent_newcomer_is_no_safer_than_those_before_it() {
        let places = ConnectionLimiter::new(2);
        let [one, two] = [0, 0].map(|now| places.admit_at(now, HOME, ()).unwrap());
        [&one, &two].into_iter().for_each(|activity| asks(activity, 0));
        assert!(places.admit_at(SECOND, HOME, ()).is_none(), "nobody is quiet for long enough before ten seconds");
        drop(one);
        let silent = places.admit_at(2 * SECOND, HOME, ()).unwrap();
        assert!(places.admit_at(3 * SECOND, HOME, ()).is_some() && !silent.stays() && two.stays());
    }

    #[test]
    fn no_address_keeps_the_others_out() {
        let places = ConnectionLimiter::new(4);
        let now = SECOND;
        let greedy: Vec<_> = (0..4).map(|_| places.admit_at(now, HOME, ()).unwrap()).collect();
        greedy.iter().for_each(|activity| asks(activity, now));
        assert!(places.admit_at(now, HOME, ()).is_none());
        let activity = places.admit_at(now, ELSEWHERE, ()).expect("a place of the greedy");
        let (leaving, staying): (Vec<_>, Vec<_>) = greedy.into_iter().partition(|activity| !activity.stays());
        assert_eq!((leaving.len(), staying.len()), (1, 3));
        drop(leaving);
        let second = places.admit_at(now, ELSEWHERE, ()).expect("another");
        let (leaving, staying): (Vec<_>, Vec<_>) = staying.into_iter().partition(|activity| !activity.stays());
        drop(leaving);
        assert!(activity.stays() && second.stays());
        assert!(places.admit_at(now, ELSEWHERE, ()).is_none(), "two and two");
        drop((activity, second, staying));
        assert_eq!(places.table().staying.values().sum::<usize>(), 0, "nobody is counted for ever");
    }

    #[test]
    fn one_household_has_many_addresses() {
        let address = |text: &str| client_prefix(text.parse().unwrap());
        assert_eq!(address("2001:db8:1:2::1"), address("2001:db8:1:2:ffff::9"));
        assert_ne!(address("2001:db8:1:2::1"), address("2001:db8:1:3::1"));
        assert_eq!(address("::ffff:10.0.0.1"), HOME);
    }
}

//! A TCP relay on loopback that delays traffic or holds it back. It simulates distance without root.
//!
//! Each direction has a reader thread, which stamps every chunk with its due time, and a writer thread, which sleeps
//! until then. Many chunks are in flight at once, so the delay adds latency and does not limit throughput.

use {
    std::{
        collections::BTreeSet,
        io::{self, Read, Write},
        net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream},
        sync::{
            Arc, Mutex, MutexGuard, PoisonError, Weak,
            atomic::{AtomicBool, Ordering},
            mpsc::{Receiver, SyncSender, sync_channel},
        },
        thread::{self, JoinHandle},
        time::{Duration, Instant},
    },
    tandem_env::exit::Failure,
};

/// The simulated latency and the hosts that are cut off. Several relays share it, and it can change while they run.
#[derive(Default)]
pub struct Conditions {
    round_trip: Mutex<Duration>,
    cut_hosts: Mutex<BTreeSet<usize>>,
}

impl Conditions {
    /// Delays the bytes that arrive from now on by half of `round_trip` in each direction.
    pub fn set_round_trip(&self, round_trip: Duration) {
        *lock(&self.round_trip) = round_trip;
    }

    /// Holds back all bytes from and to `host`. Connections stay open, as they do when packets are dropped.
    pub fn cut_off(&self, host: usize) {
        lock(&self.cut_hosts).insert(host);
    }

    /// Reconnects all hosts that were cut off. The bytes held back are delivered, as TCP would retransmit them.
    pub fn heal(&self) {
        lock(&self.cut_hosts).clear();
    }

    fn round_trip(&self) -> Duration {
        *lock(&self.round_trip)
    }
}

/// Forwards connections from a free port to a target. Dropping it closes all of them.
pub struct Relay {
    address: SocketAddr,
    shared: Arc<Shared>,
    acceptor: Option<JoinHandle<()>>,
}

/// A callback that maps a TCP client's address to the indexes of the simulated hosts that its connection joins.
type FindHosts = Box<dyn Fn(SocketAddr) -> Vec<usize> + Send + Sync>;

struct Shared {
    target: SocketAddr,
    conditions: Arc<Conditions>,
    find_hosts: FindHosts,
    stopped: AtomicBool,
    streams: Mutex<Vec<Weak<TcpStream>>>,
}

/// The time at which the relay forwards some delayed bytes, and those bytes. An empty chunk ends the stream.
type Chunk = (Instant, Vec<u8>);

impl Relay {
    /// Starts a relay to `target`. `find_hosts` gets the address of each new client and returns the hosts at the ends
    /// of that connection; the connection is silent while one of them is cut off.
    pub fn start(
        target: SocketAddr,
        conditions: Arc<Conditions>,
        find_hosts: impl Fn(SocketAddr) -> Vec<usize> + Send + Sync + 'static,
    ) -> Result<Self, Failure> {
        let failed = |error: io::Error| Failure::failed(format!("starting a relay to {target}: {error}"));
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).map_err(failed)?;
        let address = listener.local_addr().map_err(failed)?;
        let shared = Arc::new(Shared {
            target,
            conditions,
            find_hosts: Box::new(find_hosts),
            stopped: AtomicBool::new(false),
            streams: Mutex::default(),
        });
        let accepting = shared.clone();
        let acceptor = thread::Builder::new().name("relay".into()).spawn(move || accept(&listener, &accepting));
        Ok(Self { address, shared, acceptor: Some(acceptor.map_err(failed)?) })
    }

    /// Returns the address that clients connect to.
    pub fn address(&self) -> SocketAddr {
        self.address
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        self.shared.stopped.store(true, Ordering::SeqCst);
        // A connection wakes the acceptor, which then sees the flag.
        if TcpStream::connect(self.address).is_ok() {
            let _ = self.acceptor.take().map(JoinHandle::join);
        }
        for stream in lock(&self.shared.streams).iter().filter_map(Weak::upgrade) {
            let _ = stream.shutdown(Shutdown::Both);
        }
    }
}

fn accept(listener: &TcpListener, shared: &Arc<Shared>) {
    loop {
        let accepted = listener.accept();
        if shared.stopped.load(Ordering::SeqCst) {
            return;
        }
        let Ok((client, _)) = accepted else {
            thread::sleep(POLL_INTERVAL);
            continue;
        };
        let shared = shared.clone();
        // Any error closes the connection, which is how the client learns of it.
        let _ = thread::Builder::new().spawn(move || shared.serve(client));
    }
}

impl Shared {
    fn serve(&self, client: TcpStream) -> io::Result<()> {
        // The TCP handshake costs one round trip before the first byte can leave.
        let established = Instant::now() + self.conditions.round_trip();
        let client = self.register(client)?;
        let server = TcpStream::connect(self.target);
        // Finding the hosts can be slow, and clients retry a dead target many times a second.
        let hosts = if server.is_ok() { (self.find_hosts)(client.peer_addr()?) } else { Vec::new() };
        self.wait(established, &hosts)?;
        let server = self.register(server?)?;
        thread::scope(|scope| {
            for (from, to) in [(&*client, &*server), (&*server, &*client)] {
                let (sender, receiver) = sync_channel(CHUNKS_IN_FLIGHT_MAX);
                let hosts = &hosts;
                scope.spawn(move || self.read_chunks(from, &sender));
                scope.spawn(move || {
                    if self.write_chunks(&receiver, to, hosts).is_err() {
                        let _ = from.shutdown(Shutdown::Read);
                    }
                });
            }
        });
        Ok(())
    }

    /// Remembers a stream so that dropping the relay can close it.
    fn register(&self, stream: TcpStream) -> io::Result<Arc<TcpStream>> {
        stream.set_nodelay(true)?;
        let stream = Arc::new(stream);
        let mut streams = lock(&self.streams);
        self.check_running()?;
        streams.retain(|known| known.strong_count() > 0);
        streams.push(Arc::downgrade(&stream));
        Ok(stream)
    }

    fn read_chunks(&self, mut from: &TcpStream, chunks: &SyncSender<Chunk>) {
        let mut buffer = vec![0; CHUNK_BYTES];
        loop {
            let length = match from.read(&mut buffer) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                // A reset is passed on as the end of the stream.
                result => result.unwrap_or(0),
            };
            let due = Instant::now() + self.conditions.round_trip() / 2;
            if chunks.send((due, buffer[..length].to_vec())).is_err() || length == 0 {
                return;
            }
        }
    }

    fn write_chunks(&self, chunks: &Receiver<Chunk>, mut to: &TcpStream, hosts: &[usize]) -> io::Result<()> {
        for (due, bytes) in chunks {
            self.wait(due, hosts)?;
            to.write_all(&bytes)?;
        }
        to.shutdown(Shutdown::Write)
    }

    /// Sleeps until `due`, and then for as long as one of `hosts` is cut off.
    fn wait(&self, due: Instant, hosts: &[usize]) -> io::Result<()> {
        thread::sleep(due.saturating_duration_since(Instant::now()));
        while hosts.iter().any(|host| lock(&self.conditions.cut_hosts).contains(host)) {
            self.check_running()?;
            thread::sleep(POLL_INTERVAL);
        }
        Ok(())
    }

    fn check_running(&self) -> io::Result<()> {
        if self.stopped.load(Ordering::SeqCst) { Err(io::ErrorKind::ConnectionAborted.into()) } else { Ok(()) }
    }
}

/// Locks a mutex whose value stays valid even if another thread panicked.
pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

const CHUNK_BYTES: usize = 16 * 1024;
/// The most chunks that wait in one direction. Beyond it the relay stops reading, and TCP slows the sender down.
const CHUNKS_IN_FLIGHT_MAX: usize = 4096;
const POLL_INTERVAL: Duration = Duration::from_millis(10);

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT: Duration = Duration::from_secs(20);

    /// Starts a relay to a server on host 0. Returns it, its delay and cut controls, and a connection's two ends.
    fn connect() -> (Relay, Arc<Conditions>, TcpStream, TcpStream) {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let conditions = Arc::new(Conditions::default());
        let relay = Relay::start(listener.local_addr().unwrap(), conditions.clone(), |_| vec![0]).unwrap();
        let client = TcpStream::connect(relay.address()).unwrap();
        let (server, _) = listener.accept().unwrap();
        for stream in [&client, &server] {
            stream.set_nodelay(true).unwrap();
            stream.set_read_timeout(Some(LIMIT)).unwrap();
        }
        (relay, conditions, client, server)
    }

    fn one_way(mut from: &TcpStream, mut to: &TcpStream) -> Duration {
        let started = Instant::now();
        from.write_all(&[1]).unwrap();
        to.read_exact(&mut [0]).unwrap();
        started.elapsed()
    }

    #[test]
    fn each_direction_takes_half_of_the_round_trip() {
        let (_relay, conditions, client, server) = connect();
        for half in [20, 5].map(Duration::from_millis) {
            conditions.set_round_trip(2 * half);
            for (from, to) in [(&client, &server), (&server, &client)] {
                // A busy machine only adds time, so the fastest sample shows the accuracy of the relay.
                let mut samples = (0..200).map(|_| one_way(from, to)).inspect(|took| assert!(*took >= half));
                assert!(samples.any(|took| took < half + Duration::from_millis(1)), "never close to {half:?}");
            }
        }
    }

    #[test]
    fn the_delay_does_not_limit_throughput() {
        let (_relay, conditions, mut client, mut server) = connect();
        conditions.set_round_trip(Duration::from_millis(400));
        // These 256 chunks would take 51 s if each waited for the one before it.
        let sent: Vec<u8> = (0..251).cycle().take(256 * CHUNK_BYTES).collect();
        let started = Instant::now();
        client.write_all(&sent).unwrap();
        client.shutdown(Shutdown::Write).unwrap();
        let mut received = Vec::new();
        server.read_to_end(&mut received).unwrap();
        assert!(received == sent, "the bytes arrive complete and in order");
        assert!(started.elapsed() < Duration::from_secs(10), "{:?}", started.elapsed());
    }

    #[test]
    fn a_cut_is_silent_in_both_directions_and_loses_nothing() {
        let (relay, conditions, client, server) = connect();
        conditions.cut_off(1);
        one_way(&client, &server);
        conditions.cut_off(0);
        for (mut from, mut to) in [(&client, &server), (&server, &client)] {
            from.write_all(&[7]).unwrap();
            to.set_read_timeout(Some(Duration::from_millis(200))).unwrap();
            assert_eq!(to.read(&mut [0]).unwrap_err().kind(), io::ErrorKind::WouldBlock);
            to.set_read_timeout(Some(LIMIT)).unwrap();
        }
        conditions.heal();
        for mut stream in [&client, &server] {
            let mut byte = [0];
            stream.read_exact(&mut byte).unwrap();
            assert_eq!(byte, [7]);
        }
        drop(relay);
        assert_eq!((&client).read(&mut [0]).unwrap(), 0, "dropping the relay closes its connections");
    }
}

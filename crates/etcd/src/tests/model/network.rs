//! Provides in-memory byte streams to the simulated members. As in TCP, blocked bytes are delayed and not lost.

use {
    super::cluster::State,
    crate::{
        member::{Connecting, Io, Network},
        options::Address,
    },
    std::{
        future, io,
        pin::Pin,
        sync::{
            Arc,
            atomic::{AtomicU64, Ordering::Relaxed},
        },
        time::Duration,
    },
    tokio::{
        io::{AsyncReadExt, AsyncWriteExt, DuplexStream, ReadHalf, WriteHalf, duplex, split},
        sync::{mpsc, watch},
        time,
    },
};

/// The network path to one simulated member, and that member's state.
pub struct Link {
    state: watch::Sender<State>,
    /// The number of times that all connections were broken.
    breaks: watch::Sender<u64>,
    /// The one-way delay to the member, and the time that the member needs to reach a quorum.
    distance: watch::Sender<(Duration, Duration)>,
    transactions: AtomicU64,
    accepted: mpsc::UnboundedSender<io::Result<DuplexStream>>,
}

impl Link {
    /// Creates a link, and a receiver that gets the server's end of each connection.
    pub fn new() -> (Arc<Self>, mpsc::UnboundedReceiver<io::Result<DuplexStream>>) {
        let (accepted, incoming) = mpsc::unbounded_channel();
        let (state, breaks) = (watch::Sender::new(State::Well), watch::Sender::new(0));
        let (distance, transactions) = (watch::Sender::new((LATENCY, Duration::ZERO)), AtomicU64::new(0));
        (Arc::new(Self { state, breaks, distance, transactions, accepted }), incoming)
    }

    /// Sets the one-way delay to the member, and the time that it needs to reach a quorum.
    pub fn set_distance(&self, one_way: Duration, quorum: Duration) {
        self.distance.send_replace((one_way, quorum));
    }

    fn one_way_delay(&self) -> Duration {
        self.distance.borrow().0
    }

    /// Returns the time that the member needs to reach a quorum.
    pub fn quorum_delay(&self) -> Duration {
        self.distance.borrow().1
    }

    /// Counts a transaction that the member has received.
    pub fn count_transaction(&self) {
        self.transactions.fetch_add(1, Relaxed);
    }

    /// Returns how many transactions the member has received.
    pub fn transactions(&self) -> u64 {
        self.transactions.load(Relaxed)
    }

    /// Returns the member's current fault state.
    pub fn state(&self) -> State {
        *self.state.borrow()
    }

    /// Sets the member's state. `Dead` also breaks its connections.
    pub fn set(&self, state: State) {
        self.state.send_replace(state);
        if state == State::Dead {
            self.break_connections();
        }
    }

    /// Closes all open connections to the member.
    pub fn break_connections(&self) {
        self.breaks.send_modify(|breaks| *breaks += 1);
    }

    /// Waits until the member's state satisfies the predicate.
    pub async fn until(&self, is_so: impl Fn(State) -> bool) {
        let mut state = self.state.subscribe();
        let _the_link_lives = state.wait_for(|state| is_so(*state)).await;
    }

    async fn connect(self: Arc<Self>) -> io::Result<Pin<Box<dyn Io>>> {
        self.until(|state| state != State::Unreachable).await;
        time::sleep(self.one_way_delay() * 2).await;
        if self.state() == State::Dead {
            return Err(io::ErrorKind::ConnectionRefused.into());
        }
        let (client, near) = duplex(BUFFER);
        let (far, server) = duplex(BUFFER);
        let ((near_reads, near_writes), (far_reads, far_writes)) = (split(near), split(far));
        let is_there = |state| !matches!(state, State::Unreachable | State::Stopped);
        let is_heard = |state| !matches!(state, State::Unreachable | State::Stopped | State::Mute);
        tokio::spawn(self.clone().carry(near_reads, far_writes, is_there));
        tokio::spawn(self.clone().carry(far_reads, near_writes, is_heard));
        self.accepted.send(Ok(server)).map_err(io::Error::other)?;
        Ok(Box::pin(client))
    }

    async fn carry(
        self: Arc<Self>,
        mut from: ReadHalf<DuplexStream>,
        mut to: WriteHalf<DuplexStream>,
        passes: fn(State) -> bool,
    ) {
        let mut breaks = self.breaks.subscribe();
        let carry = async {
            let mut bytes = vec![0; BUFFER];
            while let Ok(count @ 1..) = from.read(&mut bytes).await {
                self.until(passes).await;
                time::sleep(self.one_way_delay()).await;
                if to.write_all(&bytes[..count]).await.is_err() {
                    break;
                }
            }
        };
        tokio::select! {
            biased;
            _ = breaks.changed() => {}
            () = carry => {}
        }
        let _closed_already = to.shutdown().await;
    }
}

/// The simulated network, in which port `n` reaches the member at index `n - 1`.
pub struct ModelNetwork(pub Vec<Arc<Link>>);

impl Network for ModelNetwork {
    fn connect<'a>(&'a self, address: &'a Address) -> Connecting<'a> {
        match self.0.get(usize::from(address.port) - 1) {
            Some(link) => Box::pin(link.clone().connect()),
            None => Box::pin(future::ready(Err(io::ErrorKind::AddrNotAvailable.into()))),
        }
    }
}

const BUFFER: usize = 64 << 10;
const LATENCY: Duration = Duration::from_millis(1);

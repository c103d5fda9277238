//! Tests the QUIC client for Alpenglow votes against our server. `validator/tests/agave` tests it against agave's.

use {
    super::*,
    crate::{
        datagram_server::{DatagramCounters, DatagramPeers, DatagramServer, DatagramServerSetup},
        link::PeerDatagram,
    },
    crossbeam_channel::Receiver,
    std::{collections::HashSet, thread},
    tandem_types::{Keypair, Signer},
    tokio::runtime::Runtime,
};

struct Voter {
    _server: DatagramServer,
    key: Keypair,
    to: SocketAddr,
    inbox: Receiver<PeerDatagram>,
}

fn key(n: u8) -> Keypair {
    Keypair::new_from_array([n; 32])
}

fn loopback() -> UdpSocket {
    UdpSocket::bind("127.0.0.1:0").unwrap()
}

impl Voter {
    fn new(runtime: &Runtime, n: u8, admitted: &[u8]) -> Self {
        let (sender, inbox) = crossbeam_channel::bounded(100);
        let (peers, socket, key) = (DatagramPeers::default(), loopback(), key(n));
        peers.admit(&admitted.iter().map(|n| self::key(*n).pubkey()).collect::<HashSet<_>>());
        let to = socket.local_addr().unwrap();
        let setup = DatagramServerSetup {
            socket,
            identity: TpuIdentity::new(&key),
            peers,
            out: sender.into(),
            counters: Arc::<DatagramCounters>::default(),
        };
        Self { _server: DatagramServer::spawn(runtime.handle(), setup).unwrap(), key, to, inbox }
    }

    /// Waits for a datagram with these bytes, and returns its sender.
    fn receives(&self, bytes: &[u8]) -> Pubkey {
        loop {
            let datagram = self.inbox.recv_timeout(TIMEOUT).expect("a message in time");
            if datagram.bytes == bytes {
                return datagram.peer;
            }
        }
    }
}

fn runtime() -> Runtime {
    tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap()
}

fn wait_until(what: &str, is_so: impl Fn() -> bool) {
    let start = Instant::now();
    while !is_so() {
        assert!(start.elapsed() < TIMEOUT, "{what}");
        thread::sleep(Duration::from_millis(5));
    }
}

#[test]
fn a_message_reaches_all_voters_under_the_name_that_holds_now() {
    let runtime = runtime();
    let voters = [1, 2].map(|n| Voter::new(&runtime, n, &[50, 51]));
    let (identity, counters) = (TpuIdentity::new(&key(50)), Arc::<DatagramSenderCounters>::default());
    let sender = DatagramSender::spawn(runtime.handle(), loopback(), &identity, counters.clone()).unwrap();
    let all: Voters = voters.iter().map(|voter| (voter.key.pubkey(), voter.to)).collect();
    // The sender does not connect to its own identity.
    sender.send(&b"early"[..]);
    sender.connect(all.clone().into_iter().chain([(key(50).pubkey(), voters[0].to)]).collect());
    let is_open = |count| counters.open.load(Relaxed) == count;
    wait_until("both are connected", || is_open(2));
    assert_eq!(voters.each_ref().map(|voter| voter.receives(b"early")), [key(50).pubkey(); 2], "said a moment before");
    sender.send(&b"one"[..]);
    assert_eq!(voters.each_ref().map(|voter| voter.receives(b"one")), [key(50).pubkey(); 2]);

    identity.set(&key(51));
    wait_until("they know the new name", || {
        sender.send(&b"two"[..]);
        voters.iter().all(|voter| voter.inbox.try_iter().any(|datagram| datagram.peer == key(51).pubkey()))
    });

    // The second voter has a new address, and the first has left.
    let moved = Voter::new(&runtime, 2, &[51]);
    sender.connect(Voters::from([(moved.key.pubkey(), moved.to)]));
    wait_until("it is found again", || {
        sender.send(&b"three"[..]);
        moved.inbox.try_iter().next().is_some()
    });
    assert!(is_open(1));
}

#[test]
fn who_is_not_the_voter_that_was_meant_hears_nothing() {
    let runtime = runtime();
    let stranger = Voter::new(&runtime, 1, &[50]);
    let counters = Arc::<DatagramSenderCounters>::default();
    let sender =
        DatagramSender::spawn(runtime.handle(), loopback(), &TpuIdentity::new(&key(50)), counters.clone()).unwrap();
    sender.connect(Voters::from([(key(2).pubkey(), stranger.to)]));
    wait_until("the attempt fails", || counters.connections_failed.load(Relaxed) > 0);
    sender.send(&b"one"[..]);
    assert_eq!(counters.open.load(Relaxed), 0);
    assert!(stranger.inbox.recv_timeout(Duration::from_millis(200)).is_err());
}

#[test]
fn a_burst_of_votes_after_catching_up_arrives_whole() {
    let runtime = runtime();
    let (voter, counters) = (Voter::new(&runtime, 1, &[50]), Arc::<DatagramSenderCounters>::default());
    let sender =
        DatagramSender::spawn(runtime.handle(), loopback(), &TpuIdentity::new(&key(50)), counters.clone()).unwrap();
    sender.connect(Voters::from([(voter.key.pubkey(), voter.to)]));
    wait_until("the voter is connected", || counters.open.load(Relaxed) == 1);
    (0..80).for_each(|number| sender.send(vec![number]));
    let received: HashSet<u8> = (0..80).map(|_| voter.inbox.recv_timeout(TIMEOUT).unwrap().bytes[0]).collect();
    assert_eq!(received.len(), 80);
}

/// The timeout of every wait, which is long enough for a loaded machine.
const TIMEOUT: Duration = Duration::from_secs(60);

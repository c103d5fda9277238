//! Takes part in a cluster's gossip under a temporary key, on a thread of its own, until the node begins.

use {
    crate::{
        Network,
        table::{Heard, Peer, Source, Table},
    },
    std::{
        cell::OnceCell,
        net::{SocketAddr, UdpSocket},
        sync::{
            Arc, Mutex, PoisonError,
            atomic::{AtomicBool, Ordering::Relaxed},
        },
        thread::{self, JoinHandle},
        time::Duration,
    },
    tandem_env::{
        MonotonicClock,
        exit::{Failure, Status},
        random_seed, unix_nanos, wall_clock,
    },
    tandem_gossip::{Effect, Event, Gossip},
    tandem_identity::{NodeKey, Vault},
    tandem_net::{UdpOptions, bind_in_range, ip_echo},
    tandem_types::{Keypair, Pubkey, Signature, Tick},
    tandem_wire::{
        NodeMessage,
        contact_info::{CLIENT_TANDEM, ContactInfo, SocketTag, Version},
        ip_echo::Request,
    },
};

/// Keeps one gossip table for all downloads of a start. It begins at its first use, and frees its port when dropped.
#[derive(Default)]
pub struct Listening(OnceCell<Listener>);

pub(crate) struct Listener {
    table: Arc<Mutex<Table>>,
    is_stopped: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

/// A key that is used only until the node begins.
pub(crate) struct TemporaryKey(pub NodeKey);

impl Listening {
    /// Returns the nodes that have been heard so far. Without an entrypoint the table is empty.
    pub(crate) fn table(&self, network: &Network) -> Result<Table, Failure> {
        if self.0.get().is_none() && !network.entrypoints.is_empty() {
            let listener = Listener::start(network)?;
            self.0.get_or_init(|| listener);
        }
        let copy = |listener: &Listener| listener.table.lock().unwrap_or_else(PoisonError::into_inner).clone();
        Ok(self.0.get().map(copy).unwrap_or_default())
    }
}

impl Listener {
    /// The first entrypoint that answers reports this machine's address and the shred version.
    fn start(network: &Network) -> Result<Self, Failure> {
        let echo =
            network.entrypoints.iter().find_map(|entrypoint| ip_echo::ask(*entrypoint, None, &Request::default()).ok());
        let address = network.announce.or(echo.as_ref().map(|echo| echo.address)).unwrap_or(network.bind);
        let shred_version = network.shred_version.or(echo.and_then(|echo| echo.shred_version)).unwrap_or(0);
        let port = bind_in_range(network.bind, network.ports.clone(), 1, &UdpOptions { buffer_bytes: BUFFER_BYTES })
            .map_err(|error| Failure::caused(Status::Failed, &error))?
            .remove(0);
        let socket = port.socket().map_err(|error| Failure::caused(Status::Failed, &error))?;
        let key = TemporaryKey(Vault::new(Keypair::new()).node());
        let version = Version { client: CLIENT_TANDEM, ..Version::default() };
        let mut contact = ContactInfo::new(key.0.pubkey(), unix_nanos() / 1_000, shred_version, version);
        let own = SocketAddr::new(address, port.local_addr().port());
        contact.set_socket(SocketTag::Gossip, own).map_err(|reject| {
            Failure::usage(format!("{own} cannot be announced ({reject:?})"))
                .remedy("announce an IPv4 address of this machine with --gossip-host")
        })?;
        let config = tandem_gossip::Config::new(network.entrypoints.clone(), network.allow_private_addresses);
        Self::spawn(Gossip::new(config, contact, random_seed()), key, socket, Vec::new())
    }

    /// Runs `gossip` on a new thread, which first handles `events`.
    pub(crate) fn spawn(
        gossip: Gossip,
        key: TemporaryKey,
        socket: UdpSocket,
        events: Vec<Event>,
    ) -> Result<Self, Failure> {
        let failed = |error| Failure::failed(format!("listening to gossip: {error}"));
        socket.set_read_timeout(Some(READ_STEP)).map_err(failed)?;
        let table = Arc::new(Mutex::new(Table { peers: Vec::new(), gossip: Some(Heard::default()) }));
        let is_stopped = Arc::new(AtomicBool::new(false));
        let shared = (table.clone(), is_stopped.clone());
        let run = move || listen((gossip, &key), &socket, events, (&shared.0, &shared.1));
        let thread = thread::Builder::new().name("start-gossip".to_owned()).spawn(run).map_err(failed)?;
        Ok(Self { table, is_stopped, thread: Some(thread) })
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        self.is_stopped.store(true, Relaxed);
        let _a_panic_has_been_reported = self.thread.take().map(JoinHandle::join);
    }
}

fn listen(
    (mut gossip, key): (Gossip, &TemporaryKey),
    socket: &UdpSocket,
    mut events: Vec<Event>,
    (table, is_stopped): (&Mutex<Table>, &AtomicBool),
) {
    let (clock, mut effects, mut buffer) = (MonotonicClock::start(), Vec::new(), [0; 2048]);
    let (started, mut most_nodes, mut first_node_at) = (clock.now(), 0, None::<Tick>);
    let (mut copied_at, mut new_node_at) = (started, started);
    while !is_stopped.load(Relaxed) {
        if let Ok((size, from)) = socket.recv_from(&mut buffer) {
            events.push(Event::Packet { from, bytes: buffer[..size].to_vec() });
        }
        let now = clock.now();
        events.extend(gossip.next_deadline().filter(|deadline| *deadline <= now).map(|_| Event::Timer));
        events.drain(..).for_each(|event| gossip.handle(now, wall_clock(), event, key, &mut effects));
        for effect in effects.drain(..) {
            if let Effect::Send { to, bytes } = effect {
                let _gossip_repeats_what_is_lost = socket.send_to(&bytes, to);
            }
        }
        if now.since(copied_at) >= COPY_EVERY {
            let peers = peers(&gossip);
            if peers.len() > most_nodes {
                (most_nodes, new_node_at, first_node_at) = (peers.len(), now, first_node_at.or(Some(now)));
            }
            let gossip = Some(Heard {
                since_start: now.since(started),
                since_first_node: first_node_at.map(|at| now.since(at)),
                since_last_new_node: now.since(new_node_at),
            });
            *table.lock().unwrap_or_else(PoisonError::into_inner) = Table { peers, gossip };
            copied_at = now;
        }
    }
}

fn peers(gossip: &Gossip) -> Vec<Peer> {
    let peer = |contact: &ContactInfo| {
        let hashes = gossip.snapshot_hashes(&contact.pubkey);
        Peer {
            identity: Some(contact.pubkey),
            source: contact.socket(SocketTag::Rpc).map(Source::Node),
            full: hashes.map(|hashes| hashes.full),
            incremental: hashes.and_then(|hashes| hashes.incremental.iter().max().copied()),
        }
    };
    gossip.contacts().map(peer).collect()
}

impl tandem_gossip::Signer for TemporaryKey {
    fn pubkey(&self) -> Pubkey {
        self.0.pubkey()
    }

    fn sign(&self, message: &NodeMessage<'_>) -> Signature {
        self.0.sign(message)
    }
}

const READ_STEP: Duration = Duration::from_millis(10);
pub const COPY_EVERY: Duration = Duration::from_millis(250);
const BUFFER_BYTES: usize = 1 << 20;

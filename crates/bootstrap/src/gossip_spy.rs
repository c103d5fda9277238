//! Joins gossip during bootstrap, with a temporary identity and its own thread, until the validator itself starts.

use {
    crate::{
        Network, Spool,
        table::{GossipProgress, Peer, Source, Table},
    },
    std::{
        cell::RefCell,
        net::{SocketAddr, UdpSocket},
        ops::RangeInclusive,
        path::Path,
        sync::{
            Arc, Mutex, PoisonError,
            atomic::{AtomicBool, Ordering::Relaxed},
            mpsc::{self, RecvTimeoutError},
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
    tandem_identity::{Keyring, NodeKey},
    tandem_net::{UdpOptions, bind_in_range, ip_echo},
    tandem_types::{Keypair, MonoTime, Pubkey, Signature},
    tandem_wire::{
        NodeMessage,
        contact_info::{CLIENT_TANDEM, ContactInfo, SocketTag, Version},
        ip_echo::Request,
    },
};

/// A gossip spy that all bootstrap downloads share. It starts at its first use, and frees its ports when dropped.
#[derive(Default)]
pub struct GossipSpy {
    listener: Arc<Mutex<Option<Listener>>>,
    collector: RefCell<Option<Collector>>,
}

/// The thread that collects shreds during bootstrap, with a sender that stops it when dropped.
type Collector = (mpsc::Sender<()>, JoinHandle<Option<Spool>>);

pub(crate) struct Listener {
    table: Arc<Mutex<Table>>,
    is_stopped: Arc<AtomicBool>,
    events: mpsc::Sender<Event>,
    contact: ContactInfo,
    thread: Option<JoinHandle<()>>,
}

/// The temporary gossip identity that is used during bootstrap.
pub(crate) struct TemporaryKey(pub NodeKey);

impl GossipSpy {
    /// Returns the nodes seen in gossip so far, with their snapshots. Without an entrypoint there are none.
    pub(crate) fn table(&self, network: &Network) -> Result<Table, Failure> {
        if network.entrypoints.is_empty() {
            return Ok(Table::default());
        }
        with_listener(&self.listener, network, |it| Ok(it.table.lock().unwrap_or_else(PoisonError::into_inner).clone()))
    }

    /// Saves shreds to a file in `folder` while the snapshot loads, so that they need no repair afterwards. For that,
    /// it joins Turbine as an unstaked node after a short delay. A failure is only logged, because repair still works.
    pub fn collect_shreds(&self, network: Network, folder: &Path) {
        let ((running, finished), listener, folder) = (mpsc::channel(), self.listener.clone(), folder.to_owned());
        let collect = move || {
            let resumes = |wait| finished.recv_timeout(wait) == Err(RecvTimeoutError::Timeout);
            if network.entrypoints.is_empty() || !resumes(COLLECT_AFTER) {
                return None;
            }
            let socket = with_listener(&listener, &network, |listener| listener.join_turbine(&network));
            let spool = socket
                .and_then(|socket| Spool::fill(&folder, &socket, || resumes(Duration::ZERO)).map_err(Failure::failed));
            spool.inspect_err(|failure| tracing::warn!("shreds are not stored during the load: {failure}")).ok()
        };
        let thread = thread::Builder::new().name("start-shreds".to_owned()).spawn(collect);
        self.collector.replace(thread.ok().map(|thread| (running, thread)));
    }

    /// Stops the gossip spy, frees its ports, and returns the shreds that it has collected.
    pub fn finish(self) -> Option<Spool> {
        let (running, thread) = self.collector.take()?;
        drop(running);
        thread.join().ok()?
    }
}

fn with_listener<T>(
    listener: &Mutex<Option<Listener>>,
    network: &Network,
    action: impl FnOnce(&Listener) -> Result<T, Failure>,
) -> Result<T, Failure> {
    let mut listener = listener.lock().unwrap_or_else(PoisonError::into_inner);
    let running = listener.take().map_or_else(|| Listener::start(network), Ok)?;
    action(listener.insert(running))
}

impl Listener {
    /// Joins gossip. The public address and shred version default to those from the first entrypoint that answers.
    fn start(network: &Network) -> Result<Self, Failure> {
        let echo =
            network.entrypoints.iter().find_map(|entrypoint| ip_echo::ask(*entrypoint, None, &Request::default()).ok());
        let address = network.announce.or(echo.as_ref().map(|echo| echo.address)).unwrap_or(network.bind);
        let shred_version = network.shred_version.or(echo.and_then(|echo| echo.shred_version)).unwrap_or(0);
        let ports = network.gossip_port.map_or(network.ports.clone(), |port| port..=port);
        let (socket, port) = bind(network, ports).or_else(|_| bind(network, network.ports.clone()))?;
        let key = TemporaryKey(Keyring::new(Keypair::new()).node());
        let version = Version { client: CLIENT_TANDEM, ..Version::default() };
        let mut contact = ContactInfo::new(key.0.pubkey(), unix_nanos() / 1_000, shred_version, version);
        let own = SocketAddr::new(address, port);
        contact.set_socket(SocketTag::Gossip, own).map_err(|reject| {
            Failure::usage(format!("{own} cannot be announced ({reject:?})"))
                .remedy("announce an IPv4 address of this machine with --gossip-host")
        })?;
        let config = tandem_gossip::Config::new(network.entrypoints.clone(), network.allow_private_addresses);
        Self::spawn(Gossip::new(config, contact, random_seed()), key, socket, Vec::new())
    }

    /// Binds a TVU socket and announces it in gossip, so that the node receives shreds while its snapshot loads.
    fn join_turbine(&self, network: &Network) -> Result<UdpSocket, Failure> {
        let ((socket, port), mut contact) = (bind(network, network.ports.clone())?, Box::new(self.contact.clone()));
        let ip = contact.gossip().map_or(network.bind, |gossip| gossip.ip());
        contact.set_socket(SocketTag::Tvu, (ip, port).into()).map_err(Failure::failed)?;
        self.events.send(Event::SetIdentity { contact }).map_err(|_| Failure::failed("gossip has ended"))?;
        Ok(socket)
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
        let table = Arc::new(Mutex::new(Table { peers: Vec::new(), gossip: Some(GossipProgress::default()) }));
        let is_stopped = Arc::new(AtomicBool::new(false));
        let shared = (table.clone(), is_stopped.clone());
        let ((sender, inbox), contact) = (mpsc::channel(), gossip.me().clone());
        let run = move || listen((gossip, &key), &socket, (events, &inbox), (&shared.0, &shared.1));
        let thread = thread::Builder::new().name("start-gossip".to_owned()).spawn(run).map_err(failed)?;
        Ok(Self { table, is_stopped, events: sender, contact, thread: Some(thread) })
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
    (mut events, inbox): (Vec<Event>, &mpsc::Receiver<Event>),
    (table, is_stopped): (&Mutex<Table>, &AtomicBool),
) {
    let (clock, mut effects, mut buffer) = (MonotonicClock::start(), Vec::new(), [0; 2048]);
    let (started, mut most_nodes, mut first_node_at) = (clock.now(), 0, None::<MonoTime>);
    let (mut copied_at, mut new_node_at) = (started, started);
    while !is_stopped.load(Relaxed) {
        if let Ok((size, from)) = socket.recv_from(&mut buffer) {
            events.push(Event::Packet { from, bytes: buffer[..size].to_vec() });
        }
        let now = clock.now();
        events.extend(inbox.try_iter());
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
            let gossip = Some(GossipProgress {
                since_start: now.since(started),
                since_first_node: first_node_at.map(|at| now.since(at)),
                since_last_new_node: now.since(new_node_at),
            });
            *table.lock().unwrap_or_else(PoisonError::into_inner) = Table { peers, gossip };
            copied_at = now;
        }
    }
}

/// Binds the first free one of `ports`, and returns its number too.
fn bind(network: &Network, ports: RangeInclusive<u16>) -> Result<(UdpSocket, u16), Failure> {
    let bound = bind_in_range(network.bind, ports, 1, &UdpOptions::big());
    let port = bound.map_err(|error| Failure::caused(Status::Failed, &error))?.remove(0);
    Ok((port.socket().map_err(|error| Failure::caused(Status::Failed, &error))?, port.local_addr().port()))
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
/// How long a snapshot must load before the node collects shreds from Turbine. For a shorter gap, repair is faster.
const COLLECT_AFTER: Duration = Duration::from_secs(3);

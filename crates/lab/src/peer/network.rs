//! The sockets of the scripted test validator: gossip, shreds, repair, and Alpenglow's votes and certificates.

use {
    super::{NodeKey, chain::Chain, gossip, repair::Repair},
    crate::harness::{Node, until},
    crossbeam_channel::{Receiver, unbounded},
    std::{
        collections::{HashMap, HashSet},
        net::{Ipv4Addr, SocketAddr, UdpSocket},
        sync::{Arc, Mutex, PoisonError, atomic::Ordering::Relaxed},
        thread,
        time::Duration,
    },
    tandem_bls::{BlsSecretKey, CertificateType, Message, Vote},
    tandem_env::{exit::Failure, wall_clock},
    tandem_gossip::{Config, Gossip, Publication},
    tandem_net::{
        DatagramCounters, DatagramPeers, DatagramSender, DatagramSenderCounters, DatagramServer, PeerDatagram,
        TpuIdentity, UdpOptions, UdpPort, datagram_server::DatagramServerSetup,
    },
    tandem_repair::RepairPeer,
    tandem_shred::Shred,
    tandem_types::{BlockId, Keypair, PACKET_BYTES_MAX, Pubkey, Signer, Slot},
    tandem_wire::contact_info::{ContactInfo, SocketTag, Version},
    tokio::runtime::{Builder, Runtime},
};

/// The first vote of a validator in a slot.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FirstVote {
    Notarize(BlockId),
    Skip,
}

pub struct Network<const N: usize> {
    pub certificates: HashSet<CertificateType>,
    votes: HashMap<(Slot, Pubkey), FirstVote>,
    identities: [Pubkey; N],
    links: Vec<Link>,
    /// The TVU addresses of the other nodes in gossip, such as standbys, which get the scripted peer's shreds too.
    standbys: HashSet<SocketAddr>,
    tvu: UdpSocket,
    repair: Repair,
    messages: Receiver<PeerDatagram>,
    secret: BlsSecretKey,
    shred_version: u16,
    gossip: Arc<Mutex<gossip::Shared>>,
    _server: DatagramServer,
    _runtime: Runtime,
}

/// The TVU address and vote sender for one real validator. Separate senders let validators get different votes.
struct Link {
    tvu: Option<SocketAddr>,
    sender: DatagramSender,
    counters: Arc<DatagramSenderCounters>,
}

impl<const N: usize> Network<N> {
    /// Joins gossip, and waits until Alpenglow vote connections to and from the first `awaited` real nodes are open.
    pub(super) fn join(
        keypair: &Keypair,
        clients: &mut [Node; N],
        awaited: usize,
        shred_version: u16,
        serve_repair: Option<SocketAddr>,
    ) -> Result<Self, Failure> {
        let (gossip_socket, tvu, alpenglow) = (bind()?, bind()?, bind()?);
        gossip_socket.set_read_timeout(Some(Duration::from_millis(20))).map_err(Failure::failed)?;
        tvu.set_nonblocking(true).map_err(Failure::failed)?;
        let mut contact = ContactInfo::new(keypair.pubkey(), wall_clock().0 * 1_000, shred_version, Version::default());
        let sockets = [(SocketTag::Gossip, &gossip_socket), (SocketTag::Tvu, &tvu), (SocketTag::Alpenglow, &alpenglow)];
        for (tag, socket) in sockets {
            contact.set_socket(tag, socket.local_addr().map_err(Failure::failed)?).map_err(Failure::failed)?;
        }
        if let Some(address) = serve_repair {
            contact.set_socket(SocketTag::ServeRepair, address).map_err(Failure::failed)?;
        }
        let identities = clients.each_ref().map(|client| client.identity);

        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build().map_err(Failure::failed)?;
        let (out, messages) = unbounded();
        let (identity, peers) = (TpuIdentity::new(keypair), DatagramPeers::default());
        peers.admit(&identities.into());
        let inbound = Arc::<DatagramCounters>::default();
        let setup = DatagramServerSetup {
            socket: alpenglow,
            identity: identity.clone(),
            peers,
            out: out.into(),
            counters: inbound.clone(),
        };
        let server = DatagramServer::spawn(runtime.handle(), setup).map_err(Failure::failed)?;

        let gossip = Arc::<Mutex<gossip::Shared>>::default();
        let entrypoints = clients.iter().map(Node::gossip).collect();
        let machine = Gossip::new(Config::new(entrypoints, true), contact, keypair.pubkey().to_bytes());
        let (key, shared) = (NodeKey(keypair.insecure_clone()), Arc::downgrade(&gossip));
        thread::spawn(move || gossip::run(machine, &gossip_socket, &key, &shared));

        let mut processes = Vec::from_iter(clients.iter_mut().filter_map(|client| client.process.as_mut()));
        let (mut links, mut repair_peers) = (Vec::new(), Vec::new());
        for pubkey in identities {
            let mut address = |tag| {
                until("the lab validator knows a client's addresses", JOIN_TIMEOUT, &mut processes, || {
                    let shared = gossip.lock().unwrap_or_else(PoisonError::into_inner);
                    shared.contacts.get(&pubkey).and_then(|contact| contact.socket(tag)).ok_or(pubkey.to_string())
                })
            };
            let counters = Arc::<DatagramSenderCounters>::default();
            let sender = DatagramSender::spawn(runtime.handle(), bind()?, &identity, counters.clone())
                .map_err(Failure::failed)?;
            if links.len() >= awaited {
                links.push(Link { tvu: None, sender, counters });
                continue;
            }
            sender.connect([(pubkey, address(SocketTag::Alpenglow)?)].into());
            links.push(Link { tvu: Some(address(SocketTag::Tvu)?), sender, counters });
            repair_peers.push(RepairPeer { pubkey, addr: address(SocketTag::ServeRepair)?, stake: 1, lowest_slot: 0 });
        }
        until("the lab validator is connected to all clients", JOIN_TIMEOUT, &mut processes, || {
            let open = [inbound.open.load(Relaxed), links.iter().map(|link| link.counters.open.load(Relaxed)).sum()];
            let is_connected = open.iter().all(|open| *open >= awaited as u64);
            is_connected.then_some(()).ok_or(format!("{open:?} inbound and outbound connections"))
        })?;
        Ok(Self {
            certificates: HashSet::new(),
            votes: HashMap::new(),
            identities,
            links,
            standbys: HashSet::new(),
            tvu,
            repair: Repair::new(bind()?, NodeKey(keypair.insecure_clone()), repair_peers).map_err(Failure::failed)?,
            messages,
            secret: BlsSecretKey::derive(keypair).ok_or_else(|| Failure::failed("the identity yields no BLS key"))?,
            shred_version,
            gossip,
            _server: server,
            _runtime: runtime,
        })
    }

    /// Records the votes and certificates that have arrived, and gives the shreds to `chain`.
    pub(super) fn receive(&mut self, chain: &mut Chain) -> Result<(), Failure> {
        for PeerDatagram { peer, bytes, .. } in self.messages.try_iter() {
            match Message::read(&bytes, self.shred_version).map_err(Failure::failed)? {
                Message::Certificate(certificate) => _ = self.certificates.insert(certificate.proves),
                Message::Vote { vote: Vote::Notarize { slot, block }, .. } => {
                    self.votes.insert((slot, peer), FirstVote::Notarize(block));
                }
                Message::Vote { vote: Vote::Skip { slot }, .. } => _ = self.votes.insert((slot, peer), FirstVote::Skip),
                Message::Vote { .. } => {}
            }
        }
        let mut buffer = [0; PACKET_BYTES_MAX];
        while let Ok(size) = self.tvu.recv(&mut buffer) {
            let Ok(shred) = Shred::parse_slice(&buffer[..size]) else { continue };
            let leader = chain.leader(shred.slot());
            let Some(leader) = self.identities.iter().position(|node| Some(*node) == leader) else { continue };
            // The lab validator is the root of many turbine trees, so the other clients rely on it.
            (0..N)
                .filter(|client| *client != leader)
                .try_for_each(|client| self.send_shreds_to(client, &[shred.payload()]))?;
            self.send_to_standbys(shred.payload())?;
            chain.insert(shred)?;
        }
        self.repair.step(chain).map_err(Failure::failed)
    }

    /// Looks up all addresses in gossip again, so that votes follow a moved identity and standbys get shreds too.
    pub fn follow_handovers(&mut self) {
        let shared = self.gossip.lock().unwrap_or_else(PoisonError::into_inner);
        self.standbys.extend(shared.contacts.values().filter_map(|contact| contact.socket(SocketTag::Tvu)));
        for (identity, link) in self.identities.iter().zip(&mut self.links) {
            let addresses =
                [SocketTag::Tvu, SocketTag::Alpenglow].map(|tag| shared.contacts.get(identity)?.socket(tag));
            let [Some(tvu), Some(votes)] = addresses else { continue };
            if link.tvu != Some(tvu) {
                self.standbys.extend(link.tvu.replace(tvu));
                link.sender.connect([(*identity, votes)].into());
            }
            self.standbys.remove(&tvu);
        }
    }

    /// Returns the first vote that each real node of the test cluster has cast in `slot`.
    pub fn votes(&self, slot: Slot) -> [Option<FirstVote>; N] {
        self.identities.map(|node| self.votes.get(&(slot, node)).copied())
    }

    /// Returns for each real node whether it has published a duplicate-block proof for `slot` in gossip.
    pub fn duplicate_proofs(&self, slot: Slot) -> [bool; N] {
        let shared = self.gossip.lock().unwrap_or_else(PoisonError::into_inner);
        self.identities.map(|node| shared.duplicate_proofs.contains(&(slot, node)))
    }

    /// Publishes a value in gossip.
    pub fn publish(&self, publication: Publication) {
        self.gossip.lock().unwrap_or_else(PoisonError::into_inner).to_publish.push(publication);
    }

    /// Signs a vote and sends it to all real nodes of the test cluster.
    pub fn send_vote(&self, vote: Vote) {
        (0..N).for_each(|client| self.send_vote_to(client, vote));
    }

    /// Signs a vote and sends it only to the real node with index `client`.
    pub fn send_vote_to(&self, client: usize, vote: Vote) {
        let signature = self.secret.sign(vote, self.shred_version);
        self.links[client].sender.send(Message::Vote { vote, signature }.write(self.shred_version));
    }

    /// Sends shreds to all real nodes of the test cluster.
    pub fn send_shreds(&self, payloads: &[Vec<u8>]) -> Result<(), Failure> {
        payloads.iter().try_for_each(|payload| {
            (0..N).try_for_each(|client| self.send_shreds_to(client, &[payload]))?;
            self.send_to_standbys(payload)
        })
    }

    fn send_to_standbys(&self, payload: &[u8]) -> Result<(), Failure> {
        self.standbys.iter().try_for_each(|to| self.tvu.send_to(payload, to).map(drop)).map_err(Failure::failed)
    }

    /// Sends shreds only to the real node with index `client`.
    pub fn send_shreds_to(&self, client: usize, payloads: &[impl AsRef<[u8]>]) -> Result<(), Failure> {
        let Some(address) = self.links[client].tvu else { return Ok(()) };
        payloads
            .iter()
            .try_for_each(|payload| self.tvu.send_to(payload.as_ref(), address).map(drop))
            .map_err(Failure::failed)
    }
}

pub(super) fn bind() -> Result<UdpSocket, Failure> {
    let port =
        UdpPort::bind(SocketAddr::from((Ipv4Addr::LOCALHOST, 0)), &UdpOptions::big()).map_err(Failure::failed)?;
    port.socket().map_err(Failure::failed)
}

const JOIN_TIMEOUT: Duration = Duration::from_secs(300);

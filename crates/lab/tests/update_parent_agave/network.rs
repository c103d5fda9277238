//! The sockets of the lab validator: gossip, shreds, and the votes and certificates of Alpenglow.

use {
    crate::cluster::{Cluster, loopback},
    crossbeam_channel::{Receiver, unbounded},
    std::{
        collections::{HashMap, HashSet},
        net::{SocketAddr, UdpSocket},
        sync::{Arc, Mutex, Weak, atomic::Ordering::Relaxed},
        thread,
        time::{Duration, Instant},
    },
    tandem_bank::Bank,
    tandem_bls::{BlsSecretKey, Certified, Message, Vote},
    tandem_env::wall_clock,
    tandem_gossip::{Config, Effect, Event, Gossip},
    tandem_lab::harness::until,
    tandem_net::{
        DatagramCounters, DatagramPeers, DatagramSender, DatagramSenderCounters, DatagramServer, PeerDatagram,
        TpuIdentity, UdpOptions, UdpPort, datagram_server::DatagramServerSetup,
    },
    tandem_shred::Shred,
    tandem_types::{BlockId, Keypair, PACKET_BYTES_MAX, Pubkey, Signature, Signer, Slot, Tick, UnixMillis},
    tandem_wire::{
        NodeMessage,
        contact_info::{ContactInfo, SocketTag, Version},
    },
    tokio::runtime::{Builder, Runtime},
};

/// The first vote of a validator in a slot.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FirstVote {
    Notarize(BlockId),
    Skip,
}

pub struct Network {
    /// The shreds of agave's and Tandem's blocks.
    pub shreds: Receiver<Shred>,
    pub certificates: HashSet<Certified>,
    votes: HashMap<(Slot, Pubkey), FirstVote>,
    identities: [Pubkey; 2],
    tvu_addresses: [SocketAddr; 2],
    tvu: UdpSocket,
    messages: Receiver<PeerDatagram>,
    sender: DatagramSender,
    secret: BlsSecretKey,
    shred_version: u16,
    /// The gossip and shred threads end when this is dropped.
    _contacts: Arc<Contacts>,
    _server: DatagramServer,
    _runtime: Runtime,
}

type Contacts = Mutex<HashMap<Pubkey, ContactInfo>>;

impl Network {
    /// Joins gossip, and waits until the vote connections with both clients are open in both directions.
    pub fn join(cluster: &mut Cluster, genesis_bank: Arc<Bank>, shred_version: u16) -> Self {
        let bind = || UdpPort::bind(loopback(0), &UdpOptions::big()).unwrap().socket().unwrap();
        let (gossip, tvu, alpenglow) = (bind(), bind(), bind());
        let keypair = &cluster.lab_identity;
        let mut contact = ContactInfo::new(keypair.pubkey(), wall_clock().0 * 1_000, shred_version, Version::default());
        for (tag, socket) in [(SocketTag::Gossip, &gossip), (SocketTag::Tvu, &tvu), (SocketTag::Alpenglow, &alpenglow)]
        {
            socket.set_read_timeout(Some(Duration::from_millis(20))).unwrap();
            contact.set_socket(tag, socket.local_addr().unwrap()).unwrap();
        }
        let identities = cluster.clients.each_ref().map(|client| client.identity);

        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        let (out, messages) = unbounded();
        let (identity, peers) = (TpuIdentity::new(keypair), DatagramPeers::default());
        peers.admit(&identities.into());
        let (inbound, outbound) = (Arc::<DatagramCounters>::default(), Arc::<DatagramSenderCounters>::default());
        let sender = DatagramSender::spawn(runtime.handle(), bind(), &identity, outbound.clone()).unwrap();
        let setup =
            DatagramServerSetup { socket: alpenglow, identity, peers, out: out.into(), counters: inbound.clone() };
        let server = DatagramServer::spawn(runtime.handle(), setup).unwrap();

        let contacts = Arc::<Contacts>::default();
        let entrypoints = cluster.clients.iter().map(|client| client.gossip).collect();
        let machine = Gossip::new(Config::new(entrypoints, true), contact, keypair.pubkey().to_bytes());
        let (signer, shared) = (GossipSigner(keypair.insecure_clone()), Arc::downgrade(&contacts));
        thread::spawn(move || run_gossip(machine, &gossip, &signer, &shared));

        let address = |node: &Pubkey, tag| contacts.lock().unwrap().get(node).and_then(|contact| contact.socket(tag));
        let mut processes = cluster.clients.each_mut().map(|client| &mut client.process);
        until("the lab validator is connected to both clients", Duration::from_secs(300), &mut processes, || {
            let voters = identities.iter().filter_map(|node| Some((*node, address(node, SocketTag::Alpenglow)?)));
            sender.connect(voters.collect());
            match (inbound.open.load(Relaxed), outbound.open.load(Relaxed)) {
                (2.., 2..) => Ok(()),
                (inbound, outbound) => Err(format!("{inbound} inbound and {outbound} outbound connections")),
            }
        })
        .unwrap();

        let tvu_addresses = identities.map(|node| address(&node, SocketTag::Tvu).unwrap());
        let (received, shreds) = unbounded();
        let (socket, running) = (tvu.try_clone().unwrap(), Arc::downgrade(&contacts));
        thread::spawn(move || {
            let mut buffer = [0; PACKET_BYTES_MAX];
            while running.strong_count() > 0 {
                let Ok(size) = socket.recv(&mut buffer) else { continue };
                let Ok(shred) = Shred::parse_slice(&buffer[..size]) else { continue };
                let leader = genesis_bank.leader_at(shred.slot()).map(|leader| leader.identity);
                let Some(leader) = identities.iter().position(|node| Some(*node) == leader) else { continue };
                // The lab validator is the root of many turbine trees, so the other client relies on it.
                let _ = socket.send_to(shred.payload(), tvu_addresses[1 - leader]);
                let _ = received.send(shred);
            }
        });
        Self {
            shreds,
            certificates: HashSet::new(),
            votes: HashMap::new(),
            identities,
            tvu_addresses,
            tvu,
            messages,
            sender,
            secret: BlsSecretKey::derive(&cluster.lab_identity).unwrap(),
            shred_version,
            _contacts: contacts,
            _server: server,
            _runtime: runtime,
        }
    }

    /// Records the votes and certificates that have arrived.
    pub fn receive_votes(&mut self) {
        for PeerDatagram { peer, bytes } in self.messages.try_iter() {
            match Message::read(&bytes, self.shred_version).unwrap() {
                Message::Certificate(certificate) => _ = self.certificates.insert(certificate.proves),
                Message::Vote { vote: Vote::Notarize { slot, block }, .. } => {
                    self.votes.insert((slot, peer), FirstVote::Notarize(block));
                }
                Message::Vote { vote: Vote::Skip { slot }, .. } => _ = self.votes.insert((slot, peer), FirstVote::Skip),
                Message::Vote { .. } => {}
            }
        }
    }

    /// Returns the first votes of agave and Tandem in `slot`.
    pub fn votes(&self, slot: Slot) -> [Option<FirstVote>; 2] {
        self.identities.map(|node| self.votes.get(&(slot, node)).copied())
    }

    pub fn send_vote(&self, vote: Vote) {
        let signature = self.secret.sign(vote, self.shred_version);
        self.sender.send(Message::Vote { vote, signature }.write(self.shred_version));
    }

    pub fn send_shreds(&self, payloads: &[Vec<u8>]) {
        for payload in payloads {
            for address in self.tvu_addresses {
                self.tvu.send_to(payload, address).unwrap();
            }
        }
    }
}

fn run_gossip(mut gossip: Gossip, socket: &UdpSocket, signer: &GossipSigner, contacts: &Weak<Contacts>) {
    let started = Instant::now();
    let (mut effects, mut buffer) = (Vec::new(), [0; PACKET_BYTES_MAX]);
    while let Some(contacts) = contacts.upgrade() {
        let packet = socket.recv_from(&mut buffer);
        let now = Tick::from_millis(started.elapsed().as_millis().try_into().unwrap());
        let wall = UnixMillis(wall_clock().0);
        if let Ok((size, from)) = packet {
            gossip.handle(now, wall, Event::Packet { from, bytes: buffer[..size].to_vec() }, signer, &mut effects);
        }
        if gossip.next_deadline().is_some_and(|deadline| deadline <= now) {
            gossip.handle(now, wall, Event::Timer, signer, &mut effects);
            contacts.lock().unwrap().extend(gossip.peers().map(|peer| (peer.pubkey, peer.clone())));
        }
        for effect in effects.drain(..) {
            if let Effect::Send { to, bytes } = effect {
                // Gossip repeats what is lost.
                let _ = socket.send_to(&bytes, to);
            }
        }
    }
}

struct GossipSigner(Keypair);

impl tandem_gossip::Signer for GossipSigner {
    fn pubkey(&self) -> Pubkey {
        self.0.pubkey()
    }

    fn sign(&self, bytes: &NodeMessage<'_>) -> Signature {
        self.0.sign_message(bytes)
    }
}

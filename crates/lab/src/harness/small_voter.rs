//! Sends validly signed votes for arbitrary slots, as a low-stake validator whose node never runs.

use {
    super::until,
    crate::interrupt,
    solana_transaction::Transaction,
    std::{
        collections::BTreeMap,
        net::{SocketAddr, UdpSocket},
        sync::{Arc, atomic::Ordering::Relaxed},
        time::{Duration, Instant},
    },
    tandem_bls::{BlsSecretKey, Message, Vote},
    tandem_env::{exit::Failure, wall_clock},
    tandem_gossip::{Config, Effect, Event, Gossip},
    tandem_net::{DatagramSender, DatagramSenderCounters, TpuIdentity},
    tandem_types::{
        BlockId, Hash, Keypair, MonoTime, Pubkey, Signature, Signer, Slot, UnixMillis, VersionedTransaction,
    },
    tandem_wire::{
        NodeMessage,
        contact_info::{ContactInfo, SocketTag, Version},
        vote_tx,
    },
    tokio::runtime::Runtime,
};

pub struct SmallVoter {
    pub node: Keypair,
    pub account: Pubkey,
}

impl SmallVoter {
    fn vote(&self, slot: Slot) -> VersionedTransaction {
        let sync = vote_tx::tower_sync(&[(slot, 1)], None, Hash::new_from_array([7; 32]), None, Hash::default());
        let instruction = vote_tx::tower_sync_instruction(&self.account, &self.node.pubkey(), sync, None);
        let payer = Some(self.node.pubkey());
        Transaction::new_signed_with_payer(&[instruction], payer.as_ref(), &[&self.node], Hash::default()).into()
    }

    /// Sends a Tower BFT vote transaction for `slot` to each of these UDP ports.
    pub fn send_to_vote_ports(&self, slot: Slot, ports: &[SocketAddr]) -> Result<(), Failure> {
        let socket = UdpSocket::bind("0.0.0.0:0").map_err(Failure::failed)?;
        let bytes = bincode::serialize(&self.vote(slot)).map_err(Failure::failed)?;
        ports.iter().try_for_each(|port| socket.send_to(&bytes, port).map(drop)).map_err(Failure::failed)
    }

    /// Sends Alpenglow notarize and finalize votes for a nonexistent block to the validator `to`.
    pub fn send_votes(&self, slot: Slot, shred_version: u16, to: &ContactInfo) -> Result<(), Failure> {
        let address =
            to.socket(SocketTag::Alpenglow).ok_or_else(|| Failure::failed("the node has no Alpenglow port"))?;
        let secret = BlsSecretKey::derive(&self.node).ok_or_else(|| Failure::failed("no BLS key"))?;
        let runtime = Runtime::new().map_err(Failure::failed)?;
        let socket = UdpSocket::bind("0.0.0.0:0").map_err(Failure::failed)?;
        let counters = Arc::<DatagramSenderCounters>::default();
        let sender = DatagramSender::spawn(runtime.handle(), socket, &TpuIdentity::new(&self.node), counters.clone())
            .map_err(Failure::failed)?;
        sender.connect([(to.pubkey, address)].into());
        let block = BlockId(Hash::new_from_array([7; 32]));
        until("the votes were sent several times", Duration::from_secs(60), &mut [], || {
            for vote in [Vote::Notarize { slot, block }, Vote::Finalize { slot }] {
                sender.send(Message::Vote { vote, signature: secret.sign(vote, shred_version) }.write(shred_version));
            }
            let is_heard = counters.open.load(Relaxed) == 1 && counters.sent.load(Relaxed) >= VOTES;
            is_heard.then_some(()).ok_or_else(|| format!("{counters:?}"))
        })
    }

    /// Gossips a vote for `slot` until each of `nodes` has sent us several packets. Returns the peers' contact infos.
    pub fn gossip(&self, slot: Slot, shred_version: u16, nodes: &[SocketAddr]) -> Result<Vec<ContactInfo>, Failure> {
        let socket = UdpSocket::bind("0.0.0.0:0").map_err(Failure::failed)?;
        socket.set_read_timeout(Some(Duration::from_millis(20))).map_err(Failure::failed)?;
        let wall = || UnixMillis(wall_clock().0);
        let mut contact =
            ContactInfo::new(self.node.pubkey(), wall().0.saturating_mul(1_000), shred_version, Version::default());
        contact.set_socket(SocketTag::Gossip, own_address(&socket, nodes)?).map_err(Failure::failed)?;
        let transaction = self.vote(slot);
        let seed = self.node.pubkey().to_bytes();
        let mut gossip = Gossip::new(Config::new(nodes.to_vec(), true), contact, seed);
        let mut answers: BTreeMap<SocketAddr, u32> = nodes.iter().map(|node| (*node, 0)).collect();
        let started = Instant::now();
        let (mut effects, mut buffer, mut show_at) = (Vec::new(), [0; 2048], started);
        while answers.values().any(|count| *count < ANSWERS) || started.elapsed() < SHOWN_FOR {
            let now = MonoTime::from_millis(u64::try_from(started.elapsed().as_millis()).unwrap_or(u64::MAX));
            if let Ok((size, from)) = socket.recv_from(&mut buffer) {
                answers.entry(from).and_modify(|count| *count += 1);
                let bytes = buffer[..size].to_vec();
                gossip.handle(now, wall(), Event::Packet { from, bytes }, self, &mut effects);
            }
            if gossip.next_deadline().is_some_and(|at| at <= now) {
                gossip.handle(now, wall(), Event::Timer, self, &mut effects);
            }
            if show_at <= Instant::now() {
                show_at = Instant::now() + Duration::from_millis(500);
                let event = Event::PublishVote { slot, transaction: transaction.clone() };
                gossip.handle(now, wall(), event, self, &mut effects);
            }
            for effect in effects.drain(..) {
                if let Effect::Send { to, bytes } = effect {
                    // An unreachable peer is not an error.
                    let _ = socket.send_to(&bytes, to);
                }
            }
            interrupt::check()?;
            if started.elapsed() > Duration::from_secs(60) {
                return Err(Failure::failed(format!("the machines do not answer in gossip: {answers:?}")));
            }
        }
        Ok(gossip.peers().cloned().collect())
    }
}

/// Returns the address at which `nodes` can reach `socket`.
fn own_address(socket: &UdpSocket, nodes: &[SocketAddr]) -> Result<SocketAddr, Failure> {
    let probe = UdpSocket::bind("0.0.0.0:0").map_err(Failure::failed)?;
    if let Some(node) = nodes.first() {
        probe.connect(node).map_err(Failure::failed)?;
    }
    let ip = probe.local_addr().map_err(Failure::failed)?.ip();
    Ok(SocketAddr::new(ip, socket.local_addr().map_err(Failure::failed)?.port()))
}

impl tandem_gossip::Signer for SmallVoter {
    fn pubkey(&self) -> Pubkey {
        self.node.pubkey()
    }

    fn sign(&self, bytes: &NodeMessage<'_>) -> Signature {
        self.node.sign_message(bytes)
    }
}

/// How many gossip packets to wait for from each node: enough for a pong, a pull response and some pushes.
const ANSWERS: u32 = 5;
const VOTES: u64 = 10;
const SHOWN_FOR: Duration = Duration::from_secs(5);

//! Runs gossip for the scripted test validator on a thread.

use {
    super::NodeKey,
    std::{
        collections::{HashMap, HashSet},
        net::UdpSocket,
        sync::{Mutex, PoisonError, Weak},
        time::Instant,
    },
    tandem_env::wall_clock,
    tandem_gossip::{Effect, Event, Gossip, Publication},
    tandem_types::{MonoTime, PACKET_BYTES_MAX, Pubkey, Slot},
    tandem_wire::contact_info::ContactInfo,
};

/// The state that the gossip thread shares with the test.
#[derive(Default)]
pub(super) struct Shared {
    pub contacts: HashMap<Pubkey, ContactInfo>,
    /// The slot and the origin of each complete duplicate-block proof.
    pub duplicate_proofs: HashSet<(Slot, Pubkey)>,
    pub to_publish: Vec<Publication>,
}

/// Runs the scripted peer's gossip loop until `shared` is dropped.
pub(super) fn run(mut gossip: Gossip, socket: &UdpSocket, key: &NodeKey, shared: &Weak<Mutex<Shared>>) {
    let started = Instant::now();
    let (mut effects, mut buffer) = (Vec::new(), [0; PACKET_BYTES_MAX]);
    while let Some(shared) = shared.upgrade() {
        let packet = socket.recv_from(&mut buffer);
        let mut shared = shared.lock().unwrap_or_else(PoisonError::into_inner);
        let (now, wall) = (MonoTime::ZERO + started.elapsed(), wall_clock());
        if let Ok((size, from)) = packet {
            gossip.handle(now, wall, Event::Packet { from, bytes: buffer[..size].to_vec() }, key, &mut effects);
        }
        for publication in shared.to_publish.drain(..) {
            gossip.handle(now, wall, Event::Publish(publication), key, &mut effects);
        }
        if gossip.next_deadline().is_some_and(|deadline| deadline <= now) {
            gossip.handle(now, wall, Event::Timer, key, &mut effects);
            shared.contacts.extend(gossip.peers().map(|peer| (peer.pubkey, peer.clone())));
        }
        for effect in effects.drain(..) {
            if let Effect::Send { to, bytes } = effect {
                // Gossip repeats what is lost.
                let _ = socket.send_to(&bytes, to);
            } else if let Effect::DuplicateProof { from, slot, .. } = effect {
                shared.duplicate_proofs.insert((slot, from));
            }
        }
    }
}

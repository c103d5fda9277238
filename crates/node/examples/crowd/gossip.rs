//! Benchmarks the gossip stage against simulated peers, which all appear at once, as they do for a starting node. Each
//! peer answers pings, and publishes its EpochSlots every second and its contact info every five seconds. Each value is
//! pushed to us twice. Some peers send pull requests whose filters lack a tenth of the values.

use {
    crate::{Cluster, Outcome, numbered, processor_time, world::port},
    std::{
        collections::VecDeque,
        net::{Ipv4Addr, UdpSocket},
        sync::Arc,
        thread::sleep,
        time::{Duration, Instant},
    },
    tandem_env::wall_clock,
    tandem_gossip::{Config, Gossip},
    tandem_net::Packet,
    tandem_node::{
        stage::{ExitLatch, StageThread},
        stages::gossip::GossipStage,
        topology::GossipOut,
    },
    tandem_types::{Hash, Keypair, PACKET_BYTES_MAX, Signer},
    tandem_wire::{
        bloom::{Bloom, CrdsFilter, FilterPlan},
        contact_info::{ContactInfo, SocketTag, Version},
        crds::{CrdsData, CrdsValue, EpochSlots},
        epoch_slots::CompressedSlots,
        gossip::{Protocol, split_values},
        ping::Pong,
    },
};

pub fn measure(cluster: Cluster, nodes: usize) -> Outcome {
    let Cluster { world, readers, mut voters, place, .. } = cluster;
    let unstaked = (voters.len()..nodes).map(|at| Keypair::new_from_array(numbered(4, at)));
    voters.remove(place);
    let others =
        voters.into_iter().chain(unstaked).zip(0..).map(|(key, at)| Node::new(key, at, world.genesis.shred_version));
    let others = others.collect::<Outcome<Vec<_>>>()?;

    let (node_state, port, exit) = (&world.shared.node_state, port(), ExitLatch::default());
    let mut contact = ContactInfo::clone(&node_state.contact.load());
    contact.set_socket(SocketTag::Gossip, port.socket()?.local_addr()?)?;
    let gossip = Gossip::new(Config::new(Vec::new(), true), contact, [1; 32]);
    let (out, links) = (GossipOut::of(&world.writers), (readers.gossip_packets, readers.gossip));
    let stage = Box::new(GossipStage::new(world.shared.clone(), out, links, port, gossip, false));
    let thread = StageThread::spawn("gossip", stage, world.bells.gossip.clone(), world.shared.clock, exit.clone())?;
    let link = world.writers.gossip_packets.lossy();

    let (began, mut all_known, mut worked) = (Instant::now(), None, vec![processor_time()?]);
    let (mut pushed, mut pulls, mut answers) = (VecDeque::new(), 0, 0);
    for second in 0..2 * PHASE_S {
        for (step, some) in (1..).zip(others.chunks(others.len().div_ceil(STEPS as usize))) {
            let values: Vec<_> = some.iter().flat_map(|node| node.emit(second)).collect();
            pushed.extend(values.iter().map(|value| *value.hash()));
            pushed.drain(..pushed.len().saturating_sub(REMEMBERED_S * others.len()));
            for node in some.iter().take(PULLS_A_STEP) {
                pulls += 1;
                node.pull(pulls, &pushed).into_iter().for_each(|packet| _ = link.offer(packet));
            }
            for (values, senders) in split_values(values).into_iter().zip(some.windows(2)) {
                let push = |sender: &Node| sender.packet(&Protocol::PushMessage(sender.key.pubkey(), values.clone()));
                senders.iter().filter_map(push).for_each(|packet| _ = link.offer(packet));
            }
            for (node, message) in some.iter().flat_map(|node| node.came().map(move |message| (node, message))) {
                answers += u64::from(matches!(message, Protocol::PullResponse(..)));
                node.pong(&message).into_iter().for_each(|packet| _ = link.offer(packet));
            }
            all_known = all_known.or((node_state.peers.load().len() == others.len()).then(|| began.elapsed()));
            let next = began + Duration::from_secs(second) + Duration::from_secs(1) / STEPS * step;
            sleep(next.saturating_duration_since(Instant::now()));
        }
        worked.extend(((second + 1) % PHASE_S == 0).then(processor_time).transpose()?);
    }
    exit.stop_stages();
    thread.join();
    let all_known = all_known.ok_or_else(|| format!("only {} nodes are known", node_state.peers.load().len()))?;
    let cores = |phase: usize| (worked[phase + 1] - worked[phase]).as_secs_f64() / PHASE_S as f64;
    println!(
        "gossip of {nodes} nodes: all are known after {all_known:.1?}; {:.2} cores in the first {PHASE_S} s, {:.2} in the next, {} packets lost; {answers} packets answer {pulls} pulls",
        cores(0),
        cores(1),
        world.writers.gossip_packets.dropped()
    );
    Ok(())
}

struct Node {
    key: Keypair,
    socket: UdpSocket,
    contact: ContactInfo,
}

impl Node {
    fn new(key: Keypair, number: u32, version: u16) -> Outcome<Self> {
        // The budget for pull requests is per IP address.
        let address = Ipv4Addr::from_bits(Ipv4Addr::LOCALHOST.to_bits() + number);
        let socket =
            UdpSocket::bind((address, 0)).map_err(|error| format!("a socket for each node (ulimit -n): {error}"))?;
        socket.set_nonblocking(true)?;
        let mut contact = ContactInfo::new(key.pubkey(), 1, version, Version::default());
        contact.set_socket(SocketTag::Gossip, socket.local_addr()?)?;
        Ok(Self { key, socket, contact })
    }

    fn emit(&self, second: u64) -> impl Iterator<Item = Arc<CrdsValue>> {
        let (from, wallclock, mut contact) = (self.key.pubkey(), wall_clock(), self.contact.clone());
        contact.wallclock = wallclock;
        let sets = Vec::from_iter(CompressedSlots::deflate(&Vec::from_iter(1..=5 * (second + 1))));
        let contact = second.is_multiple_of(5).then_some(CrdsData::ContactInfo(contact));
        let pushed = contact.into_iter().chain([CrdsData::EpochSlots(0, EpochSlots { from, sets, wallclock })]);
        pushed.map(|data| Arc::new(CrdsValue::signed(data, |message| self.key.sign_message(message))))
    }

    /// Builds a pull request for the partition of the hash space that `number` selects.
    fn pull(&self, number: u64, pushed: &VecDeque<Hash>) -> Option<Packet> {
        let mut contact = self.contact.clone();
        contact.wallclock = wall_clock();
        let caller = CrdsValue::signed(CrdsData::ContactInfo(contact), |message| self.key.sign_message(message));
        let plan = FilterPlan::new(pushed.len(), CALLER_BYTES);
        let bloom = Bloom::new(plan.shape.bits, (number..).take(plan.shape.keys).collect());
        let mask = CrdsFilter::mask_of(number % plan.parts(), plan.mask_bits);
        let mut filter = CrdsFilter { bloom, mask, mask_bits: plan.mask_bits };
        let known: Vec<_> =
            pushed.iter().filter(|hash| filter.covers(hash) && hash.as_ref()[31] >= LACKED_OF_256).collect();
        known.into_iter().for_each(|hash| filter.bloom.add(hash));
        self.packet(&Protocol::PullRequest(filter, Arc::new(caller)))
    }

    fn came(&self) -> impl Iterator<Item = Protocol> {
        let mut bytes = [0; PACKET_BYTES_MAX];
        std::iter::from_fn(move || self.socket.recv(&mut bytes).ok().map(|len| Protocol::decode(&bytes[..len])))
            .flatten()
    }

    fn pong(&self, message: &Protocol) -> Option<Packet> {
        let Protocol::PingMessage(ping) = message else { return None };
        let pong = Pong::answering(ping, self.key.pubkey(), |message| self.key.sign_message(message));
        self.packet(&Protocol::PongMessage(pong))
    }

    fn packet(&self, message: &Protocol) -> Option<Packet> {
        Some(Packet { from: self.contact.gossip()?, bytes: message.encode() })
    }
}

const PHASE_S: u64 = 12;
/// The number of batches in which one second's gossip values are sent.
const STEPS: u32 = 100;
/// The pull requests sent to the measured node every 10 ms. That is many times the real load, because a validator sends
/// only 8 to 16 a second, and so receives about as many.
const PULLS_A_STEP: usize = 2;
const LACKED_OF_256: u8 = 26;
/// For how many seconds a pushed value stays in the simulated pull filters. By then its node has replaced it.
const REMEMBERED_S: usize = 7;
const CALLER_BYTES: usize = 200;

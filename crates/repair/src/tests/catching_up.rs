//! Tests how many requests and how much time the repair client needs to catch up with slow, lossy or dead peers.

use {
    crate::{
        ClientEvent, Effect, Packet, RepairClient, RepairPeer, Signer, SlotGap,
        testing::{Key, shred},
    },
    rand::{Rng, SeedableRng},
    rand_chacha::ChaChaRng,
    std::{
        collections::{BTreeMap, BTreeSet, VecDeque},
        net::SocketAddr,
        time::Duration,
    },
    tandem_types::{MonoTime, Pubkey, Signature, Slot, UnixMillis},
    tandem_wire::{
        NodeMessage,
        ping::Ping,
        repair::{RepairRequest, RepairResponse, RequestKind, with_nonce},
    },
};

#[derive(Clone, Copy)]
struct World {
    /// The round-trip time in milliseconds.
    delay: u64,
    /// The percentage of responses that are lost.
    lost: u32,
    /// The number of the four equally staked peers that never respond.
    dead: usize,
    /// The rate at which a peer serves requests. The rest wait in its queue.
    answers_per_second: u32,
    /// A peer drops a request that would wait for more than this many milliseconds.
    queue_ms: u64,
    /// The rate at which our blockstore writes shreds.
    writes_per_second: u32,
}

const FAR_FROM_BUSY: u32 = 50_000;

struct Outcome {
    /// The number of requests sent per missing shred.
    asked: f64,
    ms: u64,
}

const SLOTS: std::ops::Range<Slot> = 10..74;
const SHREDS: u32 = 128;

struct NullSigner;

impl Signer for NullSigner {
    fn pubkey(&self) -> Pubkey {
        Pubkey::new_from_array([9; 32])
    }

    fn sign(&self, _bytes: &NodeMessage<'_>) -> Signature {
        Signature::default()
    }
}

struct Peer {
    key: Key,
    is_dead: bool,
    knows_us: bool,
    free_at: MonoTime,
}

struct Run {
    world: World,
    rng: ChaChaRng,
    client: RepairClient,
    peers: Vec<Peer>,
    has: BTreeMap<Slot, BTreeSet<u32>>,
    /// The response packets in flight to the repair client, by arrival time.
    coming: BTreeMap<(MonoTime, usize), Packet>,
    /// Shreds that are queued for the blockstore, with the time at which each is written.
    unwritten: VecDeque<(MonoTime, Slot, u32)>,
    asked: usize,
}

fn every(per_second: u32) -> Duration {
    Duration::from_secs(1) / per_second
}

fn addr(n: usize) -> SocketAddr {
    ([10, 0, 0, 1], 8000 + u16::try_from(n).unwrap()).into()
}

impl Run {
    fn new(world: World) -> Self {
        let peer = |n| Peer { key: Key::new(n), is_dead: false, knows_us: false, free_at: MonoTime::ZERO };
        let mut peers: Vec<Peer> = (1..=4).map(peer).collect();
        peers[..world.dead].iter_mut().for_each(|peer| peer.is_dead = true);
        let has = SLOTS.map(|slot| (slot, BTreeSet::new())).collect();
        let (client, rng) = (RepairClient::new([3; 32]), ChaChaRng::from_seed([5; 32]));
        Self { world, rng, client, peers, has, coming: BTreeMap::new(), unwritten: VecDeque::new(), asked: 0 }
    }

    fn handle(&mut self, now: MonoTime, event: ClientEvent) {
        let mut effects = Vec::new();
        self.client.handle(now, UnixMillis(77), event, &NullSigner, &mut effects);
        for effect in effects {
            match effect {
                Effect::Send { to, bytes } => self.reply(now, to, &bytes),
                Effect::Request(request) => self.reply(now, request.to, &request.sign(&NullSigner)),
                Effect::Shred { bytes, .. } => {
                    let slot = Slot::from_le_bytes(*bytes[65..].first_chunk().unwrap());
                    let index = u32::from_le_bytes(*bytes[73..].first_chunk().unwrap());
                    let last = self.unwritten.back().map_or(now, |(at, ..)| now.max(*at));
                    self.unwritten.push_back((last + every(self.world.writes_per_second), slot, index));
                }
                // The only reason that is counted here is that no peer is available.
                Effect::Block { .. } | Effect::Counted(_) => {}
            }
        }
    }

    fn reply(&mut self, now: MonoTime, to: SocketAddr, request: &[u8]) {
        let n = usize::from(to.port() - 8000);
        let request = RepairRequest::decode(request).unwrap();
        let peer = &mut self.peers[n];
        let RepairRequest::Ask { header, kind, .. } = request else {
            peer.knows_us = true;
            return;
        };
        self.asked += 1;
        let is_full = peer.free_at > now + Duration::from_millis(self.world.queue_ms);
        if peer.is_dead || is_full || self.rng.random_range(0..100) < self.world.lost {
            return;
        }
        let answer = if peer.knows_us {
            let (slot, index) = match kind {
                RequestKind::WindowIndex { slot, shred_index } => (slot, u32::try_from(shred_index).unwrap()),
                RequestKind::HighestWindowIndex { slot, .. } => (slot, SHREDS - 1),
                other => panic!("{other:?}"),
            };
            with_nonce(shred(slot, index), header.nonce)
        } else {
            RepairResponse::Ping(Ping::signed(peer.key.pubkey(), [7; 8], |bytes| peer.key.sign(bytes))).encode()
        };
        peer.free_at = peer.free_at.max(now) + every(self.world.answers_per_second);
        let at = peer.free_at + Duration::from_millis(self.world.delay);
        self.coming.insert((at, self.asked), Packet { from: to, bytes: answer });
    }

    /// Returns the missing shreds, as the repair stage would compute them from the blockstore.
    fn gaps(&self) -> Vec<SlotGap> {
        let mut holes_left = 2_048;
        let mut gap = |(slot, has): (&Slot, &BTreeSet<u32>)| {
            let received = has.last().map_or(0, |last| last + 1);
            let missing =
                (0..received).filter(|index| !has.contains(index) && !self.client.has_received(*slot, *index));
            let missing: Vec<u32> = missing.take(holes_left).collect();
            holes_left -= missing.len();
            SlotGap { slot: *slot, received, missing, unknown_last: received < SHREDS, orphan: false }
        };
        self.has.iter().filter(|(_, has)| has.len() < SHREDS as usize).map(&mut gap).collect()
    }

    fn play(mut self) -> Outcome {
        let begin = MonoTime::from_millis(1_000);
        let peer = |(n, peer): (usize, &Peer)| {
            let pubkey = peer.key.pubkey();
            RepairPeer { pubkey, addr: addr(n), stake: 100, lowest_slot: 0 }
        };
        let peers = self.peers.iter().enumerate().map(peer).collect();
        self.handle(begin, ClientEvent::Peers(peers));
        for ms in 0..120_000 {
            let now = begin + Duration::from_millis(ms);
            while let Some(entry) = self.coming.first_entry().filter(|entry| entry.key().0 <= now) {
                let packet = entry.remove();
                self.handle(now, ClientEvent::Packet(packet));
            }
            while let Some((_, slot, index)) = self.unwritten.pop_front_if(|(at, ..)| *at <= now) {
                self.has.get_mut(&slot).unwrap().insert(index);
            }
            if ms % 50 == 0 {
                let gaps = self.gaps();
                if gaps.is_empty() {
                    let needed = self.has.len() * SHREDS as usize;
                    return Outcome { asked: self.asked as f64 / needed as f64, ms };
                }
                self.handle(now, ClientEvent::Missing(gaps));
            }
            if self.client.next_deadline().is_some_and(|at| at <= now) {
                self.handle(now, ClientEvent::Timer { unwritten: self.unwritten.len() });
            }
        }
        panic!("two minutes were not enough")
    }
}

/// Simulates catching up by repair. Asserts at most `asked_max` requests per missing shred, and at most `ms_max` ms.
fn check(world: World, asked_max: f64, ms_max: u64) {
    let Outcome { asked, ms } = Run::new(world).play();
    eprintln!("{asked:.3} questions a shred, {ms} ms");
    assert!(asked <= asked_max, "{asked:.2} questions for each shred in {ms} ms");
    assert!(ms <= ms_max, "{ms} ms, with {asked:.2} questions for each shred");
}

const GOOD: World = World {
    delay: 20,
    lost: 0,
    dead: 0,
    queue_ms: 60_000,
    answers_per_second: FAR_FROM_BUSY,
    writes_per_second: FAR_FROM_BUSY,
};

#[test]
fn peers_that_answer_soon() {
    check(GOOD, 1.05, 2_000);
}

#[test]
fn peers_that_answer_later_than_we_first_think() {
    check(World { delay: 400, ..GOOD }, 1.2, 10_000);
    check(World { delay: 2_000, ..GOOD }, 1.2, 60_000);
}

#[test]
fn a_line_that_loses_one_in_ten() {
    check(World { lost: 10, ..GOOD }, 1.4, 10_000);
    check(World { lost: 10, delay: 400, ..GOOD }, 1.4, 20_000);
}

/// Repair keeps up when 28 % or 44 % of its requests fail, which results from 15 % or 25 % packet loss each way.
#[test]
fn a_distant_peer_on_a_line_with_heavy_steady_loss() {
    let distant = World { delay: 150, dead: 3, ..GOOD };
    check(World { lost: 28, ..distant }, 1.5, 4_000);
    check(World { lost: 44, ..distant }, 2.0, 6_000);
}

/// The repair client must send fewer requests on a congested path, whether that queues packets for 300 ms or 20 ms.
#[test]
fn a_full_line_is_not_flooded() {
    let narrow = World { delay: 150, dead: 3, answers_per_second: 500, ..GOOD };
    check(World { queue_ms: 300, ..narrow }, 1.4, 32_000);
    check(World { queue_ms: 20, ..narrow }, 2.4, 40_000);
}

#[test]
fn a_peer_that_never_answers() {
    check(World { dead: 1, ..GOOD }, 1.2, 3_000);
    // A single live peer gets no more requests than it can serve.
    check(World { dead: 3, ..GOOD }, 1.2, 4_500);
}

/// When overloaded peers respond slowly, the repair client must not add to their load by repeating its requests.
#[test]
fn busy_peers() {
    check(World { answers_per_second: 500, ..GOOD }, 1.2, 10_000);
}

/// Shreds that have arrived but are not written yet must not be requested again.
#[test]
fn a_slow_disk() {
    check(World { writes_per_second: 500, ..GOOD }, 1.05, 18_000);
}

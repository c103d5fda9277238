use {
    super::*,
    crate::testing::{Key, shred},
    std::collections::BTreeMap,
    tandem_shred::BlockTree,
    tandem_wire::{Reject, repair::RequestHeader},
};

const WALL: UnixMillis = UnixMillis(1_700_000_000_000);

/// A fake blockstore that holds each slot's parent and shred count.
#[derive(Default)]
struct FakeStore(BTreeMap<Slot, (Slot, u32)>);

impl ShredSource for FakeStore {
    fn shred(&mut self, slot: Slot, index: u64) -> Option<Vec<u8>> {
        let index = u32::try_from(index).ok()?;
        self.0.get(&slot).filter(|(_, count)| index < *count).map(|_| shred(slot, index))
    }

    fn highest(&mut self, slot: Slot) -> Option<Vec<u8>> {
        let last = self.0.get(&slot)?.1.checked_sub(1)?;
        Some(shred(slot, last))
    }

    fn parent(&mut self, slot: Slot) -> Option<Slot> {
        self.0.get(&slot).map(|(parent, _)| *parent)
    }

    fn tree(&mut self, _: Slot) -> Option<BlockTree> {
        None
    }
}

struct Case {
    server: RepairServer,
    me: Key,
    store: FakeStore,
    now: MonoTime,
}

fn addr(n: u8) -> SocketAddr {
    ([10, 0, 0, n], 9000).into()
}

fn request(to: &Key, from: &Key, kind: RequestKind, timestamp: UnixMillis) -> Vec<u8> {
    let header = RequestHeader { sender: from.pubkey(), recipient: to.pubkey(), timestamp, nonce: 42 };
    RepairRequest::ask(header, kind, |bytes| from.sign(bytes)).encode()
}

impl Case {
    fn new(slots: &[(Slot, Slot, u32)]) -> Self {
        let store = FakeStore(slots.iter().map(|(slot, parent, count)| (*slot, (*parent, *count))).collect());
        Self { server: RepairServer::new([4; 32]), me: Key::new(1), store, now: MonoTime::from_millis(1000) }
    }

    fn handle(&mut self, event: ServerEvent) -> Vec<Effect> {
        let mut out = Vec::new();
        self.server.handle(self.now, WALL, event, &mut self.store, &self.me, &mut out);
        out
    }

    fn packet(&mut self, n: u8, bytes: Vec<u8>) -> Vec<Effect> {
        self.handle(ServerEvent::Requests(vec![Packet { from: addr(n), bytes }]))
    }

    fn ask(&mut self, n: u8, kind: RequestKind) -> Vec<Effect> {
        let bytes = request(&self.me, &Key::new(n), kind, WALL);
        self.packet(n, bytes)
    }

    /// Verifies the address of requester `n` by sending a request and answering the server's ping.
    fn prove(&mut self, n: u8) {
        let effects = self.ask(n, RequestKind::WindowIndex { slot: 1, shred_index: 0 });
        let [Effect::Send { bytes, .. }, Effect::Counted(Reason::UnverifiedAddress)] = &effects[..] else {
            panic!("a stranger gets a ping only: {effects:?}")
        };
        let Ok(RepairResponse::Ping(ping)) = RepairResponse::decode(bytes) else { panic!("not a ping") };
        assert!(ping.verify());
        let pong = Pong::answering(&ping, Key::new(n).pubkey(), |bytes| Key::new(n).sign(bytes));
        assert_eq!(self.packet(n, RepairRequest::Pong(pong).encode()), []);
    }
}

fn answer(n: u8, slot: Slot, index: u32) -> Effect {
    Effect::Send { to: addr(n), bytes: with_nonce(shred(slot, index), 42) }
}

fn counted(reason: Reason) -> Vec<Effect> {
    vec![Effect::Counted(reason)]
}

#[test]
fn a_stranger_is_pinged_once_and_answered_after_its_pong() {
    let mut case = Case::new(&[(1, 0, 40)]);
    case.prove(7);
    let window = |shred_index| RequestKind::WindowIndex { slot: 1, shred_index };
    assert_eq!(case.ask(7, window(39)), [answer(7, 1, 39)]);
    assert_eq!(case.ask(7, window(40)), counted(Reason::NotHere));
    // The pong verifies neither another address of the same key nor another key.
    let bytes = request(&case.me, &Key::new(7), window(1), WALL);
    assert!(matches!(case.packet(8, bytes)[..], [Effect::Send { .. }, Effect::Counted(Reason::UnverifiedAddress)]));
    assert_eq!(case.ask(9, window(1)).len(), 2);
    assert_eq!(case.ask(9, window(1)), counted(Reason::UnverifiedAddress), "no second ping within two seconds");
    let unasked = Ping::signed(Key::new(9).pubkey(), [0; 8], |_| Default::default());
    let pong = Pong::answering(&unasked, Key::new(9).pubkey(), |message| Key::new(9).sign(message));
    assert_eq!(case.packet(9, RepairRequest::Pong(pong).encode()), counted(Reason::UnexpectedPong));
}

#[test]
fn a_forged_request_among_many_is_the_only_one_refused() {
    let mut case = Case::new(&[(1, 0, 40)]);
    case.prove(7);
    let asks = |shred_index| request(&case.me, &Key::new(7), RequestKind::WindowIndex { slot: 1, shred_index }, WALL);
    let mut packets: Vec<_> = (0..20).map(|index| Packet { from: addr(7), bytes: asks(index) }).collect();
    packets[3].from.set_port(0);
    packets[11].bytes[40] ^= 1;
    let refused = [Reason::BadAddress, Reason::BadSignature].map(Effect::Counted);
    let answers = (0..20).filter(|index| ![3, 11].contains(index)).map(|index| answer(7, 1, index));
    assert_eq!(case.handle(ServerEvent::Requests(packets)), refused.into_iter().chain(answers).collect::<Vec<_>>());
}

#[test]
fn highest_and_orphan() {
    let mut case = Case::new(&[(1, 0, 40), (2, 1, 32), (5, 2, 64), (6, 5, 3)]);
    case.prove(7);
    let highest = |slot, shred_index| RequestKind::HighestWindowIndex { slot, shred_index };
    assert_eq!(case.ask(7, highest(5, 0)), [answer(7, 5, 63)]);
    assert_eq!(case.ask(7, highest(5, 63)), [answer(7, 5, 63)]);
    assert_eq!(case.ask(7, highest(5, 64)), [answer(7, 5, 63)], "the slot ends there");
    assert_eq!(case.ask(7, highest(6, 2)), [answer(7, 6, 2)]);
    assert_eq!(case.ask(7, highest(6, 3)), counted(Reason::NotHere), "it does not end there");
    assert_eq!(case.ask(7, highest(9, 0)), counted(Reason::NotHere));
    let chain = [answer(7, 6, 2), answer(7, 5, 63), answer(7, 2, 31), answer(7, 1, 39)];
    assert_eq!(case.ask(7, RequestKind::Orphan { slot: 6 }), chain);
    assert_eq!(case.ask(7, RequestKind::AncestorHashes { slot: 6 }), counted(Reason::NotHere));
    case.store.0.extend((100..130).map(|slot| (slot, (slot - 1, 1))));
    assert_eq!(case.ask(7, RequestKind::Orphan { slot: 129 }).len(), 11);
    case.store.0.insert(0, (0, 1));
    assert_eq!(case.ask(7, RequestKind::Orphan { slot: 0 }), [answer(7, 0, 0)], "slot 0 is its own parent");
}

#[test]
fn what_is_not_for_us_or_not_of_now_or_not_signed_is_dropped() {
    let mut case = Case::new(&[(1, 0, 40)]);
    let (kind, peer) = (RequestKind::WindowIndex { slot: 1, shred_index: 0 }, Key::new(7));
    let other = request(&Key::new(2), &peer, kind, WALL);
    assert_eq!(case.packet(7, other), counted(Reason::NotForUs));
    let own = request(&Key::new(1), &Key::new(1), kind, WALL);
    assert_eq!(case.packet(7, own), counted(Reason::NotForUs));
    for wrong in [WALL.0 - TIME_WINDOW_MS - 1, WALL.0 + TIME_WINDOW_MS + 1, 0, u64::MAX] {
        let bytes = request(&case.me, &peer, kind, UnixMillis(wrong));
        assert_eq!(case.packet(7, bytes), counted(Reason::WrongTime));
    }
    let mut forged = request(&case.me, &peer, kind, WALL);
    *forged.last_mut().unwrap() ^= 1;
    assert_eq!(case.packet(7, forged), counted(Reason::BadSignature));
    assert_eq!(case.packet(7, vec![]), counted(Reason::Rejected(Reject::Truncated("repair request"))));
    assert_eq!(case.packet(7, vec![1, 0, 0, 0]), counted(Reason::Rejected(Reject::Deprecated("repair request"))));
    let from = SocketAddr::from(([0, 0, 0, 0], 0));
    let bytes = request(&case.me, &peer, kind, WALL);
    assert_eq!(case.handle(ServerEvent::Requests(vec![Packet { from, bytes }])), counted(Reason::BadAddress));
}

#[test]
fn the_budget_bounds_what_leaves_and_the_staked_are_first() {
    let mut case = Case::new(&[(1, 0, 40)]);
    (7..=9).for_each(|n| case.prove(n));
    case.handle(ServerEvent::Stakes(Arc::new(HashMap::from([(Key::new(8).pubkey(), 5), (Key::new(9).pubkey(), 9)]))));
    case.now = MonoTime::from_millis(60_000);
    let kind = RequestKind::WindowIndex { slot: 1, shred_index: 0 };
    let packet = |case: &Case, n: u8| Packet { from: addr(n), bytes: request(&case.me, &Key::new(n), kind, WALL) };
    let packets = vec![packet(&case, 7), packet(&case, 8), packet(&case, 9)];
    assert_eq!(case.handle(ServerEvent::Requests(packets)), [answer(9, 1, 0), answer(8, 1, 0), answer(7, 1, 0)]);
    // A leader's bytes count tenfold, so about a thousand responses use up a second's budget.
    case.handle(ServerEvent::Leading(true));
    let (mut sent, mut dropped) = (0, 0);
    let one = packet(&case, 9);
    for _ in 0..6 {
        for effect in case.handle(ServerEvent::Requests(vec![one.clone(); 200])) {
            match effect {
                Effect::Send { bytes, .. } => sent += bytes.len() as u64,
                Effect::Counted(Reason::Overload) => dropped += 1,
                Effect::Request(_) | Effect::Shred { .. } | Effect::Block { .. } | Effect::Counted(_) => {
                    panic!("{effect:?}")
                }
            }
        }
    }
    assert!(sent * LEADING_COST <= BYTES_PER_SECOND && sent * LEADING_COST > BYTES_PER_SECOND / 10 * 9, "{sent}");
    assert!(dropped > 200);
}

#[test]
fn a_greedy_peer_gets_only_the_surplus_and_the_others_get_their_answers() {
    let mut case = Case::new(&[(1, 0, 40)]);
    (7..=8).for_each(|n| case.prove(n));
    let kind = RequestKind::WindowIndex { slot: 1, shred_index: 0 };
    let packet = |case: &Case, n: u8| Packet { from: addr(n), bytes: request(&case.me, &Key::new(n), kind, WALL) };
    let (greedy, modest) = (packet(&case, 7), packet(&case, 8));
    let (mut answered, mut refused) = (0, 0);
    // Two seconds, in which one asks for 20,000 shreds a second and another for a hundred.
    for _ in 0..100 {
        case.now = case.now + Duration::from_millis(20);
        for effect in case.handle(ServerEvent::Requests(vec![greedy.clone(); 400])) {
            match effect {
                Effect::Send { .. } => answered += 1,
                Effect::Counted(Reason::TooMany) => refused += 1,
                Effect::Request(_) | Effect::Shred { .. } | Effect::Block { .. } | Effect::Counted(_) => {
                    panic!("{effect:?}")
                }
            }
        }
        assert_eq!(case.handle(ServerEvent::Requests(vec![modest.clone(); 2])), [answer(8, 1, 0), answer(8, 1, 0)]);
    }
    // It gets what the server can send in that time, and half of what the server had saved.
    assert!((2 * REQUESTS_OF_ALL..=5 * REQUESTS_OF_ALL / 2).contains(&answered), "{answered}");
    assert_eq!(answered + refused, 40_000);
    // Idle requesters are forgotten.
    case.now = case.now + Duration::from_secs(2);
    case.handle(ServerEvent::Requests(vec![]));
    assert!(case.server.requesters.is_empty());
}

#[test]
fn a_flood_is_not_even_looked_at() {
    let mut case = Case::new(&[(1, 0, 40)]);
    let junk = vec![Packet { from: addr(7), bytes: vec![0; 10] }; 5000];
    let effects = case.handle(ServerEvent::Requests(junk));
    let overload = effects.iter().filter(|effect| **effect == Effect::Counted(Reason::Overload)).count();
    assert_eq!((effects.len(), overload), (5000, 5000 - VERIFIED_MAX as usize));
    // The limit also holds for small batches from many addresses.
    let mut examined = 0;
    for n in 0..5_000 {
        case.now = case.now + Duration::from_micros(200);
        let from = SocketAddr::from(([10, 1, (n / 250) as u8, (n % 250) as u8], 9000));
        let effects = case.handle(ServerEvent::Requests(vec![Packet { from, bytes: vec![0; 10] }; 10]));
        examined += effects.iter().filter(|effect| **effect != Effect::Counted(Reason::Overload)).count();
    }
    assert!(examined as u64 <= 2 * REQUESTS_OF_ALL, "{examined} in a second");
}

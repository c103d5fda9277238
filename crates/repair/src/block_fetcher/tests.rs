//! Fetches blocks by id from honest and dishonest peers.

use {
    super::*,
    crate::{RepairServer, ServerEvent, ShredSource, testing::Key},
    std::convert::Infallible,
    tandem_shred::{BlockTree, Cursor, Shredder},
    tandem_types::Hash,
    tandem_wire::{
        ping::Pong,
        repair::{PING_RESPONSE_BYTES, RepairResponse},
    },
};

/// A source of shreds that has one block, of slot 9.
struct FakeStore(BlockTree, Vec<Shred>);

impl FakeStore {
    fn new(fill: u8) -> Self {
        let leader = Key::new(9);
        let sign = |root: &Hash| Ok::<_, Infallible>(tandem_types::Signer::sign_message(&leader.0, root.as_ref()));
        let parent = BlockId(Hash::new_from_array([2; 32]));
        let shredder = Shredder::new(9, 8, 1, 0).unwrap();
        let data = shredder.make(sign, Cursor::start(parent), &vec![fill; 70_000], true).unwrap().data;
        let roots: Vec<Hash> = data.chunks(DATA_SHREDS_PER_SET).map(|set| set[0].merkle_root()).collect();
        assert!(roots.len() > 2);
        Self(BlockTree::new(&roots, 8, parent), data)
    }
}

impl ShredSource for FakeStore {
    fn shred(&mut self, _: Slot, index: u64) -> Option<Vec<u8>> {
        Some(self.1.get(index as usize)?.payload().to_vec())
    }

    fn highest(&mut self, _: Slot) -> Option<Vec<u8>> {
        None
    }

    fn parent(&mut self, _: Slot) -> Option<Slot> {
        None
    }

    fn tree(&mut self, _: Slot) -> Option<BlockTree> {
        Some(self.0.clone())
    }
}

fn addr(n: usize) -> SocketAddr {
    ([10, 0, 0, n as u8], 8_000).into()
}

/// One peer has the wrong version of the block, and every seventh response of the other peer is corrupted.
#[test]
fn the_right_one_of_two_blocks_comes_whole() {
    let (me, wall) = (Key::new(3), UnixMillis(77));
    let mut peers = [1, 2].map(|n| (Key::new(n), FakeStore::new(n), RepairServer::new([n; 32])));
    let mut fetcher = BlockFetcher::new([6; 32]);
    fetcher.enforces_proof_length = true;
    let known = |(n, (key, ..)): (usize, &(Key, FakeStore, RepairServer))| RepairPeer {
        pubkey: key.pubkey(),
        addr: addr(n),
        stake: 1,
        lowest_slot: 0,
    };
    fetcher.set_peers(peers.iter().enumerate().map(known).collect());
    let (mut now, wanted) = (MonoTime::from_millis(1_000), peers[1].1.0.id());
    fetcher.want(now, 9, wanted);
    let (mut answers, mut wrong) = (0, 0);
    for _ in 0..3_000 {
        now = now + PASS_EVERY;
        let mut todo = Vec::new();
        fetcher.ask(now, wall, &me, &mut todo);
        while let Some(effect) = todo.pop() {
            let (to, bytes) = match effect {
                Effect::Send { to, bytes } => (to, bytes),
                Effect::Request(_) => panic!("the fetcher signs its own requests"),
                Effect::Counted(reason) => {
                    assert_eq!(reason, Reason::WrongAnswer);
                    wrong += 1;
                    continue;
                }
                Effect::Block { slot, id, shreds } => {
                    assert_eq!((slot, id), (9, wanted));
                    // The comparison ignores the retransmitter's signature, which proves nothing.
                    let is_same = |(one, other): (&Shred, &Shred)| {
                        (one.signature(), one.merkle_root()) == (other.signature(), other.merkle_root())
                    };
                    assert!(shreds.len() == peers[1].1.1.len() && shreds.iter().zip(&peers[1].1.1).all(is_same));
                    assert!(wrong > 0);
                    assert_eq!(fetcher.wanted.len(), 0);
                    return;
                }
                Effect::Shred { .. } => panic!("nobody asked for it"),
            };
            let (key, store, server) = &mut peers[usize::from(to == addr(1))];
            let (request, mut sent) = (Packet { from: addr(9), bytes }, vec![]);
            server.handle(now, wall, ServerEvent::Requests(vec![request]), store, key, &mut sent);
            for effect in sent {
                let Effect::Send { mut bytes, .. } = effect else { continue };
                if bytes.len() == PING_RESPONSE_BYTES {
                    fetcher.pinged(to);
                    let RepairResponse::Ping(ping) = RepairResponse::decode(&bytes).unwrap();
                    let pong = Pong::answering(&ping, me.pubkey(), |bytes| me.sign(bytes));
                    todo.push(Effect::Send { to, bytes: RepairRequest::Pong(pong).encode() });
                    continue;
                }
                answers += 1;
                if answers % 7 == 0 {
                    // A shred begins with the leader's signature.
                    // Byte 79 is the index of its FEC set.
                    let place = [10, bytes.len() - 10, 79 % (bytes.len() - 4)][answers % 3];
                    bytes[place] ^= 1;
                }
                let packet = Packet { from: to, bytes };
                assert!(fetcher.is_answer(&packet));
                fetcher.take_answer(packet, |shred| shred.verify(&Key::new(9).pubkey()), &mut todo);
                assert_eq!(fetcher.unreadable().count(), 0, "a peer's damage is not the block's");
            }
        }
    }
    panic!("it never came: {answers} answers");
}

#[test]
fn a_short_proof_never_stays_in_a_set_that_has_a_full_one() {
    let FakeStore(_, shreds) = FakeStore::new(1);
    let mut bytes = shreds[20].payload().to_vec();
    bytes[64] -= 1;
    let (short, mut parts) = (Shred::parse(bytes).unwrap(), PartialBlock::default());
    let mut offer = |shred: &Shred| {
        if parts.prefer_full_proofs(shred) {
            parts.shreds.insert(shred.index(), shred.clone());
        }
        Vec::from_iter(parts.shreds.keys().copied())
    };
    assert_eq!(offer(&short), [20]);
    assert_eq!(offer(&shreds[32]), [20, 32]);
    assert_eq!(offer(&shreds[0]), [0, 32]);
    assert_eq!(offer(&short), [0, 32]);
}

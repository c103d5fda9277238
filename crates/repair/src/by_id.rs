//! Fetching the block with a certain id. A leader may make two for its slot, and turbine brings one of them; when the cluster agrees on the other, it has
//! to come from whoever has it. Questions by slot would bring a mixture of both.
//!
//! First comes how many sets it has, then their roots, then their shreds; each answer is proven by the id (core/src/repair/block_id_repair_service.rs).

use {
    crate::{Effect, Packet, Reason, RepairPeer, Signer, peers::Peers},
    rand::{Rng, SeedableRng},
    rand_chacha::ChaChaRng,
    std::{
        collections::{BTreeMap, BTreeSet},
        net::SocketAddr,
        time::Duration,
    },
    tandem_shred::{DATA_SHREDS_PER_SET, SetRoot, Shred, proves_parent, proves_set_root},
    tandem_types::{BlockId, Pubkey, Slot, Tick, UnixMillis},
    tandem_wire::repair::{BlockIdResponse, Nonce, RepairRequest, RequestHeader, RequestKind, split_nonce},
};

pub struct BlockFetcher {
    rng: ChaChaRng,
    peers: Peers,
    wanted: BTreeMap<(Slot, BlockId), Parts>,
    /// What was asked, and is waited for.
    asked: BTreeMap<Nonce, Question>,
    waiting: BTreeSet<RequestKind>,
    next_pass: Option<Tick>,
}

struct Question {
    kind: RequestKind,
    peer: Pubkey,
    to: SocketAddr,
    at: Tick,
}

/// What is here of a block.
#[derive(Default)]
struct Parts {
    /// Of each of its sets, as far as it is known. Empty: not even their number is.
    roots: Vec<Option<SetRoot>>,
    shreds: BTreeMap<u32, Shred>,
}

impl Parts {
    fn is_whole(&self) -> bool {
        !self.roots.is_empty() && self.shreds.len() == self.roots.len() * DATA_SHREDS_PER_SET
    }

    /// What to ask for, in this order.
    fn questions(&self, slot: Slot, block: BlockId) -> Vec<RequestKind> {
        if self.roots.is_empty() {
            return vec![RequestKind::ParentAndFecSetCount { slot, block }];
        }
        let of_set = |(set, root): (usize, &Option<SetRoot>)| {
            let first = (set * DATA_SHREDS_PER_SET) as u32;
            match root {
                None => vec![RequestKind::FecSetRoot { slot, block, fec_set_index: first }],
                Some(_) => {
                    let all = first..first + DATA_SHREDS_PER_SET as u32;
                    let missing = all.filter(|index| !self.shreds.contains_key(index));
                    missing.map(|shred_index| RequestKind::WindowIndexForBlockId { slot, shred_index, block }).collect()
                }
            }
        };
        self.roots.iter().enumerate().flat_map(of_set).collect()
    }
}

impl BlockFetcher {
    /// `seed`: for whom is asked what, and under which nonces.
    pub fn new(seed: [u8; 32]) -> Self {
        Self {
            rng: ChaChaRng::from_seed(seed),
            peers: Peers::default(),
            wanted: BTreeMap::new(),
            asked: BTreeMap::new(),
            waiting: BTreeSet::new(),
            next_pass: None,
        }
    }

    /// Everybody who can be asked now.
    pub fn set_peers(&mut self, peers: Vec<RepairPeer>) {
        self.peers.set(peers);
    }

    /// It comes as an `Effect::Block`, once. Wanting it again meanwhile changes nothing.
    pub fn want(&mut self, now: Tick, slot: Slot, id: BlockId) {
        if self.wanted.len() < WANTED_MAX {
            self.wanted.entry((slot, id)).or_default();
            self.next_pass.get_or_insert(now);
        }
    }

    /// Of these slots nothing is wanted any more.
    pub fn forget(&mut self, root: Slot) {
        self.wanted.retain(|(slot, _), _| *slot > root);
        self.waiting.retain(|kind| kind.slot() > root);
        self.asked.retain(|_, question| question.kind.slot() > root);
    }

    /// Whether the packet answers one of these questions. Pings are for `RepairClient`, whichever question they are about.
    pub fn is_answer(&self, packet: &Packet) -> bool {
        split_nonce(&packet.bytes).is_some_and(|(_, nonce)| self.asked.contains_key(&nonce))
    }

    /// Whoever pings takes no question before the pong, which is on its way: what it was asked is asked again.
    pub fn pinged(&mut self, from: SocketAddr) {
        for (_, question) in self.asked.extract_if(.., |_, question| question.to == from) {
            self.waiting.remove(&question.kind);
            self.peers.pinged(&question.peer);
        }
    }

    /// When to call `ask`. `None`: nothing is wanted.
    pub fn next_deadline(&self) -> Option<Tick> {
        self.next_pass
    }

    /// Asks for what is missing, and again for what did not come.
    pub fn ask(&mut self, now: Tick, wall: UnixMillis, signer: &dyn Signer, out: &mut Vec<Effect>) {
        if self.next_pass.is_none_or(|at| at > now) {
            return;
        }
        let late = self.asked.extract_if(.., |_, question| now.since(question.at) >= ANSWER_WITHIN);
        for (_, question) in late {
            self.waiting.remove(&question.kind);
            self.peers.missed(&question.peer);
        }
        let questions: Vec<RequestKind> = self
            .wanted
            .iter()
            .take(AT_ONCE)
            .flat_map(|((slot, id), parts)| parts.questions(*slot, *id))
            .filter(|kind| !self.waiting.contains(kind))
            .take(ASKED_MAX.saturating_sub(self.asked.len()))
            .collect();
        let me = signer.pubkey();
        for kind in questions {
            // Who has been asked enough for now is asked again in a moment.
            let Some(peer) = self.peers.choose(&mut self.rng, now, kind.slot(), &me, None) else { break };
            let nonce = self.rng.random();
            let header = RequestHeader { sender: me, recipient: peer.pubkey, timestamp: wall, nonce };
            let request = RepairRequest::ask(header, kind, |bytes| signer.sign(bytes));
            self.asked.insert(nonce, Question { kind, peer: peer.pubkey, to: peer.addr, at: now });
            self.waiting.insert(kind);
            out.push(Effect::Send { to: peer.addr, bytes: request.encode() });
        }
        self.next_pass = (!self.wanted.is_empty()).then(|| now + PASS_EVERY);
    }

    /// Of a packet that `is_answer`.
    pub fn take_answer(&mut self, packet: Packet, out: &mut Vec<Effect>) {
        let Some((answer, question)) =
            split_nonce(&packet.bytes).and_then(|(answer, nonce)| Some((answer, self.asked.remove(&nonce)?)))
        else {
            out.push(Effect::Counted(Reason::UnknownNonce));
            return;
        };
        let Question { kind, peer, .. } = question;
        self.waiting.remove(&kind);
        if self.learn(kind, answer).is_none() {
            self.peers.missed(&peer);
            out.push(Effect::Counted(Reason::WrongAnswer));
            return;
        }
        self.peers.answered(&peer);
        for ((slot, id), parts) in self.wanted.extract_if(.., |_, parts| parts.is_whole()) {
            out.push(Effect::Block { slot, id, shreds: parts.shreds.into_values().collect() });
        }
    }

    /// `None`: it is not what was asked for, or nobody wants it any more.
    fn learn(&mut self, kind: RequestKind, answer: &[u8]) -> Option<()> {
        match kind {
            RequestKind::ParentAndFecSetCount { slot, block } => {
                let BlockIdResponse::ParentFecSetCount { fec_set_count, parent, parent_id, proof } =
                    BlockIdResponse::decode(answer).ok()?
                else {
                    return None;
                };
                let parts = self.wanted.get_mut(&(slot, block))?;
                if !proves_parent(block, (parent, parent_id), fec_set_count, &proof) {
                    return None;
                }
                parts.roots.resize(fec_set_count as usize, None);
            }
            RequestKind::FecSetRoot { slot, block, fec_set_index } => {
                let BlockIdResponse::FecSetRoot { root, proof } = BlockIdResponse::decode(answer).ok()? else {
                    return None;
                };
                let parts = self.wanted.get_mut(&(slot, block))?;
                let (set, count) = (fec_set_index / DATA_SHREDS_PER_SET as u32, parts.roots.len() as u32);
                if !proves_set_root(block, &root, set, count, &proof) {
                    return None;
                }
                *parts.roots.get_mut(set as usize)? = Some(root);
            }
            RequestKind::WindowIndexForBlockId { slot, shred_index, block } => {
                let shred = Shred::parse_slice(answer).ok()?;
                let parts = self.wanted.get_mut(&(slot, block))?;
                let root = (*parts.roots.get(shred_index as usize / DATA_SHREDS_PER_SET)?)?;
                // The root covers all of the shred but its leader's signature.
                let is_it = shred.is_data() && shred.slot() == slot && shred.index() == shred_index;
                if !is_it || shred.merkle_root().to_bytes()[..root.len()] != root {
                    return None;
                }
                parts.shreds.insert(shred_index, shred);
            }
            RequestKind::WindowIndex { .. }
            | RequestKind::HighestWindowIndex { .. }
            | RequestKind::Orphan { .. }
            | RequestKind::AncestorHashes { .. } => return None,
        }
        Some(())
    }
}

const PASS_EVERY: Duration = Duration::from_millis(10);
/// block_id_repair_service.rs asks again after twice DELTA (250 ms).
const ANSWER_WITHIN: Duration = Duration::from_millis(500);
const ASKED_MAX: usize = 256;
/// The lowest slots first.
const AT_ONCE: usize = 2;
/// The largest block takes 40 MB, and one that was begun is kept while lower ones are asked for. Others are wanted again.
const WANTED_MAX: usize = 8;

#[cfg(test)]
mod tests {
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

    /// Who has one block, of slot 9.
    struct Shelf(BlockTree, Vec<Shred>);

    impl Shelf {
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

    impl ShredSource for Shelf {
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

    /// One peer has the other version, and of all that the right one says each seventh answer is damaged.
    #[test]
    fn the_right_one_of_two_blocks_comes_whole() {
        let (me, wall) = (Key::new(3), UnixMillis(77));
        let mut peers = [1, 2].map(|n| (Key::new(n), Shelf::new(n), RepairServer::new([n; 32])));
        let mut fetcher = BlockFetcher::new([6; 32]);
        let known = |(n, (key, ..)): (usize, &(Key, Shelf, RepairServer))| RepairPeer {
            pubkey: key.pubkey(),
            addr: addr(n),
            stake: 1,
            lowest_slot: 0,
        };
        fetcher.set_peers(peers.iter().enumerate().map(known).collect());
        let (mut now, wanted) = (Tick::from_millis(1_000), peers[1].1.0.id());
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
                        // Who sent a shred on signs it too, which proves nothing.
                        let is_same = |(one, other): (&Shred, &Shred)| {
                            (one.merkle_root(), one.data()) == (other.merkle_root(), other.data())
                        };
                        assert!(shreds.len() == peers[1].1.1.len() && shreds.iter().zip(&peers[1].1.1).all(is_same));
                        assert!(wrong > 0);
                        assert_eq!(fetcher.wanted.len(), 0);
                        return;
                    }
                    Effect::Shred { .. } => panic!("nobody asked for it"),
                };
                let (key, shelf, server) = &mut peers[usize::from(to == addr(1))];
                let (request, mut said) = (Packet { from: addr(9), bytes }, vec![]);
                server.handle(now, wall, ServerEvent::Requests(vec![request]), shelf, key, &mut said);
                for effect in said {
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
                        let place = bytes.len() - 10;
                        bytes[place] ^= 1;
                    }
                    let packet = Packet { from: to, bytes };
                    assert!(fetcher.is_answer(&packet));
                    fetcher.take_answer(packet, &mut todo);
                }
            }
        }
        panic!("it never came: {answers} answers");
    }
}

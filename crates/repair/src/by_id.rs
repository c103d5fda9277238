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
    tandem_shred::{DATA_SHREDS_PER_SET, Reject, SetRoot, Shred, proves_parent, proves_set_root},
    tandem_types::{Block, BlockId, Hash, Pubkey, Slot, Tick, UnixMillis},
    tandem_wire::repair::{BlockIdResponse, Nonce, RepairRequest, RequestHeader, RequestKind, split_nonce},
};

pub struct BlockFetcher {
    /// The cluster requires Merkle proofs of 6 nodes (`enforce_correct_proof_size`), so a root fixes each data shred.
    pub enforces_proof_length: bool,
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
    /// The reason why a shred that the block's id proves cannot be parsed.
    unreadable: Option<Reject>,
}

impl Parts {
    /// Lets proofs of 6 nodes displace all others in their set, and returns whether `shred` may be kept. A leader can
    /// hide a second data shred for one index among the coding shreds, under a proof of another length.
    fn prefer_full_proofs(&mut self, shred: &Shred) -> bool {
        let set = shred.fec_set_index()..shred.fec_set_index() + DATA_SHREDS_PER_SET as u32;
        if shred.header().has_full_proof() {
            self.shreds.extract_if(set, |_, known| !known.header().has_full_proof()).for_each(drop);
            return true;
        }
        !self.shreds.range(set).any(|(_, known)| known.header().has_full_proof())
    }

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
            enforces_proof_length: false,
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

    /// Returns the wanted blocks that have a shred which this version cannot parse.
    pub fn unreadable(&self) -> impl Iterator<Item = (Block, Reject)> {
        self.wanted.iter().filter_map(|(&(slot, id), parts)| Some((Block { slot, id }, parts.unreadable?)))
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

    /// Handles a packet that `is_answer`. `is_signed` verifies the leader's signature, which no block id covers.
    pub fn take_answer(&mut self, packet: Packet, is_signed: impl Fn(&Shred) -> bool, out: &mut Vec<Effect>) {
        let Some((answer, question)) =
            split_nonce(&packet.bytes).and_then(|(answer, nonce)| Some((answer, self.asked.remove(&nonce)?)))
        else {
            out.push(Effect::Counted(Reason::UnknownNonce));
            return;
        };
        let Question { kind, peer, .. } = question;
        self.waiting.remove(&kind);
        if self.learn(kind, answer, is_signed).is_none() {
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
    fn learn(&mut self, kind: RequestKind, answer: &[u8], is_signed: impl Fn(&Shred) -> bool) -> Option<()> {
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
                let parts = self.wanted.get_mut(&(slot, block))?;
                let root = (*parts.roots.get(shred_index as usize / DATA_SHREDS_PER_SET)?)?;
                let is_root = |hash: Hash| hash.as_ref().starts_with(&root);
                let parsed = Shred::parse_slice(answer).inspect_err(|reject| {
                    if self.enforces_proof_length && Shred::root_of_unparsed(answer, shred_index).is_some_and(is_root) {
                        parts.unreadable = Some(*reject);
                    }
                });
                let shred = parsed.ok()?;
                // The root covers all of the shred but its leader's signature.
                let is_it = shred.is_data() && shred.slot() == slot && shred.index() == shred_index;
                if !is_it || !is_root(shred.merkle_root()) {
                    return None;
                }
                // A leader can make several valid signatures for one FEC set, so each different one is verified.
                let signed = |shred: &Shred| (shred.signature(), shred.merkle_root());
                let known = parts.shreds.range(shred.fec_set_index()..).next();
                if known.is_none_or(|(_, known)| signed(known) != signed(&shred)) && !is_signed(&shred) {
                    return None;
                }
                if self.enforces_proof_length && !parts.prefer_full_proofs(&shred) {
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
mod tests;

//! The asking side: turns what is missing into questions, and takes only the answers to them.

use {
    crate::{
        ClientEvent, Effect, Packet, Reason, Request, Signer, SlotGap,
        answer_time::AnswerTime,
        asked::{Asked, Asking, Taken},
        outstanding::{Match, Outstanding, Question},
        peers::Peers,
        tokens::Tokens,
        window::Window,
    },
    rand::SeedableRng,
    rand_chacha::ChaChaRng,
    std::{collections::BTreeMap, time::Duration},
    tandem_types::{Pubkey, Slot, Tick, UnixMillis},
    tandem_wire::{
        ping::{Ping, Pong},
        repair::{Nonce, PING_RESPONSE_BYTES, RepairRequest, RepairResponse, RequestHeader, RequestKind, split_nonce},
    },
};

pub struct RepairClient {
    rng: ChaChaRng,
    pub(crate) peers: Peers,
    /// What is missing, lowest slot first: replay waits for the lowest.
    gaps: BTreeMap<Slot, SlotGap>,
    /// For each slot, when each of its FEC sets was first seen to have begun.
    begun: BTreeMap<Slot, Vec<Tick>>,
    /// What is being asked for, and what has just come.
    asked: Asked,
    taken: Taken,
    /// Which answers are taken: also those to questions that have been asked again since.
    outstanding: Outstanding,
    answer_time: AnswerTime,
    window: Window,
    unwritten: usize,
    pongs: Tokens,
    next_pass: Option<Tick>,
    is_eager: bool,
    last_response_at: Tick,
}

impl RepairClient {
    pub fn new(seed: [u8; 32]) -> Self {
        Self {
            rng: ChaChaRng::from_seed(seed),
            peers: Peers::default(),
            gaps: BTreeMap::new(),
            begun: BTreeMap::new(),
            asked: Asked::default(),
            taken: Taken::default(),
            outstanding: Outstanding::default(),
            answer_time: AnswerTime::default(),
            window: Window::default(),
            unwritten: 0,
            pongs: Tokens::per_second(PONGS_PER_SECOND),
            next_pass: None,
            is_eager: false,
            last_response_at: Tick::ZERO,
        }
    }

    /// Handles one event. Never blocks, never fails: what is wrong is `Effect::Counted`.
    pub fn handle(
        &mut self,
        now: Tick,
        wall: UnixMillis,
        event: ClientEvent,
        signer: &dyn Signer,
        out: &mut Vec<Effect>,
    ) {
        self.taken.forget_old(now, self.unwritten);
        match event {
            ClientEvent::Packet(packet) => self.handle_packet(now, packet, signer, out),
            ClientEvent::Missing(gaps) => self.handle_missing(now, gaps),
            ClientEvent::Peers(peers) => self.peers.set(peers),
            ClientEvent::Timer { unwritten } => self.unwritten = unwritten,
        }
        if let Some(at) = self.next_pass.filter(|at| *at <= now) {
            // While we did not run, answers came that we have not seen yet.
            self.asked.wait_longer(now.since(at));
            self.ask(now, wall, signer, out);
            self.next_pass = (!self.gaps.is_empty()).then(|| now + PASS_EVERY);
        }
    }

    /// An eager client requests missing shreds almost at once, because it does not expect them from Turbine.
    pub fn set_eager(&mut self, is_eager: bool) {
        self.is_eager = is_eager;
    }

    pub fn next_deadline(&self) -> Option<Tick> {
        self.next_pass
    }

    /// This shred has come and went on a moment ago, so that the ledger may not have it yet.
    pub fn has_taken(&self, slot: Slot, index: u32) -> bool {
        self.taken.contains(&shred_at(slot, index))
    }

    fn handle_packet(&mut self, now: Tick, packet: Packet, signer: &dyn Signer, out: &mut Vec<Effect>) {
        let Packet { from, mut bytes } = packet;
        // Only its length tells a ping from a shred (serve_repair.rs:handle_repair_response_pings).
        if bytes.len() == PING_RESPONSE_BYTES {
            match RepairResponse::decode(&bytes) {
                Ok(RepairResponse::Ping(ping)) => self.answer_ping(now, &ping, signer, from, out),
                Err(reject) => out.push(Effect::Counted(Reason::Rejected(reject))),
            }
            return;
        }
        let Some((shred, nonce)) = split_nonce(&bytes) else {
            out.push(Effect::Counted(Reason::UnknownNonce));
            return;
        };
        match self.outstanding.take(now, nonce, shred) {
            Match::Answer { slot, index, to } => {
                self.note_answer(now, nonce, &to);
                // Turbine has brought nothing of a block that repair finds first, so its shreds are due at once.
                let begun = self.begun.entry(slot).or_default();
                if begun.is_empty() && self.gaps.contains_key(&slot) {
                    begun.resize((index as usize / FEC_SET + 1).min(FEC_SETS_MAX), Tick::ZERO);
                }
                // The ledger will say so too, but its next word may come after our next question.
                self.taken.insert(shred_at(slot, index));
                bytes.truncate(bytes.len() - size_of_val(&nonce));
                out.push(Effect::Shred { bytes, from });
            }
            Match::Unknown => out.push(Effect::Counted(Reason::UnknownNonce)),
            Match::Wrong => out.push(Effect::Counted(Reason::WrongAnswer)),
        }
    }

    /// A late answer is as good a shred, and says better than any other how long to wait.
    fn note_answer(&mut self, now: Tick, nonce: Nonce, question: &Question) {
        let Question { kind, peer, asked_at } = question;
        if asked_at.since(std::mem::replace(&mut self.last_response_at, now)) >= OUTAGE_MIN {
            // What went unanswered during an outage says nothing about the slots or about the line.
            self.asked.forget_before(*asked_at);
            self.window = Window::default();
        }
        self.answer_time.measure(now.since(*asked_at));
        self.peers.answered_request(peer, *asked_at, now);
        if self.asked.answered(kind, nonce) {
            self.window.answered();
        }
        self.taken.insert(*kind);
    }

    /// The classic silent failure is not to answer: without a pong nobody ever sends us a shred.
    fn answer_ping(
        &mut self,
        now: Tick,
        ping: &Ping,
        signer: &dyn Signer,
        from: std::net::SocketAddr,
        out: &mut Vec<Effect>,
    ) {
        if !self.pongs.take(now, 1) {
            out.push(Effect::Counted(Reason::Overload));
            return;
        }
        if !ping.verify() {
            out.push(Effect::Counted(Reason::BadSignature));
            return;
        }
        let pong = Pong::answering(ping, signer.pubkey(), |bytes| signer.sign(bytes));
        out.push(Effect::Send { to: from, bytes: RepairRequest::Pong(pong).encode() });
        // It pings instead of answering: what it was asked before the pong is to be asked again.
        // An eager client has a new identity, which even a peer that has answered before must verify first.
        if self.peers.pinged(&ping.from) || self.is_eager {
            self.asked.give_up(&ping.from);
        }
    }

    fn handle_missing(&mut self, now: Tick, gaps: Vec<SlotGap>) {
        self.gaps = gaps.into_iter().map(|gap| (gap.slot, gap)).collect();
        self.begun.retain(|slot, _| self.gaps.contains_key(slot));
        self.asked.retain(|slot| self.gaps.contains_key(&slot));
        for gap in self.gaps.values() {
            let sets = (gap.received as usize).div_ceil(FEC_SET);
            let begun = self.begun.entry(gap.slot).or_default();
            // A later set that has begun says that the earlier ones have, even when nothing of them came.
            if begun.len() < sets {
                begun.resize(sets, now);
            }
        }
        self.next_pass.get_or_insert(now);
    }

    fn ask(&mut self, now: Tick, wall: UnixMillis, signer: &dyn Signer, out: &mut Vec<Effect>) {
        for Asking { peer, asked_at, .. } in self.asked.expire(now) {
            if let Some(loss) = self.peers.timed_out(&peer, asked_at) {
                self.window.lost(loss);
            }
        }
        // There is no use in asking faster than the disk writes.
        let shreds = self.window.left(self.asked.shreds_waiting() + self.unwritten);
        let mut left = Left { orphans: ORPHANS_MAX, unknown_last: UNKNOWN_LAST_MAX, shreds };
        let mut questions = Vec::new();
        for gap in self.gaps.values() {
            self.questions_about(now, gap, &mut left, &mut questions);
        }
        if left.shreds == 0 {
            self.window.filled();
        }
        // While nobody has answered yet, or nobody does any more, the lowest slot has the few questions there are.
        let room = self.peers.room(now);
        if room == 0 && !questions.is_empty() {
            out.push(Effect::Counted(Reason::NoPeer));
        }
        questions.truncate(room);
        // Replay waits for the last shred of a block. So while the window has room to spare, a request that was lost
        // twice is sent two times, and so is a request whose first copy goes to a peer that has stopped answering.
        let mut spare = left.shreds.saturating_sub(self.asked.shreds_waiting());
        for kind in questions {
            let was_lost_twice = (2..=QUICK_RETRIES).contains(&self.asked.last(&kind).1);
            let Some(peer) = self.put(now, wall, kind, signer.pubkey(), out) else { continue };
            let is_doubtful = was_lost_twice || self.peers.is_silent(&peer);
            if spare > 0 && is_doubtful && matches!(kind, RequestKind::WindowIndex { .. }) {
                spare -= 1;
                self.put(now, wall, kind, signer.pubkey(), out);
            }
        }
    }

    /// Sends one request, and returns the peer that gets it.
    fn put(
        &mut self,
        now: Tick,
        wall: UnixMillis,
        kind: RequestKind,
        me: Pubkey,
        out: &mut Vec<Effect>,
    ) -> Option<Pubkey> {
        let (last, times) = self.asked.last(&kind);
        let peer = self.peers.choose(&mut self.rng, now, kind.slot(), &me, last)?;
        let nonce = self.outstanding.add(&mut self.rng, Question { kind, peer: peer.pubkey, asked_at: now });
        // A shred that was lost twice is wanted no less. Whether a slot has a block at all we may ask in vain for ever.
        let backoff = times.saturating_sub(if self.peers.is_responsive(&peer.pubkey, now) { QUICK_RETRIES } else { 0 });
        let doublings = if matches!(kind, RequestKind::WindowIndex { .. }) { backoff.min(1) } else { backoff };
        let until = Some(now + self.answer_time.patience(doublings));
        self.asked.insert(kind, Asking { nonce, peer: peer.pubkey, asked_at: now, until, times });
        let header = RequestHeader { sender: me, recipient: peer.pubkey, timestamp: wall, nonce };
        out.push(Effect::Request(Request { to: peer.addr, header, kind }));
        Some(peer.pubkey)
    }

    fn questions_about(&self, now: Tick, gap: &SlotGap, left: &mut Left, questions: &mut Vec<RequestKind>) {
        let slot = gap.slot;
        if gap.orphan {
            self.question(RequestKind::Orphan { slot }, &mut left.orphans, questions);
        }
        let begun = self.begun.get(&slot).map_or(&[][..], Vec::as_slice);
        // Turbine has a quarter of a second to bring the rest of a set, or enough of it to recover the others.
        let delay = if self.is_eager { EAGER_REPAIR_DELAY } else { FEC_REPAIR_DELAY };
        let is_due = |at: Option<&Tick>| at.is_some_and(|at| now.since(*at) >= delay);
        // With nothing received there is no set to wait for; with gaps, those are asked for first.
        let quiet = gap.received == 0 || (gap.missing.is_empty() && is_due(begun.last()));
        if gap.unknown_last && quiet {
            let highest = RequestKind::HighestWindowIndex { slot, shred_index: u64::from(gap.received) };
            self.question(highest, &mut left.unknown_last, questions);
        }
        for index in &gap.missing {
            if left.shreds == 0 {
                break;
            }
            if is_due(begun.get(*index as usize / FEC_SET)) {
                self.question(shred_at(slot, *index), &mut left.shreds, questions);
            }
        }
    }

    fn question(&self, kind: RequestKind, left: &mut usize, questions: &mut Vec<RequestKind>) {
        if *left > 0 && !self.asked.is_waiting(&kind) && !self.taken.contains(&kind) {
            *left -= 1;
            questions.push(kind);
        }
    }
}

fn shred_at(slot: Slot, index: u32) -> RequestKind {
    RequestKind::WindowIndex { slot, shred_index: u64::from(index) }
}

/// What may still be asked in this pass.
struct Left {
    orphans: usize,
    unknown_last: usize,
    shreds: usize,
}

const FEC_SET: usize = 32;
/// A block has at most 32,768 data shreds, but the index in a response is not verified yet.
const FEC_SETS_MAX: usize = 1_024;
/// On a line with steady loss, a request is repeated this often before its timeout grows.
const QUICK_RETRIES: u32 = 5;
const OUTAGE_MIN: Duration = Duration::from_secs(5);
/// repair_service.rs: FEC_REPAIR_DELAY, MAX_ORPHANS, MAX_UNKNOWN_LAST_INDEX_REPAIRS. Where agave asks for 512 shreds each time it
/// looks, the window says how many.
const FEC_REPAIR_DELAY: Duration = Duration::from_millis(250);
const EAGER_REPAIR_DELAY: Duration = Duration::from_millis(30);
const ORPHANS_MAX: usize = 5;
const UNKNOWN_LAST_MAX: usize = 10;
/// Agave looks every millisecond, at its database; we are told what is missing, and only time can make more due.
const PASS_EVERY: Duration = Duration::from_millis(10);
/// A peer pings us once in two seconds.
const PONGS_PER_SECOND: u64 = 2000;

#[cfg(test)]
mod tests;

//! The cluster of Alpenglow around the machines: four other voters on the product's core (`crates/votor`), who are always there, and whose stores
//! never fail. What they lead in is another matter (`leaders.rs`); the machines' own side is `votes.rs`, and what must hold of it `record.rs`.
//! Behind them there may be a fifth for a while: the machines' twin, which has the identity's keys and a record of its own.
//!
//! The machines need their BLS keys, as they do in a node, but leave their votes blank. What they hear has one signature for all, and the others do without: to sign
//! costs more than all else here, and nobody forges any.

mod leaders;
mod losses;
mod record;
mod votes;

pub use record::Votes;

use {
    crate::{
        chain::{self, Chain, OTHERS},
        node,
        votor::{ANYBODY, Token},
        wire::Heard,
        world::{Event as WorldEvent, MS, SECOND, SLOT, Time, What, World},
    },
    std::{
        collections::{BTreeMap, BTreeSet},
        sync::LazyLock,
        time::Duration,
    },
    tandem_bls::{AggregateSignature, BlsSecretKey, Vote},
    tandem_types::{BlockId, BlockKey, Slot, Tick},
    tandem_votor::{Block, Certificate, Effect, Epoch, Event, Ignored, PAID_AFTER, Record, Stakes, Start, Voter},
};

pub struct Cluster {
    others: Vec<Other>,
    /// The highest slot that any of them knows to be final.
    pub finalized: Slot,
    /// Slots in which our own voter was heard, whoever spoke for it.
    own_said: BTreeSet<Slot>,
    /// What the leader of a block knew to be final, which stands in its footer.
    footers: BTreeMap<usize, Vec<Heard>>,
    /// A person has told the last vote of a lost record: what was said up to there is not said again.
    pub is_stated: bool,
    /// Slots of which the others have at least a part of a block of ours.
    pub parts: BTreeSet<Slot>,
}

struct Other {
    voter: Voter<Token>,
    blocks: BTreeSet<usize>,
    wake: Option<Time>,
    /// The last slot of the last window in which it led.
    led: Slot,
}

/// What happens to one of the others.
pub enum News {
    Timer,
    Heard(Heard),
    Block(usize),
    /// It has made a block, or two for one slot.
    Made(Vec<usize>),
    /// This leader has made a block that reaches only the pair, unless others repair it.
    Withheld(usize),
}

static SIGNATURE: LazyLock<AggregateSignature> = LazyLock::new(|| {
    let secret = BlsSecretKey::derive(&node::identity_key()).expect("invariant: a key in memory signs");
    let signature = secret.sign(Vote::Skip { slot: 0 }, 0);
    AggregateSignature::of_verified(signature).expect("invariant: what was signed here is a signature")
});

/// Of our own voter. The others come behind it, as in `chain::account`.
const OWN_RANK: usize = 0;
/// Its place among the others.
const TWIN: usize = OTHERS;

/// By which the cluster knows one of the others. The twin has ours.
fn rank_of(other: usize) -> usize {
    if other == TWIN { OWN_RANK } else { other + 1 }
}

impl Cluster {
    /// They begin where the chain does.
    pub fn new(chain: &Chain) -> Self {
        Self {
            others: (0..OTHERS).map(|_| Other::new(chain, 0, Tick::ZERO)).collect(),
            finalized: 0,
            own_said: BTreeSet::new(),
            footers: BTreeMap::new(),
            is_stated: false,
            parts: BTreeSet::new(),
        }
    }

    /// Returns whether the block of `slot` rewards a vote of ours, or `None` if it is too early to reward any.
    pub fn rewards_own_vote(&self, slot: Slot) -> Option<bool> {
        (slot > PAID_AFTER).then(|| self.own_said.contains(&(slot - PAID_AFTER)))
    }

    /// The newest vote of ours that the blocks up to this one have paid.
    pub fn own_paid(&self, tip: Slot) -> Option<Slot> {
        self.own_said.range(..=tip.checked_sub(PAID_AFTER)?).next_back().copied()
    }
}

impl Other {
    /// It has all blocks up to this root, and has said nothing yet.
    fn new(chain: &Chain, root: usize, now: Tick) -> Self {
        // What it says at first, nobody needs: it has no block to lead on.
        let mut out = vec![];
        let mut voter = Voter::new(now, start(chain, root), &mut out);
        voter.handle(now, Event::Adopt(Record::default()), &mut out);
        Self { voter, blocks: (1..=root).collect(), wake: None, led: 0 }
    }
}

/// Where a voter begins, whose newest root is this block.
pub fn start(chain: &Chain, root: usize) -> Start {
    let stakes = (0..=OTHERS).map(|voter| chain.stake_of(&chain::account(voter))).collect();
    let epoch = Epoch { slots: 0..=Slot::MAX, stakes: Stakes::new(stakes), block_time: Duration::from_nanos(SLOT) };
    Start { root: block_of(chain.blocks[root].key), epochs: vec![epoch] }
}

/// Blocks here have their hash for an id.
pub fn block_of(BlockKey { slot, hash }: BlockKey) -> Block {
    Block { slot, id: BlockId(hash) }
}

/// The other way round.
pub fn key_of(Block { slot, id }: Block) -> BlockKey {
    BlockKey::new(slot, id.0)
}

impl<S> From<&Certificate<S>> for Heard {
    fn from(certificate: &Certificate<S>) -> Self {
        Self::Certificate { proves: certificate.proves, signers: certificate.signers.clone() }
    }
}

impl Heard {
    /// `signature`: not the default one, which counts as absent.
    fn event<S>(self, signature: S) -> Event<S> {
        match self {
            Heard::Vote { voter: rank, vote } => Event::Vote { rank, vote, signature },
            Heard::Certificate { proves, signers } => Event::Certificate(Certificate { proves, signature, signers }),
        }
    }
}

impl World {
    /// A machine to which nothing comes asks what there is after its last block (`stages/repair/plan.rs` in `crates/node`).
    pub fn ask_for_more(&mut self, node: usize) {
        let Some(cluster) = &self.alpenglow else { return };
        let newest = cluster.others.iter().filter_map(|other| other.blocks.last()).max().copied();
        let host = &mut self.hosts[node];
        let Some(life) = &mut host.life else { return };
        let is_quiet = self.now.saturating_sub(life.heard_at) >= SECOND;
        life.asks_since = life.asks_since.or(Some(self.now)).filter(|_| is_quiet && !host.cluster_cut);
        if life.asks_since.is_some() {
            life.sight.parts.extend(&cluster.parts);
            life.sight.newest = life.sight.newest.max(cluster.parts.last().copied().unwrap_or(0));
        }
        if let Some(newest) = newest.filter(|newest| is_quiet && !host.cluster_cut && !host.blocks.contains(newest)) {
            let delay = self.rng.between(30 * MS, 400 * MS);
            self.node_after(delay, node, What::Fetched(newest));
        }
    }

    /// From now on time passes for the others.
    pub fn begin_alpenglow(&mut self) {
        (0..OTHERS).for_each(|other| self.after(0, WorldEvent::Other { other, news: News::Timer }));
    }

    /// Somebody starts another process with the identity's keys, and a record of its own. False: this is no cluster of Alpenglow.
    pub(super) fn begin_alpenglow_twin(&mut self) -> bool {
        let Some(cluster) = &mut self.alpenglow else { return false };
        cluster.others.push(Other::new(&self.chain, self.chain.tip(), Tick(self.now)));
        self.after(0, WorldEvent::Other { other: TWIN, news: News::Timer });
        true
    }

    /// Somebody has found the twin. What is still on its way to it comes too late.
    pub fn end_alpenglow_twin(&mut self) {
        self.alpenglow.iter_mut().for_each(|cluster| cluster.others.truncate(OTHERS));
    }

    /// Something happens to one of the others.
    pub fn other(&mut self, other: usize, news: News) {
        let Some(it) = self.alpenglow.as_mut().and_then(|cluster| cluster.others.get_mut(other)) else { return };
        match news {
            News::Timer => {
                it.wake = None;
                self.tell_other(other, Event::Timer);
            }
            News::Heard(heard) => self.tell_other(other, heard.event(ANYBODY)),
            News::Block(block) => {
                for block in self.chain.complete(block, &mut it.blocks) {
                    let (block, parent) = self.chain.with_parent(block);
                    let (block, parent) = (block_of(block), block_of(parent));
                    self.tell_other(other, Event::Received { block, parent });
                    self.tell_other(other, Event::Frozen(block));
                }
            }
            News::Made(versions) => self.publish(&versions),
            News::Withheld(block) => (0..self.hosts.len()).for_each(|node| self.send_block(node, block)),
        }
    }

    fn tell_other(&mut self, other: usize, event: Event<Token>) {
        let Some(cluster) = &mut self.alpenglow else { return };
        let mut effects = vec![];
        cluster.others[other].voter.handle(Tick(self.now), event, &mut effects);
        effects.into_iter().for_each(|effect| self.other_said(other, effect));
        let Some(cluster) = &mut self.alpenglow else { return };
        let Other { voter, wake, .. } = &mut cluster.others[other];
        let at = voter.next_deadline().0.max(self.now + MS);
        if wake.is_none_or(|wake| at < wake) {
            *wake = Some(at);
            self.at(at, WorldEvent::Other { other, news: News::Timer });
        }
    }

    fn other_said(&mut self, other: usize, effect: Effect<Token>) {
        if let Some(log) = &mut self.log
            && !matches!(effect, Effect::Certificate(_))
        {
            log.push(format!("{:11.3} voter {} {effect:?}", self.now as f64 / MS as f64, rank_of(other)));
        }
        match effect {
            Effect::Record { id, votes, .. } => {
                self.tell_other(other, Event::Recorded(id));
                votes.into_iter().for_each(|proposal| self.cast(other, proposal.vote));
            }
            Effect::Repeat(vote) => self.cast(other, vote),
            Effect::Certificate(Certificate { proves, signers, .. }) => {
                let heard = Heard::Certificate { proves, signers };
                (0..self.hosts.len()).for_each(|node| self.send_node(node, heard.clone()));
            }
            Effect::Fetch(block) => {
                if let Some(block) = self.chain.find(&key_of(block)) {
                    self.after(50 * MS, WorldEvent::Other { other, news: News::Block(block) });
                }
            }
            Effect::ParentReady { slot, .. } => self.lead_window(other, slot),
            Effect::Finalized(block) => {
                let found = self.chain.find(&key_of(block));
                let Some(cluster) = &mut self.alpenglow else { return };
                if let Some(found) = found.filter(|_| block.slot > cluster.finalized) {
                    cluster.finalized = block.slot;
                    self.chain.settle(found);
                }
            }
            Effect::Root(_) => {}
            Effect::Fault(fault) => self.oracle.violate("no fault", format!("voter {}: {fault}", rank_of(other))),
            Effect::Ignored(Ignored::Contradiction { rank, vote }) => {
                self.contradicted(rank, &format!("voter {} refuses {vote:?}", rank_of(other)));
            }
            Effect::Ignored(_) => {}
        }
    }

    /// Somebody has heard two votes of a voter that may not stand together. What a restore has lost, nobody can know, nor what a twin says.
    fn contradicted(&mut self, rank: usize, what: &str) {
        if rank != OWN_RANK || !self.oracle.has_broken() && !self.profile.twin {
            self.oracle.violate("I1", format!("{what} of voter {rank}"));
        }
    }

    /// One of the others has voted: it counts that itself, and everybody hears of it.
    fn cast(&mut self, other: usize, vote: Vote) {
        if other == TWIN {
            self.oracle.votes.iter_mut().for_each(|votes| votes.said_elsewhere(vote));
        }
        let heard = Heard::Vote { voter: rank_of(other), vote };
        self.tell_other(other, heard.clone().event(ANYBODY));
        self.send_others(Some(other), &heard);
        self.send_machines(&heard);
    }

    /// Votes go to voters: a machine that stands by is none, and hears certificates alone.
    fn send_machines(&mut self, heard: &Heard) {
        for node in 0..self.hosts.len() {
            let Some(life) = &self.hosts[node].life else { continue };
            if Some(life.vault.node().pubkey()) == life.role.machine().identity() {
                self.send_node(node, heard.clone());
            }
        }
    }

    /// They hear each other, sooner or later.
    fn send_others(&mut self, from: Option<usize>, heard: &Heard) {
        if let (Heard::Vote { voter: OWN_RANK, vote }, Some(cluster)) = (heard, &mut self.alpenglow) {
            cluster.own_said.insert(vote.slot());
        }
        let all = self.alpenglow.as_ref().map_or(0, |cluster| cluster.others.len());
        for other in (0..all).filter(|other| Some(*other) != from) {
            let delay = self.rng.between(5 * MS, 120 * MS);
            self.after(delay, WorldEvent::Other { other, news: News::Heard(heard.clone()) });
        }
    }

    /// To a machine, if it can be reached: a datagram that is lost is sent again in a standstill only.
    fn send_node(&mut self, node: usize, heard: Heard) {
        if self.hosts[node].cluster_cut || self.healed_at.is_none() && self.rng.permille(30) {
            return;
        }
        let delay = self.rng.between(5 * MS, 120 * MS);
        self.node_after(delay, node, What::Heard(heard));
    }
}

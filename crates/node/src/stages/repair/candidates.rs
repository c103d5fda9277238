//! Fetches blocks that are safe to notarize (SafeToNotar) and have no certificate yet, to tell Votor their parents.
//!
//! Inside a leader window, Votor casts NotarizeFallback only for a block whose parent it knows. If the leader sent us a
//! different block for the slot, replay never reports that parent, and without our vote the slot may get no
//! certificate. A fetched block stays in memory, and replaces the one in the blockstore only once it is certified.

use {
    super::versions::{LocalState, TURBINE_AND_REPAIR, Versions, standing},
    std::collections::BTreeMap,
    tandem_entry::Header,
    tandem_ledger::BlockstoreReader,
    tandem_repair::{BlockFetcher, Effect, Packet},
    tandem_shred::{DATA_SHREDS_PER_SET, Shred, alpenglow_block_id},
    tandem_types::{Block, Hash, MonoTime, NUM_CONSECUTIVE_LEADER_SLOTS, Slot},
};

pub(super) struct Candidates {
    /// A separate fetcher for uncertified blocks, so that one which nobody serves cannot hold up a certified block.
    pub fetcher: BlockFetcher,
    wanted: BTreeMap<Block, State>,
    /// The fetched blocks, which are kept to save a second fetch when their certificate arrives.
    fetched: BTreeMap<Block, Vec<Shred>>,
}

enum State {
    Missing {
        since: MonoTime,
    },
    Received {
        parent: Block,
    },
    /// Nothing is left to fetch: Votor knows the block's parent, or the block names no valid one.
    Done,
}

impl Candidates {
    pub(super) fn new(seed: [u8; 32]) -> Self {
        Self { fetcher: BlockFetcher::new(seed), wanted: BTreeMap::new(), fetched: BTreeMap::new() }
    }

    /// Queues a SafeToNotar block to learn its parent, unless it starts a leader window, where Votor needs no parent.
    pub(super) fn add(&mut self, now: MonoTime, block: Block) {
        if !block.slot.is_multiple_of(NUM_CONSECUTIVE_LEADER_SLOTS) {
            self.wanted.entry(block).or_insert(State::Missing { since: now });
        }
        if self.wanted.len() > WANTED_MAX {
            self.wanted.pop_first();
        }
    }

    /// Forgets the SafeToNotar blocks up to the slot `finalized`.
    pub(super) fn forget(&mut self, finalized: Slot) {
        self.fetcher.forget(finalized);
        self.wanted.retain(|block, _| block.slot > finalized);
        self.fetched.retain(|block, _| block.slot > finalized);
    }

    /// Starts to fetch the SafeToNotar blocks that ordinary repair cannot bring. Calls `report` with each received
    /// block and its parent, and again next time if that returns false.
    pub(super) fn poll(
        &mut self,
        now: MonoTime,
        replayed: Slot,
        blockstore: &BlockstoreReader,
        versions: &Versions,
        mut report: impl FnMut(Block, Block) -> bool,
    ) {
        for (block, state) in self.wanted.iter_mut().filter(|(block, _)| !versions.is_agreed(**block)) {
            if let State::Missing { since } = *state {
                match standing(blockstore, *block, replayed, now.since(since) >= TURBINE_AND_REPAIR) {
                    LocalState::Here { parent } => *state = State::Received { parent },
                    LocalState::Other => self.fetcher.want(now, block.slot, block.id),
                    LocalState::Underway => {}
                }
            }
            if matches!(*state, State::Received { parent } if report(*block, parent)) {
                *state = State::Done;
            }
        }
    }

    /// Handles a repair response for a SafeToNotar block that is being fetched by its id.
    pub(super) fn take_answer(&mut self, packet: Packet, is_signed: impl Fn(&Shred) -> bool, out: &mut Vec<Effect>) {
        let mut effects = Vec::new();
        self.fetcher.take_answer(packet, is_signed, &mut effects);
        for effect in effects {
            let Effect::Block { slot, id, shreds } = effect else {
                out.push(effect);
                continue;
            };
            tracing::info!(slot, block = %id, "fetched another version of the block, which is safe to notarize");
            let block = Block { slot, id };
            let received = parent_of(block, &shreds).map_or(State::Done, |parent| State::Received { parent });
            self.wanted.entry(block).and_modify(|state| *state = received);
            self.fetched.insert(block, shreds);
            if self.fetched.len() > FETCHED_MAX {
                self.fetched.pop_first();
            }
        }
    }

    /// Removes and returns the data shreds of a block that was fetched before it had a certificate.
    pub(super) fn take_shreds(&mut self, block: Block) -> Option<Vec<Shred>> {
        self.fetched.remove(&block)
    }
}

/// Returns the parent in the block's header, if the block id commits to it.
fn parent_of(block: Block, shreds: &[Shred]) -> Option<Block> {
    let Header { parent: slot, parent_id: id } = Header::find(shreds.first()?.data())?;
    let roots: Vec<Hash> = shreds.iter().step_by(DATA_SHREDS_PER_SET).map(Shred::merkle_root).collect();
    (alpenglow_block_id(&roots, slot, id) == block.id).then_some(Block { slot, id })
}

/// The most SafeToNotar blocks tracked, oldest dropped first. Each needs 20 % of the stake, so a slot has at most 5.
const WANTED_MAX: usize = 64;
/// The most uncertified blocks in memory: one per slot of a leader window after its first, each of up to 40 MB.
const FETCHED_MAX: usize = 3;

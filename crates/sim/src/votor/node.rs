//! A node of the Votor simulation, with the disk and the vote store that survive its restarts.

use {
    super::token::Token,
    std::collections::{BTreeMap, BTreeSet},
    tandem_bls::Vote,
    tandem_types::{MonoTime, Slot},
    tandem_votor::{Block, RecordId, Voter},
};

pub struct Node {
    /// The index of the validator whose keys this node has.
    pub voter: usize,
    /// The number of times that the node's process has exited.
    pub process: u32,
    /// The Votor state machine, or `None` while the node is down.
    pub machine: Option<Voter<Token>>,
    pub disk: Disk,
    pub executed: BTreeSet<Block>,
    /// The blocks that the node is repairing.
    pub wanted: BTreeSet<Block>,
    /// The newest epoch whose stakes Votor has been given.
    pub epoch: u64,
    /// The writes in flight to the vote store. `written` has those that are applied but not yet acknowledged.
    pub writes: BTreeMap<RecordId, Vec<Vote>>,
    pub written: BTreeMap<RecordId, Vec<Vote>>,
    /// The time at which the last write reaches the vote store, which applies them in order.
    pub last_write: MonoTime,
    pub wake: Option<MonoTime>,
    /// Whether the node may vote and lead.
    pub is_active: bool,
}

pub struct Disk {
    pub root: Block,
    /// The stored blocks, each with its parent.
    pub blocks: BTreeMap<Block, Block>,
    /// The stored vote history, or `None` if it was lost.
    pub record: Option<Vec<Vote>>,
    pub floor: Slot,
    /// The highest root that was written to the vote store.
    pub closed: Slot,
    /// The highest leader slot that the node has reserved, so that it produces no second block after a restart.
    pub led: Slot,
}

impl Node {
    /// Returns a node with an empty disk that has not started yet.
    pub fn new(voter: usize, genesis: Block) -> Self {
        let disk = Disk { root: genesis, blocks: BTreeMap::new(), record: Some(vec![]), floor: 0, closed: 0, led: 0 };
        Self {
            voter,
            process: 0,
            machine: None,
            disk,
            executed: BTreeSet::new(),
            wanted: BTreeSet::new(),
            epoch: 0,
            writes: BTreeMap::new(),
            written: BTreeMap::new(),
            last_write: MonoTime::ZERO,
            wake: None,
            is_active: false,
        }
    }

    /// Kills the process, and returns the writes that were still in flight to the vote store.
    pub fn end(&mut self) -> Vec<Vec<Vote>> {
        self.process += 1;
        self.machine = None;
        self.executed.clear();
        self.wanted.clear();
        self.written.clear();
        self.wake = None;
        self.is_active = false;
        std::mem::take(&mut self.writes).into_values().collect()
    }
}

//! One process, and what it leaves on its disk and in its store.

use {
    super::token::Token,
    std::collections::{BTreeMap, BTreeSet},
    tandem_bls::Vote,
    tandem_types::{Slot, Tick},
    tandem_votor::{Block, RecordId, Voter},
};

pub struct Node {
    /// Whose keys it has.
    pub voter: usize,
    /// Counts its processes.
    pub life: u32,
    /// `None` while no process runs.
    pub machine: Option<Voter<Token>>,
    pub disk: Disk,
    /// Blocks that this process has executed.
    pub executed: BTreeSet<Block>,
    /// Blocks that it asks others for.
    pub wanted: BTreeSet<Block>,
    /// The newest epoch that the machine was told of.
    pub epoch: u64,
    /// Records on their way to the store, and those that have arrived and are not answered.
    pub writes: BTreeMap<RecordId, Vec<Vote>>,
    pub written: BTreeMap<RecordId, Vec<Vote>>,
    /// When the last of them arrives: the store takes one after the other.
    pub last_write: Tick,
    pub wake: Option<Tick>,
    /// It may vote and lead.
    pub is_active: bool,
}

pub struct Disk {
    pub root: Block,
    /// With their parents.
    pub blocks: BTreeMap<Block, Block>,
    /// `None`: it is lost.
    pub record: Option<Vec<Vote>>,
    pub floor: Slot,
    /// The highest root that came with a record.
    pub closed: Slot,
    /// The last slot that was claimed to lead in.
    pub led: Slot,
}

impl Node {
    /// With an empty disk, and before its first process.
    pub fn new(voter: usize, genesis: Block) -> Self {
        let disk = Disk { root: genesis, blocks: BTreeMap::new(), record: Some(vec![]), floor: 0, closed: 0, led: 0 };
        Self {
            voter,
            life: 0,
            machine: None,
            disk,
            executed: BTreeSet::new(),
            wanted: BTreeSet::new(),
            epoch: 0,
            writes: BTreeMap::new(),
            written: BTreeMap::new(),
            last_write: Tick::ZERO,
            wake: None,
            is_active: false,
        }
    }

    /// The process ends. What was on its way to the store is for the caller.
    pub fn end(&mut self) -> Vec<Vec<Vote>> {
        self.life += 1;
        self.machine = None;
        self.executed.clear();
        self.wanted.clear();
        self.written.clear();
        self.wake = None;
        self.is_active = false;
        std::mem::take(&mut self.writes).into_values().collect()
    }
}

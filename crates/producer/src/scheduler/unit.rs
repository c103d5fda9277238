//! Describes what the scheduler schedules, and what can become of it.

use tandem_types::{Hash, Pubkey, Slot};

/// Names a queue of the scheduler.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Queue {
    /// Holds the leader's own transaction that makes it the receiver of tips.
    TipCrank,
    /// Holds the vote transactions of Tower BFT, by priority.
    Votes,
    /// Holds bundles in the order of their arrival.
    Bundles,
    /// Holds ordinary transactions, by priority.
    Transactions,
}

impl Queue {
    pub(super) const COUNT: usize = 4;

    /// Returns whether a unit of this queue is executed alone, and committed whole or not at all.
    pub fn is_atomic(self) -> bool {
        matches!(self, Self::TipCrank | Self::Bundles)
    }
}

/// Describes one transaction, or several that are executed together. The figures are sums over its transactions.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Unit {
    /// The caller's handle, which no other unit in the scheduler has.
    pub id: u64,
    pub queue: Queue,
    pub transactions: usize,
    /// A second unit with this message is refused as a duplicate. A bundle has none.
    pub message_hash: Option<Hash>,
    /// The lamports that the leader earns by including the unit.
    pub reward: u64,
    /// The compute units to reserve. The unit never uses more.
    pub cost: u64,
    pub alloc_bytes: u64,
    pub entry_bytes: u64,
    /// The bytes of account data that the unit copies or has hashed, which takes time that compute units do not count.
    /// This is 0 until a worker has found the unit heavy.
    pub copied_bytes: u64,
    /// The accounts include programs, and those from lookup tables. None occurs twice in `writes` and `reads` together.
    pub writes: Vec<Pubkey>,
    pub reads: Vec<Pubkey>,
    /// The last block height that accepts the unit.
    pub last_block_height: u64,
    pub conflict: Option<Conflict>,
}

/// Names something of which only one unit waits at a time.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Conflict {
    /// The queue keeps one vote transaction for each vote account: the one for the latest slot.
    Vote { account: Pubkey, slot: Slot },
    /// The queue keeps one transaction for each durable nonce: the one that pays best.
    Nonce { account: Pubkey, value: Hash },
}

impl Conflict {
    pub(super) fn key(self) -> (Pubkey, Hash) {
        match self {
            Self::Vote { account, .. } => (account, Hash::default()),
            Self::Nonce { account, value } => (account, value),
        }
    }
}

impl Unit {
    /// Returns a unit without transactions, for the caller to add to.
    pub fn empty(id: u64, queue: Queue, last_block_height: u64) -> Self {
        let (transactions, reward, cost, alloc_bytes, entry_bytes, writes, reads) = Default::default();
        let (message_hash, conflict) = (None, None);
        Self {
            id,
            queue,
            transactions,
            message_hash,
            reward,
            cost,
            alloc_bytes,
            entry_bytes,
            copied_bytes: 0,
            writes,
            reads,
            last_block_height,
            conflict,
        }
    }

    /// Lists each account once, as written if any transaction writes it.
    pub fn merge_accounts(&mut self) {
        for keys in [&mut self.writes, &mut self.reads] {
            keys.sort_unstable();
            keys.dedup();
        }
        self.reads.retain(|key| self.writes.binary_search(key).is_err());
    }

    /// Returns the priority by which the unit is ranked.
    pub fn priority(&self) -> u64 {
        priority(self.reward, self.cost)
    }

    pub(super) fn supersedes(&self, rival: &Self) -> bool {
        match (self.conflict, rival.conflict) {
            (Some(Conflict::Vote { slot, .. }), Some(Conflict::Vote { slot: older, .. })) => slot > older,
            _ => self.priority() > rival.priority(),
        }
    }
}

/// Returns the reward per cost in millionths, so that cheap transactions differ too. The formula is agave's.
pub fn priority(reward: u64, cost: u64) -> u64 {
    u64::try_from(u128::from(reward) * 1_000_000 / (u128::from(cost) + 1)).unwrap_or(u64::MAX)
}

/// Says what a worker did with a unit.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Outcome {
    /// The unit is in the block, and has used `cost` compute units.
    Committed { cost: u64 },
    /// The unit was not run.
    Retry,
    /// The unit was not run, because it copies more account data than the scheduler has allowed for.
    Heavy { copied_bytes: u64 },
    /// The unit was still running when its block ended, and left no trace.
    Late,
    /// The bank has no room for the unit in this block, whatever the scheduler's own count says.
    NextBlock,
    /// No block can take the unit.
    Dropped,
}

/// Says why the scheduler gave up a unit.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DropReason {
    /// A transaction with the same message is already in the queue.
    Duplicate,
    /// The queue is full of units that come before this one.
    QueueFull,
    /// The unit's blockhash is too old, or its leader window is over.
    Expired,
    /// The unit exceeds the limits of an empty block, or has been late for several blocks.
    TooCostly,
    /// A later vote of the same account, or a better offer for the same nonce, has come.
    Superseded,
    /// A stranger's unit names the tip payment program.
    TipProgram,
    /// A replayed block has the transaction.
    Processed,
    /// The payer's balance is needed for its better offers.
    Unpaid,
}

/// Tells the caller that it may forget a unit.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Dropped {
    pub id: u64,
    pub reason: DropReason,
}

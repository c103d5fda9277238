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
    /// Holds the batches of BAM in the order of their arrival. One that the block has no room for is refused.
    Bam,
    /// Holds ordinary transactions, by priority.
    Transactions,
}

impl Queue {
    pub(super) const COUNT: usize = 5;

    /// Returns whether each unit of this queue runs in its own batch, after all earlier ones that conflict with it.
    pub fn is_ordered(self) -> bool {
        matches!(self, Self::TipCrank | Self::Bundles | Self::Bam)
    }
}

/// One transaction to schedule, or several that execute together. Costs and sizes are sums over all of them.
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
    /// Has for each of `writes` the cost of the transactions that write it. If this is empty, all transactions do.
    pub write_costs: Vec<u64>,
    /// The unit writes a tip account.
    pub pays_tip: bool,
    /// The last block height that accepts the unit.
    pub last_block_height: u64,
    pub conflict: Option<Conflict>,
}

/// A vote account or durable nonce, for which the queue keeps only one transaction.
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
            write_costs: Vec::new(),
            pays_tip: false,
            last_block_height,
            conflict,
        }
    }

    /// Adds the cost and the accounts of one transaction. An account is listed as written if any transaction writes it.
    pub fn add_transaction(&mut self, cost: u64, accounts: impl Iterator<Item = (Pubkey, bool)>) {
        if self.transactions == 1 {
            self.write_costs = vec![self.cost; self.writes.len()];
        }
        (self.transactions, self.cost) = (self.transactions + 1, self.cost.saturating_add(cost));
        for (key, is_written) in accounts {
            if self.transactions == 1 {
                if is_written {
                    self.writes.push(key)
                } else {
                    self.reads.push(key)
                }
                continue;
            }
            match self.writes.iter().position(|written| *written == key) {
                Some(at) if is_written => self.write_costs[at] = self.write_costs[at].saturating_add(cost),
                None if is_written => {
                    self.reads.retain(|read| *read != key);
                    self.writes.push(key);
                    self.write_costs.push(cost);
                }
                None if !self.reads.contains(&key) => self.reads.push(key),
                Some(_) | None => {}
            }
        }
    }

    /// Returns each written account with the cost that counts towards its limit.
    pub(super) fn written(&self) -> impl Iterator<Item = (&Pubkey, u64)> {
        self.writes.iter().enumerate().map(|(at, key)| (key, self.write_costs.get(at).copied().unwrap_or(self.cost)))
    }

    pub(super) fn accounts(&self) -> impl Iterator<Item = (&Pubkey, bool)> + Clone {
        self.writes.iter().map(|key| (key, true)).chain(self.reads.iter().map(|key| (key, false)))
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
    /// A batch of BAM exceeds what is left of this limit.
    NoRoom(Limit),
}

/// Names a limit of a block.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Limit {
    Block,
    Account,
    Allocation,
}

/// A transaction or bundle that the scheduler has discarded, with the reason.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DroppedUnit {
    pub id: u64,
    pub reason: DropReason,
}

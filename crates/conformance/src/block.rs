//! What was done to a block's bank, and what ours said of it.

use {
    sha2::{Digest, Sha256},
    std::sync::Arc,
    tandem_bank::Bank,
    tandem_entry::{Entry, Footer},
    tandem_types::{Hash, Pubkey, Slot, TransactionError, VersionedTransaction},
};

/// A block as it came to be, to be done again on another bank.
pub struct Block {
    pub slot: Slot,
    pub parent: Slot,
    /// The slot that is rooted before the block begins, if one is.
    pub root: Option<Slot>,
    pub steps: Vec<Step>,
    /// Under Alpenglow the footer, which comes before the tick, and the footers that our bank has refused in its place.
    pub footer: Option<Footer>,
    pub refused_footers: Vec<Footer>,
    pub result: BankResult,
    /// Ours, frozen.
    pub bank: Arc<Bank>,
}

pub enum Step {
    /// The next entry, of which everything was processed. One outcome per transaction; none for a tick.
    Entry(Entry, Vec<Outcome>),
    /// A transaction with which the block would be dead. Nothing of it happened.
    Refused(VersionedTransaction, TransactionError),
}

/// What became of a transaction that is in the block.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outcome {
    pub status: Result<(), TransactionError>,
    pub fee: u64,
    pub compute_units: u64,
    pub loaded_accounts_bytes: u32,
}

/// The frozen bank.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BankResult {
    pub hash: Hash,
    pub last_blockhash: Hash,
    pub capitalization: u64,
    pub signature_count: u64,
    pub transaction_count: u64,
    /// Cost units of the block.
    pub cost: u64,
    /// Identity and vote account.
    pub leader: (Pubkey, Pubkey),
    /// Account, kind, lamports and balance of each reward, in order of these.
    pub rewards: Vec<(Pubkey, String, i64, u64)>,
}

impl Block {
    /// How many are in it.
    pub fn transactions(&self) -> usize {
        let count = |step: &Step| match step {
            Step::Entry(entry, _) => entry.transactions.len(),
            Step::Refused(..) => 0,
        };
        self.steps.iter().map(count).sum()
    }

    /// As they would be in its shreds.
    pub fn entries(&self) -> Vec<Entry> {
        let entry = |step: &Step| match step {
            Step::Entry(entry, _) => Some(entry.clone()),
            Step::Refused(..) => None,
        };
        self.steps.iter().filter_map(entry).collect()
    }
}

/// The bank hashes of a chain, one after the other, as one.
pub struct ChainHash(Sha256);

impl Default for ChainHash {
    fn default() -> Self {
        Self(Sha256::new())
    }
}

impl ChainHash {
    /// The next block's bank hash.
    pub fn add(&mut self, bank: &Hash) {
        self.0.update(bank.as_ref());
    }

    /// One hash for all of them.
    pub fn finish(self) -> Hash {
        Hash::new_from_array(self.0.finalize().into())
    }
}

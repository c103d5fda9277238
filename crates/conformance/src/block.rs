//! Describes a randomly generated block and its results on our bank, so that agave's bank can be compared with them.

use {
    sha2::{Digest, Sha256},
    std::sync::Arc,
    tandem_bank::Bank,
    tandem_entry::{Entry, Footer},
    tandem_types::{Hash, Pubkey, Slot, TransactionError, VersionedTransaction},
};

/// A generated block, with everything that another bank needs to replay it.
pub struct Block {
    pub slot: Slot,
    pub parent: Slot,
    /// The slot that is rooted before the block begins, if one is.
    pub root: Option<Slot>,
    pub steps: Vec<Step>,
    /// The Alpenglow footer that our bank accepted, which is applied before the block's tick.
    pub footer: Option<Footer>,
    pub refused_footers: Vec<Footer>,
    pub result: BankResult,
    /// Our frozen bank of this block.
    pub bank: Arc<Bank>,
}

pub enum Step {
    /// An executed entry, with one outcome for each of its transactions.
    Entry(Entry, Vec<Outcome>),
    /// A transaction that would make the block dead. It has had no effect on the bank.
    Refused(VersionedTransaction, TransactionError),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outcome {
    pub status: Result<(), TransactionError>,
    pub fee: u64,
    pub compute_units: u64,
    pub loaded_accounts_bytes: u32,
}

/// The fields of a frozen bank that are compared with agave's.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BankResult {
    pub hash: Hash,
    pub last_blockhash: Hash,
    pub capitalization: u64,
    pub signature_count: u64,
    pub transaction_count: u64,
    pub cost: u64,
    /// The leader's identity and vote account.
    pub leader: (Pubkey, Pubkey),
    /// The account, type, lamports and new balance of each reward, sorted.
    pub rewards: Vec<(Pubkey, String, i64, u64)>,
}

impl Block {
    /// Returns the number of transactions in the block.
    pub fn transactions(&self) -> usize {
        let count = |step: &Step| match step {
            Step::Entry(entry, _) => entry.transactions.len(),
            Step::Refused(..) => 0,
        };
        self.steps.iter().map(count).sum()
    }

    /// Returns the entries that the block's shreds would carry.
    pub fn entries(&self) -> Vec<Entry> {
        let entry = |step: &Step| match step {
            Step::Entry(entry, _) => Some(entry.clone()),
            Step::Refused(..) => None,
        };
        self.steps.iter().filter_map(entry).collect()
    }
}

/// A running SHA-256 over the bank hashes of a chain.
pub struct ChainHash(Sha256);

impl Default for ChainHash {
    fn default() -> Self {
        Self(Sha256::new())
    }
}

impl ChainHash {
    /// Adds the next block's bank hash.
    pub fn add(&mut self, bank: &Hash) {
        self.0.update(bank.as_ref());
    }

    /// Returns the hash over all added bank hashes.
    pub fn finish(self) -> Hash {
        Hash::new_from_array(self.0.finalize().into())
    }
}

//! Blocks and transactions as they are remembered.

use {
    solana_account::ReadableAccount,
    solana_clock::Clock,
    solana_message::AccountKeys,
    solana_sdk_ids::sysvar,
    solana_transaction::sanitized::SanitizedTransaction,
    tandem_bank::{Bank, CommitInfo, PreparedTx},
    tandem_epoch::RewardInfo,
    tandem_stream::{Committed, Write},
    tandem_types::{Hash, Pubkey, Signature, Slot, UnixTimestamp, VersionedTransaction},
};

#[derive(Clone, Debug)]
pub struct TransactionRecord {
    sent: Sent,
    pub info: CommitInfo,
}

#[derive(Clone, Debug)]
enum Sent {
    /// As the bank had it: nothing is copied until somebody asks.
    Executed(SanitizedTransaction),
    Stored {
        transaction: VersionedTransaction,
        accounts: Vec<Pubkey>,
    },
}

impl TransactionRecord {
    /// A transaction as it was committed.
    pub fn new(tx: PreparedTx, info: CommitInfo) -> Self {
        Self { sent: Sent::Executed(tx.into_inner_transaction()), info }
    }

    /// As the disk has it. `looked_up`: its accounts from lookup tables.
    pub fn stored(transaction: VersionedTransaction, looked_up: &[Pubkey], info: CommitInfo) -> Self {
        let accounts = [transaction.message.static_account_keys(), looked_up].concat();
        Self { sent: Sent::Stored { transaction, accounts }, info }
    }

    /// A copy of it as it was sent.
    pub fn transaction(&self) -> VersionedTransaction {
        match &self.sent {
            Sent::Executed(tx) => tx.to_versioned_transaction(),
            Sent::Stored { transaction, .. } => transaction.clone(),
        }
    }

    /// Of every block in memory; of none that was read from disk.
    pub(crate) fn executed(&self) -> Option<&SanitizedTransaction> {
        match &self.sent {
            Sent::Executed(tx) => Some(tx),
            Sent::Stored { .. } => None,
        }
    }

    /// Its own, then those from lookup tables: first the writable ones of these, then the read-only ones.
    pub fn accounts(&self) -> impl Iterator<Item = &Pubkey> {
        match &self.sent {
            Sent::Executed(tx) => tx.message().account_keys().iter(),
            Sent::Stored { accounts, .. } => AccountKeys::new(accounts, None).iter(),
        }
    }

    /// Whether it is one of its accounts.
    pub fn names(&self, account: &Pubkey) -> bool {
        self.accounts().any(|named| named == account)
    }

    /// Returns roughly how much memory the record takes.
    pub fn bytes(&self) -> usize {
        let (signatures, instructions) = match &self.sent {
            Sent::Executed(tx) => (tx.signatures(), tx.message().instructions()),
            Sent::Stored { transaction, .. } => (&transaction.signatures[..], transaction.message.instructions()),
        };
        let logs: usize = self.info.logs.iter().flatten().map(|line| line.len() + 24).sum();
        let inner: usize = self.info.inner_instructions.iter().flatten().flatten().map(|_| 128).sum();
        let data: usize = instructions.iter().map(|each| each.data.len() + 72).sum();
        1024 + self.accounts().count() * 96 + logs + inner + data + signatures.len() * 64
    }
}

impl Committed for TransactionRecord {
    fn take_writes(&mut self) -> (Signature, Vec<Write>) {
        (self.info.signature, self.info.writes.take().map(|writes| writes.accounts).unwrap_or_default())
    }
}

/// A transaction and where it is.
#[derive(Clone, Debug)]
pub struct Found {
    pub slot: Slot,
    pub block_time: UnixTimestamp,
    /// Its number in the block.
    pub index: usize,
    pub record: TransactionRecord,
}

#[derive(Clone, Debug)]
pub struct BlockRecord {
    pub slot: Slot,
    pub parent: Slot,
    pub blockhash: Hash,
    pub previous_blockhash: Hash,
    pub block_height: u64,
    pub block_time: UnixTimestamp,
    /// All since genesis, recorded or not.
    pub transaction_count: u64,
    pub transactions: Vec<TransactionRecord>,
    /// Fees, commissions, stake rewards.
    pub rewards: Vec<(Pubkey, RewardInfo)>,
    /// Of an epoch's first block: in how many of the next ones stakes are paid.
    pub reward_partitions: Option<u64>,
}

impl BlockRecord {
    /// Of a frozen bank that is not rooted yet.
    pub fn new(bank: &Bank, transactions: Vec<TransactionRecord>) -> Self {
        Self {
            slot: bank.slot(),
            parent: bank.parent_slot(),
            blockhash: bank.last_blockhash(),
            // The genesis comes after itself.
            previous_blockhash: bank.parent().map_or(bank.last_blockhash(), |parent| parent.last_blockhash()),
            block_height: bank.block_height(),
            block_time: clock(bank).unix_timestamp,
            transaction_count: bank.transaction_count(),
            transactions,
            rewards: bank.rewards(),
            reward_partitions: bank.reward_partitions(),
        }
    }

    /// The transaction with this number, with its place.
    pub fn found(&self, index: usize) -> Option<Found> {
        let record = self.transactions.get(index)?.clone();
        Some(Found { slot: self.slot, block_time: self.block_time, index, record })
    }

    /// Roughly what it occupies in memory.
    pub(crate) fn bytes(&self) -> usize {
        256 + self.rewards.len() * 64 + self.transactions.iter().map(TransactionRecord::bytes).sum::<usize>()
    }
}

/// What programs see as the time of this bank.
pub fn clock(bank: &Bank) -> Clock {
    let account = bank.account(&sysvar::clock::id());
    account.and_then(|account| bincode::deserialize(account.data()).ok()).unwrap_or_default()
}

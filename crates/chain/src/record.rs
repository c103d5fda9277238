//! The records of blocks and transactions that the transaction history keeps.

use {
    solana_account::ReadableAccount,
    solana_clock::Clock,
    solana_message::AccountKeys,
    solana_sdk_ids::sysvar,
    solana_transaction::sanitized::SanitizedTransaction,
    tandem_bank::{Bank, CommitInfo, PreparedTx},
    tandem_epoch::RewardInfo,
    tandem_stream::{CommittedTransaction, Write},
    tandem_types::{Hash, Pubkey, Signature, Slot, UnixTimestamp, VersionedTransaction},
};

#[derive(Clone, Debug)]
pub struct TransactionRecord {
    sent: TransactionBody,
    pub info: CommitInfo,
}

#[derive(Clone, Debug)]
enum TransactionBody {
    /// The transaction as the bank executed it. It becomes a `VersionedTransaction` only when an RPC client asks.
    Executed(SanitizedTransaction),
    Stored {
        transaction: VersionedTransaction,
        accounts: Vec<Pubkey>,
    },
}

impl TransactionRecord {
    /// Returns the record of a transaction that the bank has committed.
    pub fn new(tx: PreparedTx, info: CommitInfo) -> Self {
        Self { sent: TransactionBody::Executed(tx.into_inner_transaction()), info }
    }

    /// Returns the record of a transaction read from disk. `looked_up` has its addresses from lookup tables.
    pub fn stored(transaction: VersionedTransaction, looked_up: &[Pubkey], info: CommitInfo) -> Self {
        let accounts = [transaction.message.static_account_keys(), looked_up].concat();
        Self { sent: TransactionBody::Stored { transaction, accounts }, info }
    }

    /// Returns a copy of the transaction as its sender signed it.
    pub fn transaction(&self) -> VersionedTransaction {
        match &self.sent {
            TransactionBody::Executed(tx) => tx.to_versioned_transaction(),
            TransactionBody::Stored { transaction, .. } => transaction.clone(),
        }
    }

    /// Returns the sanitized transaction, or `None` if the record was read from disk.
    pub(crate) fn executed(&self) -> Option<&SanitizedTransaction> {
        match &self.sent {
            TransactionBody::Executed(tx) => Some(tx),
            TransactionBody::Stored { .. } => None,
        }
    }

    /// Returns the static account keys, then the writable and the read-only addresses from lookup tables.
    pub fn accounts(&self) -> impl Iterator<Item = &Pubkey> {
        match &self.sent {
            TransactionBody::Executed(tx) => tx.message().account_keys().iter(),
            TransactionBody::Stored { accounts, .. } => AccountKeys::new(accounts, None).iter(),
        }
    }

    /// Returns whether `account` is among the transaction's accounts.
    pub fn names(&self, account: &Pubkey) -> bool {
        self.accounts().any(|named| named == account)
    }

    /// Returns roughly how much memory the record takes.
    pub fn bytes(&self) -> usize {
        let (signatures, instructions) = match &self.sent {
            TransactionBody::Executed(tx) => (tx.signatures(), tx.message().instructions()),
            TransactionBody::Stored { transaction, .. } => {
                (&transaction.signatures[..], transaction.message.instructions())
            }
        };
        let logs: usize = self.info.logs.iter().flatten().map(|line| line.len() + 24).sum();
        let inner: usize = self.info.inner_instructions.iter().flatten().flatten().map(|_| 128).sum();
        let data: usize = instructions.iter().map(|each| each.data.len() + 72).sum();
        1024 + self.accounts().count() * 96 + logs + inner + data + signatures.len() * 64
    }
}

impl CommittedTransaction for TransactionRecord {
    fn take_writes(&mut self) -> (Signature, Vec<Write>) {
        (self.info.signature, self.info.writes.take().map(|writes| writes.accounts).unwrap_or_default())
    }
}

/// A transaction from the history, with its position in the chain.
#[derive(Clone, Debug)]
pub struct LocatedTransaction {
    pub slot: Slot,
    pub block_time: UnixTimestamp,
    /// The transaction's index in the block.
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
    /// The number of transactions since genesis, including those that the history lacks.
    pub transaction_count: u64,
    pub transactions: Vec<TransactionRecord>,
    /// The fees, commissions and stake rewards that the block paid.
    pub rewards: Vec<(Pubkey, RewardInfo)>,
    /// The number of following blocks that pay stake rewards, if this is an epoch's first block.
    pub reward_partitions: Option<u64>,
}

impl BlockRecord {
    /// Builds the history entry of a frozen bank. It must not be rooted yet, because its parent's blockhash is needed.
    pub fn new(bank: &Bank, transactions: Vec<TransactionRecord>) -> Self {
        Self {
            slot: bank.slot(),
            parent: bank.parent_slot(),
            blockhash: bank.last_blockhash(),
            // The genesis block has its own blockhash as the previous one.
            previous_blockhash: bank.parent().map_or(bank.last_blockhash(), |parent| parent.last_blockhash()),
            block_height: bank.block_height(),
            block_time: clock(bank).unix_timestamp,
            transaction_count: bank.transaction_count(),
            transactions,
            rewards: bank.rewards(),
            reward_partitions: bank.reward_partitions(),
        }
    }

    /// Returns the transaction at `index`, with its slot and block time.
    pub fn found(&self, index: usize) -> Option<LocatedTransaction> {
        let record = self.transactions.get(index)?.clone();
        Some(LocatedTransaction { slot: self.slot, block_time: self.block_time, index, record })
    }

    pub(crate) fn bytes(&self) -> usize {
        256 + self.rewards.len() * 64 + self.transactions.iter().map(TransactionRecord::bytes).sum::<usize>()
    }
}

/// Returns the bank's Clock sysvar.
pub fn clock(bank: &Bank) -> Clock {
    let account = bank.account(&sysvar::clock::id());
    account.and_then(|account| bincode::deserialize(account.data()).ok()).unwrap_or_default()
}

//! Defines the events that the stages report. `T` is a committed transaction, and `M` describes a frozen block.

use {
    solana_account::AccountSharedData,
    std::sync::Arc,
    tandem_entry::Footer,
    tandem_types::{BlockId, BlockKey, Hash, Pubkey, Signature, Slot},
};

/// Holds an account's address and its new value. A deleted account has no lamports.
pub type Write = (Pubkey, AccountSharedData);

/// Identifies a bank. A slot has several banks if its block is restarted or replaced.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct BankRef {
    pub slot: Slot,
    pub id: u64,
}

/// Gives the sequencer what it needs of a committed transaction.
pub trait CommittedTransaction {
    /// Returns the first signature, and moves the transaction's writes out.
    fn take_writes(&mut self) -> (Signature, Vec<Write>);
}

/// Describes an entry without its transactions.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct EntryHead {
    pub num_hashes: u64,
    pub hash: Hash,
    pub transactions: usize,
}

/// Holds a block's next whole entries, with all their transactions in order.
#[derive(Debug)]
pub struct Run<T> {
    pub bank: BankRef,
    pub entries: Vec<EntryHead>,
    pub transactions: Vec<T>,
    pub footer: Option<Box<Footer>>,
}

/// The events of one bank come in their order. A commitment may come before its block is reported as frozen.
#[derive(Debug)]
pub enum Input<T, M> {
    FirstShred(Slot),
    /// All shreds of the slot have arrived.
    Completed(Slot),
    Created {
        bank: BankRef,
        parent: Slot,
        /// Holds the parent's block id if the bank begins at an UpdateParent marker.
        update_parent: Option<BlockId>,
        /// The bank has made these writes before its first transaction.
        writes: Arc<[Write]>,
    },
    Executed(Run<T>),
    Frozen {
        bank: BankRef,
        hash: Hash,
        /// Holds the last value of every account that the block has written.
        writes: Arc<[Write]>,
        meta: M,
    },
    /// `bank` is `None` if the block was found dead before it had one.
    Dead {
        slot: Slot,
        bank: Option<u64>,
        reason: String,
    },
    /// The block and all its ancestors are confirmed.
    Confirmed(BlockKey),
    Finalized(BlockKey),
    /// Some events before this one were dropped.
    Lost,
}

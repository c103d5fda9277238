//! The events that stages report for gRPC streaming. `T` is a committed transaction, and `M` a frozen block's metadata.

use {
    solana_account::AccountSharedData,
    std::sync::Arc,
    tandem_entry::Footer,
    tandem_types::{BlockId, BlockKey, Hash, Pubkey, Signature, Slot},
};

/// An account's address and its new value. A deleted account has no lamports.
pub type Write = (Pubkey, AccountSharedData);

/// Identifies a bank. A slot has several banks if its block is restarted or replaced.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct BankRef {
    pub slot: Slot,
    pub id: u64,
}

/// A committed transaction, from which the stream takes the signature and the account writes.
pub trait CommittedTransaction {
    /// Returns the transaction's first signature, and moves its account writes out.
    fn take_writes(&mut self) -> (Signature, Vec<Write>);
}

/// Describes an entry without its transactions.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct EntryHead {
    pub num_hashes: u64,
    pub hash: Hash,
    pub transactions: usize,
}

/// A batch of consecutive executed entries of one block, with all their transactions in order.
#[derive(Debug)]
pub struct Run<T> {
    pub bank: BankRef,
    pub entries: Vec<EntryHead>,
    pub transactions: Vec<T>,
    pub footer: Option<Box<Footer>>,
}

/// An input event for the gRPC stream. A bank's events come in order, but its commitment may precede `Frozen`.
#[derive(Debug)]
pub enum Input<T, M> {
    FirstShred(Slot),
    /// All shreds of the slot have arrived.
    Completed(Slot),
    Created {
        bank: BankRef,
        parent: Slot,
        /// The parent's block id, if the bank begins at an UpdateParent marker.
        update_parent: Option<BlockId>,
        /// The account writes that the bank made before its first transaction.
        writes: Arc<[Write]>,
    },
    Executed(Run<T>),
    Frozen {
        bank: BankRef,
        hash: Hash,
        /// The final value of every account that the block has written.
        writes: Arc<[Write]>,
        meta: M,
    },
    /// The slot's block is dead. `bank` is `None` if that was found before a bank was created.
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

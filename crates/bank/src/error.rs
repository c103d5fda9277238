//! The errors that prevent creating a bank, and those that make a block dead.

use {
    solana_transaction_error::TransactionError,
    tandem_epoch::ScheduleError,
    tandem_types::{Pubkey, Signature, VersionedTransaction},
};

/// The reason why no bank can be created from a genesis.
#[derive(Debug, thiserror::Error)]
pub enum BankError {
    #[error("account {0} appears twice in the genesis; make a new genesis")]
    RepeatedAccount(Pubkey),
    #[error("ticks per slot of the genesis is 0; make a new genesis")]
    NoTicks,
    #[error("the program runtime of slot 0: {0}")]
    Runtime(String),
    #[error("no leader schedule can be drawn from the genesis")]
    Schedule(#[from] ScheduleError),
}

/// The reason why a block is invalid. It is deterministic, so every node marks the block dead.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DeadBlock {
    #[error("transaction {signature} cannot be in this block: {error}")]
    Transaction { signature: Signature, error: TransactionError },
    #[error("transaction {signature} takes the block over its limits: {error}")]
    Cost { signature: Signature, error: TransactionError },
}

impl DeadBlock {
    /// Returns a function that turns an error of `tx` into a `DeadBlock`. It does not borrow `tx`, which gets consumed.
    pub(crate) fn caused_by(tx: &VersionedTransaction) -> impl Fn(TransactionError) -> Self + use<> {
        let signature = tx.signatures.first().copied().unwrap_or_default();
        move |error| Self::Transaction { signature, error }
    }
}

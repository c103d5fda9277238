//! The bank holds a block's accounts, sysvars, stakes, fees, rewards and features. It executes transactions with
//! `solana-svm` and computes the bank hash. A frozen bank never changes.
//!
//! Read `bank.rs` first, then `child.rs`, `execute.rs` and `freeze.rs`. Results must match bank.rs and bank/* of
//! solana-runtime-4.4.0, and blockstore_processor.rs of solana-ledger-4.4.0.

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod alpenglow;
mod bank;
mod beyond;
mod blockhashes;
mod capture;
mod checks;
mod child;
mod commit;
mod core_programs;
mod costs;
mod deletions;
mod engine_shim;
mod epoch;
mod error;
mod execute;
mod features;
mod fees;
mod forks;
mod freeze;
mod gates;
mod genesis;
mod prepare;
mod program_data;
mod reads;
mod replay;
mod restart;
mod restore;
mod runtime;
mod save;
mod simulate;
mod snapshot;
mod statuses;
mod store;
mod sysvar_refresh;
mod sysvars;
#[cfg(test)]
mod tests;

pub use alpenglow::{EpochAdmission, FooterError, FooterVotes, GenesisCertificate, SlotVoters};
pub use bank::{Bank, EpochEntry};
pub use beyond::{GateAccount, UnsupportedChain};
pub use blockhashes::BlockhashQueue;
pub use capture::CapturedWrites;
pub use checks::PayerInfo;
pub use commit::{CommitInfo, TokenBalance, TransactionBalances};
pub use costs::{BlockCost, CostEstimate, RequestedCost};
pub use engine_shim::transaction::PreparedTx;
pub use error::{BankError, DeadBlock};
pub use execute::{ExecutedBatch, Mode, TxOutcome};
pub use fees::LeaderFees;
pub use forks::{Forks, RootReport, SlotTree};
pub use gates::{Gate, Rules};
pub use gates::{
    activations::UnknownActivations,
    ahead::{BindError, feature_settings},
};
pub use prepare::{PrepareToken, Verify};
pub use replay::{BlockExecution, ReplayTimings, ReplayedTx};
pub use restart::{RestartChanges, RestartError};
pub use restore::{RestoreError, RestoredBank, RestoredEpochStakes, RestoredStakes};
pub use save::SavedBank;
pub use simulate::SimulationResult;
pub use snapshot::RootView;
pub use statuses::{KeySlice, RootStatuses, SlotKeys, SnapshotStatuses, StatusCache};

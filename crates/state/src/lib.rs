//! Replays and produces single blocks, and loads the bank that they start from: the stored root, a snapshot or the
//! genesis. The running node and the tools that verify, replay and snapshot a stopped node share this code, so they
//! compute the same banks. Read `block.rs` first.

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod block;
mod capture;
mod check_accounts;
mod create_snapshot;
mod fault;
mod first;
mod kept;
mod making;
mod marked;
mod replay_blocks;
mod replay_ledger;
mod scratch;
mod shred_rules;
#[cfg(test)]
mod testing;

pub use {
    block::{Building, Finished, replay_block, signatures_of},
    capture::BlockCapture,
    check_accounts::{Checked, check_accounts},
    create_snapshot::{Made, Order, Step, create_snapshot},
    fault::{BlockRule, Dead, FormFault, StateFault, Waiver},
    first::{First, first_bank, genesis_bank, increment_bank, refused, snapshot_bank, streamed_bank},
    kept::Kept,
    making::{BlockInProgress, EndError, Executed, SignSet, UpdateError},
    marked::block_tree,
    replay_blocks::{Attempt, replay_blocks},
    replay_ledger::{Replayed, replay_ledger},
    scratch::{scratch_accounts, scratch_failure},
};

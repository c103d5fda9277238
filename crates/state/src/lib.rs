//! The state a node has on disk, and the banks it gives: the last run's root, or the first bank of archives or a genesis, and the ledger's blocks
//! executed on it. The running node begins so; a stopped one's state is checked, replayed and archived so.
//! Owns: the folder of rooted accounts, how a stored block is executed, how one of Alpenglow is made.   Never knows: networks, votes, the running node.
//! In: folders.   Out: frozen banks, archives, or the reason why not.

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

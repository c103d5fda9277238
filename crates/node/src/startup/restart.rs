//! Handles a cluster restart, in which all nodes resume from one block, usually with a hard fork and new shred version.

use {
    crate::config::Config,
    tandem_bank::Bank,
    tandem_env::exit::{Failure, Status},
    tandem_ledger::{Blockstore, BlockstoreReader},
    tandem_tower_storage::ChainFork,
    tandem_types::Slot,
};

/// Returns the slot of `--wait-for-supermajority`, unless the root is already past it. Fails if the root is older, has
/// the wrong bank hash or lacks a required hard fork, because the node would diverge from the cluster.
pub fn begins_after(config: &Config, root: &Bank) -> Result<Option<Slot>, Failure> {
    let Some((slot, expected)) = config.restarted_at else { return Ok(None) };
    if root.slot() < slot {
        let what = format!("the cluster was restarted at slot {slot}, and the state here is of slot {}", root.slot());
        return Err(Failure::refused(what).remedy(
            "put the snapshot of the restart into the folder of --snapshots, or leave --wait-for-supermajority out",
        ));
    }
    let is_forked = root.hard_forks().iter().any(|(fork, _)| is_fork_of(*fork, slot));
    if slot > 0 && root.is_alpenglow() && !is_forked {
        let what = format!("there is no hard fork at slot {slot} here: earlier votes for later slots would stay valid");
        return Err(Failure::refused(what).remedy(format!(
            "begin with a snapshot that has one: validator ledger create-snapshot --hard-fork {slot}; if the restart is long past, leave --wait-for-supermajority out"
        )));
    }
    if root.slot() > slot {
        return Ok(None);
    }
    if config.expected_shred_version.is_none() {
        tracing::warn!(
            "--wait-for-supermajority without --expected-shred-version: the node cannot check that this is the agreed chain"
        );
    }
    match expected {
        Some(expected) if root.hash() != expected => {
            let what = format!("slot {slot} has bank hash {} here, not the expected {expected}", root.hash());
            Err(Failure::refused(what).remedy("fetch the snapshot that the restart was agreed on"))
        }
        Some(_) => Ok(Some(slot)),
        None => {
            tracing::warn!(
                "--wait-for-supermajority without --expected-bank-hash: the node cannot check that the others start from the same state"
            );
            Ok(Some(slot))
        }
    }
}

/// Returns whether the hard fork at `fork` belongs to a cluster restart from the snapshot of `slot`. They may differ by
/// one, because restart instructions may use either the last replayed slot or the next for each of them.
fn is_fork_of(fork: Slot, slot: Slot) -> bool {
    fork.abs_diff(slot) <= 1
}

/// Describes the chain's last Alpenglow hard fork. Each hard fork starts a new vote history, so this selects ours.
pub fn fork_of(root: &Bank, begins_after: Option<Slot>, shred_version: u16) -> ChainFork {
    let forks = root.hard_forks();
    let mut forks = forks.iter().rev();
    let Some(&(last, count)) = forks.next().filter(|_| root.is_alpenglow()) else { return ChainFork::default() };
    ChainFork {
        last: Some(last),
        previous: forks.next().map(|(slot, _)| *slot),
        is_new: begins_after.is_some_and(|slot| is_fork_of(last, slot)),
        shred_version: Some(shred_version),
        is_repeated: count > 1,
    }
}

/// Purges the blocks above the root that have another shred version, because a restarted cluster may reuse their slots.
pub fn abandon_others(
    blockstore: &mut Blockstore,
    blockstore_reader: &BlockstoreReader,
    root: Slot,
    shred_version: u16,
) -> Result<(), Failure> {
    let is_anothers =
        |slot: &Slot| blockstore_reader.highest_shred(*slot).is_some_and(|shred| shred.version() != shred_version);
    let others: Vec<Slot> = blockstore_reader.slots_from(root).filter(is_anothers).collect();
    let (Some(first), Some(last)) = (others.first(), others.last()) else { return Ok(()) };
    tracing::warn!(
        first,
        last,
        shred_version,
        "the cluster was restarted: {} older slots are not on its chain, and are purged from the blockstore",
        others.len()
    );
    let abandoned = others.iter().try_for_each(|slot| blockstore.abandon_slot(*slot));
    abandoned.map_err(|error| Failure::caused(Status::Failed, &error))
}

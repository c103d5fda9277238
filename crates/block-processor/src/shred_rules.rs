//! Checks the rules for the shreds of a complete block, by the feature gates of the block's own fork.
//!
//! Admission and the blockstore apply most of these rules as the shreds arrive. That is not enough: a node that catches
//! up may store a slot before it has replayed an activation, and a block that is fetched again is stored unchecked.

use {
    crate::fault::{DeadReason, FormFault},
    tandem_bank::Bank,
    tandem_epoch::gate_ids::STRICTER_SHREDS,
    tandem_ledger::{BlockstoreReader, FecCheckError},
};

/// Returns the first rule that the shreds of the bank's block break.
pub(crate) fn check_shreds(bank: &Bank, blockstore: &BlockstoreReader) -> Result<(), DeadReason> {
    let (slot, limit) = (bank.slot(), bank.slot_params().data_shreds_max);
    let form = blockstore.shred_form(slot).ok_or(DeadReason::Gone)?;
    let is_in_force = |gate| bank.is_in_force_for_shreds(&gate, slot);
    let faults = [
        (form.data_shreds > limit).then_some(FormFault::ShredCount { count: form.data_shreds, limit }),
        (form.has_odd_proof && is_in_force(agave_feature_set::enforce_correct_proof_size::ID))
            .then_some(FormFault::ProofLength),
        form.has_several_parents.then_some(FormFault::ShredParent),
        // agave 4.4.0 checks this until Alpenglow's first full epoch (window_service.rs), and 4.5 never does.
        form.unchained_set.filter(|_| !is_in_force(agave_feature_set::alpenglow::ID)).map(FormFault::ChainedMerkleRoot),
        // agave reads the parent's block id from shred 0 alone (blockstore.rs: maybe_parse_block_header).
        (bank.is_alpenglow() && !form.has_header_in_first_shred && blockstore.parent_update(slot).is_none())
            .then_some(FormFault::HeaderPosition),
    ];
    if let Some(fault) = faults.into_iter().flatten().next() {
        return Err(fault.into());
    }
    if !is_in_force(STRICTER_SHREDS) {
        return Ok(());
    }
    blockstore.check_fec_sets(slot).map_err(|error| match error {
        FecCheckError::Invalid(set) => FormFault::FecSet(set).into(),
        FecCheckError::Incomplete => DeadReason::Gone,
    })
}

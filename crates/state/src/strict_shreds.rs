//! A block is frozen only if all its FEC sets obey SIMD-0504.

use {
    crate::block::Dead,
    tandem_bank::Bank,
    tandem_epoch::gate_ids::STRICTER_SHREDS,
    tandem_ledger::{FecCheckError, LedgerReader},
};

/// Checks the FEC sets of the bank's block, from the epoch after the gate's activation on the bank's own fork.
///
/// The ledger has normally checked every set when it was inserted, and then this is a look-up. That check alone is not
/// enough: a node that catches up may store a slot before it has replayed the activation.
pub(crate) fn check_fec_sets(bank: &Bank, ledger: &LedgerReader) -> Result<(), Dead> {
    let activated = bank.feature_set().activated_slot(&STRICTER_SHREDS);
    if activated.is_none_or(|slot| bank.epoch_schedule().get_epoch(slot) >= bank.epoch()) {
        return Ok(());
    }
    ledger.check_fec_sets(bank.slot()).map_err(|error| match error {
        FecCheckError::Invalid(set) => Dead::FecSet(set),
        FecCheckError::Incomplete => Dead::Gone,
    })
}

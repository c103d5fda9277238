//! Checks the FEC sets of an already stored block by the rules of SIMD-0504.
//!
//! Normally each set is checked when its shreds are inserted. This module covers the sets stored before the node knew
//! that the feature applies to their slot, and those stored before a restart, since results are kept only in memory.

use {
    crate::{reader::BlockstoreReader, report::InvalidFecSet, state::range_of_set},
    rayon::prelude::*,
    tandem_shred::{RecoverError, check_and_recover},
    tandem_types::Slot,
};

/// Why a stored block did not pass `BlockstoreReader::check_fec_sets`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FecCheckError {
    #[error("{0}")]
    Invalid(InvalidFecSet),
    #[error("not all of its shreds are in the ledger")]
    Incomplete,
}

impl BlockstoreReader {
    /// Succeeds only if the slot is complete and each of its FEC sets obeys SIMD-0504. The check recomputes the erasure
    /// coding, so it skips the sets that already passed when they were inserted.
    pub fn check_fec_sets(&self, slot: Slot) -> Result<(), FecCheckError> {
        let unchecked = self.shared.with(slot, |state| {
            let end = state.last_index.filter(|_| state.is_complete())?;
            let unchecked = state.sets.range(..=end).filter(|(_, set)| !set.is_checked);
            Some(unchecked.map(|(index, _)| *index).collect::<Vec<u32>>())
        });
        let check = |index: u32| {
            let data = self.shared.read(slot, range_of_set(index)).ok_or(FecCheckError::Incomplete)?;
            match check_and_recover(&data) {
                Ok(_) => Ok(()),
                Err(RecoverError::Invalid(violation)) => {
                    Err(FecCheckError::Invalid(InvalidFecSet { index, violation }))
                }
                // Data shreds of one stored set can fail in no other way, unless the slot was replaced meanwhile.
                Err(_) => Err(FecCheckError::Incomplete),
            }
        };
        let unchecked = unchecked.flatten().ok_or(FecCheckError::Incomplete)?;
        unchecked.into_par_iter().find_map_first(|index| check(index).err()).map_or(Ok(()), Err)
    }
}

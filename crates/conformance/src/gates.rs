//! The feature gates that random chains may use: those known to the agave bank that serves as the test oracle.

use {
    agave_feature_set::{self as gate, FEATURE_NAMES},
    std::collections::BTreeSet,
    tandem_epoch::{DOUBLE_DISINFLATION, GIVEN_UP_GATE, gate_ids::WITHDRAWN},
    tandem_types::Pubkey,
};

/// Returns the feature gates of the reference agave bank except Alpenglow, with SIMD-0550 under the id that the
/// clusters use. The recorded hashes in `golden/` depend on the order.
pub(crate) fn oracle_gates() -> Vec<Pubkey> {
    let is_sorted_in = |id: &Pubkey| ![GIVEN_UP_GATE, gate::alpenglow::ID].contains(id) && !DRAWN_LAST.contains(id);
    let sorted: BTreeSet<Pubkey> =
        FEATURE_NAMES.keys().copied().filter(is_sorted_in).chain([DOUBLE_DISINFLATION]).collect();
    sorted.into_iter().chain(DRAWN_LAST).collect()
}

/// Returns false for a gate that agave 4.5 withdrew, which the reference agave bank would activate and ours would not.
pub(crate) fn can_be_pending(id: &Pubkey) -> bool {
    !WITHDRAWN.contains(id)
}

/// The feature gates that the reference agave bank has and agave 4.4 lacks. They come last in `oracle_gates`.
const DRAWN_LAST: [Pubkey; 3] = [
    gate::early_instruction_trace_overflow_detection::ID,
    gate::unbound_loader_v3_instruction_data::ID,
    gate::pass_input_metadata_in_vm_r3_r5::ID,
];

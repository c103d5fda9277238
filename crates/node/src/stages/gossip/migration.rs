//! Decides when gossip stops carrying duplicate-block proofs and EpochSlots, which only Tower BFT needs.

use {tandem_bank::Bank, tandem_gossip::Publication, tandem_node_state::NodeState};

/// Returns true if `root` is in a later epoch than the last block of Tower BFT, or than an Alpenglow genesis.
pub(super) fn is_over(root: &Bank) -> bool {
    root.alpenglow_certificate().is_some_and(|last| root.epoch_schedule().get_epoch(last.slot) < root.epoch())
}

/// Returns true for a proof about an Alpenglow block, of which agave publishes none (window_service.rs, v4.4.0), and
/// for EpochSlots once agave drops them.
pub(super) fn is_retired(node_state: &NodeState, publication: &Publication) -> bool {
    match publication {
        Publication::DuplicateShred { .. } => node_state.chain.load().processed.is_alpenglow(),
        Publication::EpochSlots(_) => is_over(&node_state.chain.load().finalized),
        _other => false,
    }
}

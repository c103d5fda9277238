//! Decides when gossip stops carrying duplicate-block proofs and EpochSlots, which only Tower BFT needs.

use {tandem_bank::Bank, tandem_gossip::Publication, tandem_node_state::NodeState};

/// Returns whether the Alpenglow migration is over, which it is once `root` is past the Alpenglow genesis's epoch.
pub(super) fn is_over(root: &Bank) -> bool {
    root.alpenglow_certificate().is_some_and(|last| root.epoch_schedule().get_epoch(last.slot) < root.epoch())
}

/// Returns whether Alpenglow makes this gossip value obsolete: a duplicate-block proof at once, and EpochSlots once the
/// migration's epoch is over. agave stops publishing them too (window_service.rs, v4.4.0).
pub(super) fn is_retired(node_state: &NodeState, publication: &Publication) -> bool {
    match publication {
        Publication::DuplicateShred { .. } => node_state.chain.load().processed.is_alpenglow(),
        Publication::EpochSlots(_) => is_over(&node_state.chain.load().finalized),
        _other => false,
    }
}

//! The vote accounts that signed the certificates in a block's footer.

use {
    std::collections::BTreeSet,
    tandem_types::{Pubkey, Slot},
};

/// The vote accounts that signed a footer's certificates for one slot.
pub struct SlotVoters {
    pub slot: Slot,
    pub voters: BTreeSet<Pubkey>,
}

/// The signers of a footer's reward and finalization certificates.
pub struct FooterVotes {
    /// The signers of the reward certificates. Only Notarize and Skip votes earn rewards.
    pub(super) paid: Option<SlotVoters>,
    pub(super) finalized: Option<SlotVoters>,
}

//! Reports the identity's votes and blocks in finalized slots.

use {
    serde::{Deserialize, Serialize},
    tandem_types::Slot,
};

/// The identity's vote and block in one slot of the finalized chain, whichever machine was voting then.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SlotLine {
    pub slot: Slot,
    /// The machine that owned the identity in this slot, if the recent failover history shows it.
    pub owner: Option<String>,
    pub leads: bool,
    pub has_block: bool,
    /// Whether our vote for this slot counted, or `None` until that is known. Vote rewards come eight slots later.
    pub vote: Option<InclusionOutcome>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum InclusionOutcome {
    /// The vote is in the certificate that decided the slot or, under Tower BFT, in a block.
    Counted,
    /// The vote missed the deciding certificate, but was still rewarded.
    Paid,
    Lost,
}

//! Holds the two permissions needed to sign a block: to act as the identity, and the vote store's claim of the slot.

use {
    std::collections::BTreeMap,
    tandem_fence::proofs::LeaderSlotClaim,
    tandem_identity::{BlockKeys, BlockSigner, Permit},
    tandem_producer::AbandonReason,
    tandem_types::{Pubkey, Slot},
};

pub struct LeaderAuthority {
    keys: BlockKeys,
    identity: Option<(Pubkey, Permit)>,
    claims: BTreeMap<Slot, LeaderSlotClaim>,
}

/// The age in slots at which an unused reservation (claim) of a leader slot is dropped, because its slot has passed.
const CLAIMS_KEPT_SLOTS: u64 = 64;

impl LeaderAuthority {
    /// Creates an instance that may not lead for any identity yet.
    pub fn new(keys: BlockKeys) -> Self {
        Self { keys, identity: None, claims: BTreeMap::new() }
    }

    /// Returns the identity that this node produces blocks for, if any.
    pub fn identity(&self) -> Option<&Pubkey> {
        self.identity.as_ref().map(|(identity, _)| identity)
    }

    /// Lets this node lead for `identity` as long as the permit is valid.
    pub fn grant(&mut self, identity: Pubkey, permit: Permit) {
        self.identity = Some((identity, permit));
    }

    /// Stores a leader slot claim and returns its slot.
    pub fn keep(&mut self, claim: LeaderSlotClaim) -> Slot {
        let slot = claim.slot();
        self.claims.retain(|known, _| known.saturating_add(CLAIMS_KEPT_SLOTS) > slot);
        self.claims.insert(slot, claim);
        slot
    }

    /// Removes the leader slot claims that no block has used, so that they can be given back to the vote store.
    pub fn take_unused(&mut self) -> Vec<LeaderSlotClaim> {
        std::mem::take(&mut self.claims).into_values().collect()
    }

    /// Ends this node's permission to produce blocks for the identity.
    pub fn end(&mut self) {
        self.identity = None;
    }

    /// Returns the signer for the block of `slot`. `is_free` is whether the blockstore has no shred of that slot. The
    /// slot's claim from the vote store is used up even on failure, so two blocks are never signed for one slot.
    pub fn signer(&mut self, slot: Slot, is_free: bool) -> Result<BlockSigner, AbandonReason> {
        let claim = self.claims.remove(&slot).ok_or(AbandonReason::Unclaimed)?;
        let (_, permit) = self.identity.as_ref().ok_or(AbandonReason::Halted)?;
        if !is_free {
            return Err(AbandonReason::Exists);
        }
        self.keys.block_signer(claim, permit).map_err(|refusal| {
            tracing::warn!(slot, "no block: {refusal}");
            AbandonReason::Refused
        })
    }
}

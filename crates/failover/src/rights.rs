//! What entitles this node to make a block: the identity that the role machine lets it lead for, and the claim of the slot.

use {
    std::collections::BTreeMap,
    tandem_identity::{BlockKeys, BlockSigner, Permit},
    tandem_producer::Why,
    tandem_tower_storage::LeaderSlotClaim,
    tandem_types::{Pubkey, Slot},
};

pub struct Rights {
    keys: BlockKeys,
    identity: Option<(Pubkey, Permit)>,
    claims: BTreeMap<Slot, LeaderSlotClaim>,
}

/// Claims are of the next slots; what is older than this was never used.
const CLAIMS_KEPT_SLOTS: u64 = 64;

impl Rights {
    /// For nobody yet.
    pub fn new(keys: BlockKeys) -> Self {
        Self { keys, identity: None, claims: BTreeMap::new() }
    }

    /// Whose leader slots are made.
    pub fn identity(&self) -> Option<&Pubkey> {
        self.identity.as_ref().map(|(identity, _)| identity)
    }

    /// The role machine lets this node lead for `identity`, as long as the permit holds.
    pub fn give(&mut self, identity: Pubkey, permit: Permit) {
        self.identity = Some((identity, permit));
    }

    /// Takes a claim in, and says of which slot it is.
    pub fn keep(&mut self, claim: LeaderSlotClaim) -> Slot {
        let slot = claim.slot();
        self.claims.retain(|known, _| known.saturating_add(CLAIMS_KEPT_SLOTS) > slot);
        self.claims.insert(slot, claim);
        slot
    }

    /// Removes the claims that have not become a signer, so that they can be given back.
    pub fn take_unused(&mut self) -> Vec<LeaderSlotClaim> {
        std::mem::take(&mut self.claims).into_values().collect()
    }

    /// Ends leading for the identity.
    pub fn end(&mut self) {
        self.identity = None;
    }

    /// Uses the claim up: whatever becomes of the block, there is no second one. `is_free`: the slot can be made as far as the ledger shows.
    pub fn signer(&mut self, slot: Slot, is_free: bool) -> Result<BlockSigner, Why> {
        let claim = self.claims.remove(&slot).ok_or(Why::Unclaimed)?;
        let (_, permit) = self.identity.as_ref().ok_or(Why::Halted)?;
        if !is_free {
            return Err(Why::Exists);
        }
        self.keys.block_signer(claim, permit).map_err(|refusal| {
            tracing::warn!(slot, "no block: {refusal}");
            Why::Refused
        })
    }
}
